//! The fields of a record that are not empty, in order.
//!
//! A map may have a million records with three fields each, so these are in a slice of that length.
//! A hostile record may have a million fields, so many are in a tree.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::store::Store;
use crate::codec::described::Field;
use crate::kernel::DotStore;

/// The maximum number of fields in a slice.
const MAX_FEW: usize = 32;

#[derive(Clone)]
pub(super) enum Fields {
    Few(Box<[(Field, Store)]>),
    #[allow(clippy::box_collection, reason = "it keeps a record at two words")]
    Many(Box<BTreeMap<Field, Store>>),
}

impl Fields {
    /// Creates the fields from sorted ones.
    pub(super) fn new(fields: Vec<(Field, Store)>) -> Self {
        if fields.len() <= MAX_FEW {
            Fields::Few(fields.into())
        } else {
            Fields::Many(Box::new(fields.into_iter().collect()))
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Fields::Few(fields) => fields.len(),
            Fields::Many(fields) => fields.len(),
        }
    }

    pub(super) fn iter(&self) -> Iter<'_> {
        match self {
            Fields::Few(fields) => Iter::Few(fields.iter()),
            Fields::Many(fields) => Iter::Many(Box::new(fields.iter())),
        }
    }

    pub(super) fn get(&self, field: &Field) -> Option<&Store> {
        match self {
            Fields::Few(fields) => find(fields, field).ok().map(|at| &fields[at].1),
            Fields::Many(fields) => fields.get(field),
        }
    }

    /// Calls `write` with the store of a field, which is kept only if it is not empty afterwards.
    pub(super) fn update(&mut self, field: &Field, write: impl FnOnce(&mut Store)) {
        match self {
            Fields::Few(fields) => match find(fields, field) {
                Ok(at) => {
                    write(&mut fields[at].1);
                    if fields[at].1.is_empty() {
                        self.update_all(|_, _| {});
                    }
                }
                Err(at) => {
                    let mut store = Store::Empty;
                    write(&mut store);
                    if !store.is_empty() {
                        let mut fields = core::mem::take(fields).into_vec();
                        fields.reserve_exact(1);
                        fields.insert(at, (field.clone(), store));
                        *self = Fields::new(fields);
                    }
                }
            },
            Fields::Many(fields) => {
                let store = fields.entry(field.clone()).or_default();
                write(store);
                if store.is_empty() {
                    fields.remove(field);
                }
            }
        }
    }

    /// Calls `write` for each field, and drops those that are empty afterwards.
    pub(super) fn update_all(&mut self, mut write: impl FnMut(&Field, &mut Store)) {
        let mut keep = |field: &Field, store: &mut Store| {
            write(field, store);
            !store.is_empty()
        };
        match self {
            Fields::Few(fields) => {
                let mut kept = core::mem::take(fields).into_vec();
                kept.retain_mut(|(field, store)| keep(field, store));
                *fields = kept.into();
            }
            Fields::Many(fields) => fields.retain(keep),
        }
    }

    pub(super) fn into_vec(self) -> Vec<(Field, Store)> {
        match self {
            Fields::Few(fields) => fields.into_vec(),
            Fields::Many(fields) => fields.into_iter().collect(),
        }
    }
}

fn find(fields: &[(Field, Store)], field: &Field) -> Result<usize, usize> {
    fields.binary_search_by(|(other, _)| other.cmp(field))
}

impl Default for Fields {
    fn default() -> Self {
        Fields::Few(Box::default())
    }
}

/// The fields in order. Writing a column holds one of these for each record, so it is small.
pub(super) enum Iter<'a> {
    Few(core::slice::Iter<'a, (Field, Store)>),
    Many(Box<alloc::collections::btree_map::Iter<'a, Field, Store>>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a Field, &'a Store);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Iter::Few(fields) => fields.next().map(|(field, store)| (field, store)),
            Iter::Many(fields) => fields.next(),
        }
    }
}
