//! The syntax of `record!`, and changes of records over time.

use rejoin::*;

record! {
    /// A record with documentation, type parameters, bounds, and fields of different visibility.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    pub(crate) struct Tagged<T: Ord + Clone, V>
    where
        V: Clone + Eq,
    {
        /// A documented field.
        #[cfg_attr(feature = "serde", serde(rename = "labels"))]
        pub tags: OrSet<T>,
        pub(crate) value: MvRegister<V>,
        touched: EwFlag,
    }
}

record! {
    /// A record that contains itself, inside a map.
    #[derive(Debug, PartialEq)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Folder {
        name: LwwRegister<String>,
        folders: Map<String, Folder>,
    }

    /// A second record in the same call.
    struct Nothing {}
}

record! {
    /// The names of this record are ones that the expansion of `record!` might use.
    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct RecordChange {
        r#type: LwwRegister<u8>,
        __edit: Counter,
        change: EwFlag,
    }

    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct RecordEdit {
        cx: Map<u8, RecordChange>,
    }

    /// A record that is generic over a store.
    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Shelf<S: DotStore> {
        boxes: Map<u8, S>,
    }
}

#[test]
fn a_record_may_be_generic_over_stores() {
    let mut a = Replica::<Shelf<RecordChange>>::with_id(ReplicaId::from_u128(1));
    let delta = a.edit_at(0, |shelf| shelf.boxes.entry(1).__edit.add(2)).delta;
    let mut b = Causal::<Shelf<RecordChange>>::default();
    b.apply(Delta::decode(&delta.encode()).unwrap());
    assert_eq!(&b, a.state());
    assert_eq!(Causal::decode(&b.encode()).as_ref(), Ok(&b));
    #[cfg(feature = "serde")]
    assert_eq!(
        serde_json::from_value::<Delta<Shelf<_>>>(serde_json::to_value(&delta).unwrap()).unwrap(),
        delta
    );
}

#[test]
fn raw_identifiers_are_stored_without_their_prefix() {
    let mut a = Replica::<RecordEdit>::with_id(ReplicaId::from_u128(1));
    let delta = a
        .edit_at(0, |record| {
            record.cx.entry(1).r#type.set(7);
            record.cx.entry(1).__edit.add(2);
            record.cx.entry(1).change.enable();
        })
        .delta;
    let has = |bytes: &[u8], name: &[u8]| bytes.windows(name.len()).any(|part| part == name);
    for bytes in [a.state().encode(), delta.encode()] {
        assert!(has(&bytes, b"type") && !has(&bytes, b"r#type"));
    }
    assert_eq!(Causal::decode(&a.state().encode()).as_ref(), Ok(a.state()));
    assert_eq!(Delta::decode(&delta.encode()), Ok(delta.clone()));
    #[cfg(feature = "serde")]
    {
        let json = serde_json::to_string(&delta).unwrap();
        assert!(json.contains("\"type\""), "{json}");
        assert_eq!(serde_json::from_str::<Delta<RecordEdit>>(&json).unwrap(), delta);
    }
}

#[test]
fn generic_fields_are_handles_of_the_same_name() {
    let mut a = Replica::<Tagged<&str, u8>>::with_id(ReplicaId::from_u128(1));
    let mut b = Replica::<Tagged<&str, u8>>::with_id(ReplicaId::from_u128(2));
    let from_a = a
        .edit(|note| {
            note.tags.insert("x");
            note.touched.enable();
            assert!(note.tags.contains("x"), "a transaction reads its own writes");
        })
        .delta;
    let from_b = b.edit(|note| note.value.set(3)).delta;
    assert_eq!(from_a.events().dot_count(), 2);
    a.apply(from_b);
    b.apply(from_a);
    assert_eq!(a.state(), b.state());
    assert_eq!(**a.state(), **b.state());
    assert!(a.tags.contains("x") && a.touched.is_enabled() && a.value.get() == Some(&3));
}

#[test]
fn a_recursive_record_is_removed_at_any_depth() {
    let mut a = Replica::<Folder>::with_id(ReplicaId::from_u128(1));
    a.edit(|root| {
        let mut home = root.folders.entry("home".into());
        home.name.set("Home".into());
        home.folders.entry("music".into()).name.set("Music".into());
    });
    let mut b = a.fork();
    a.edit(|root| root.folders.remove("home"));
    b.edit(|root| root.folders.entry("home".into()).folders.entry("music".into()).name.set("Jazz".into()));
    a.join_ref(b.state());
    let home = a.folders.get("home").unwrap();
    assert_eq!(home.name.get(), None, "the removal has removed what it had seen");
    assert_eq!(home.folders.get("music").unwrap().name.get().unwrap(), "Jazz", "and nothing else is removed");
}

#[test]
fn handles_that_write_nothing_leave_nothing() {
    let mut a = Replica::<Folder>::with_id(ReplicaId::from_u128(1));
    let delta = a
        .edit(|root| {
            let _ = root.folders.entry("a".into()).folders.entry("b".into());
            root.folders.remove("a");
            root.name.clear();
        })
        .delta;
    assert!(delta.is_empty());
    assert_eq!(a.state(), &Causal::default());
    assert_eq!(a.folders.iter().count(), 0);
}

/// Users can give their types the names of types in the kernel.
mod namesakes {
    use rejoin::{Map, MvRegister, OrSet, Replica, ReplicaId, record};

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Change(u8);
    pub(super) type EditContext = OrSet<Change>;
    pub(super) type Names = MvRegister<Change>;

    record! {
        struct DotStore {
            cx: EditContext,
            names: Map<Change, Names>,
        }
    }

    #[test]
    fn do_not_get_in_the_way() {
        let mut a = Replica::<DotStore>::with_id(ReplicaId::from_u128(1));
        a.edit(|store| store.cx.insert(Change(1)));
        a.edit(|store| store.names.entry(Change(1)).set(Change(2)));
        assert!(a.cx.contains(&Change(1)) && a.names.get(&Change(1)).is_some());
    }
}

#[test]
fn a_record_without_fields_is_a_store() {
    let mut a = Replica::<Nothing>::with_id(ReplicaId::from_u128(1));
    assert!(a.edit(|_| {}).delta.is_empty());
}

#[cfg(feature = "serde")]
mod over_time {
    use serde_json::{Value, json};

    use super::*;

    record! {
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        struct CartV1 {
            items: OrSet<u8>,
        }
    }

    record! {
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        struct CartV2 {
            items: OrSet<u8>,
            note: LwwRegister<String>,
        }
    }

    fn v1() -> Value {
        let mut cart = Replica::<CartV1>::with_id(ReplicaId::from_u128(1));
        cart.edit_at(0, |cart| cart.items.extend([1, 2]));
        serde_json::to_value(cart.state()).unwrap()
    }

    fn v2() -> (Value, Value) {
        let mut cart = Replica::<CartV2>::with_id(ReplicaId::from_u128(2));
        let delta = cart.edit_at(0, |cart| cart.note.set("fragile".into())).delta;
        (serde_json::to_value(cart.state()).unwrap(), serde_json::to_value(delta).unwrap())
    }

    #[test]
    fn old_data_reads_with_the_new_field_empty() {
        let cart: Causal<CartV2> = serde_json::from_value(v1()).unwrap();
        assert!(cart.items.iter().eq(&[1, 2]));
        assert_eq!(cart.note.get(), None);
    }

    #[test]
    fn old_and_new_code_exchange_what_both_know() {
        let mut new = Replica::<CartV2>::with_id(ReplicaId::from_u128(1));
        let mut old = Replica::<CartV1>::with_id(ReplicaId::from_u128(2));
        let from_new = new.edit_at(0, |cart| cart.items.insert(1)).delta;
        let from_old = old.edit_at(0, |cart| cart.items.insert(2)).delta;
        old.apply(serde_json::from_value(serde_json::to_value(from_new).unwrap()).unwrap());
        new.apply(serde_json::from_value(serde_json::to_value(from_old).unwrap()).unwrap());
        assert!(old.items.iter().eq(&[1, 2]) && new.items.iter().eq(&[1, 2]));
        let (old, new) =
            (serde_json::to_value(old.state()).unwrap(), serde_json::to_value(new.state()).unwrap());
        assert_eq!(old, new);
    }

    #[test]
    fn a_duplicate_field_is_refused() {
        let twice = r#"{"events": [], "change": {"items": [], "items": []}}"#;
        assert!(serde_json::from_str::<Delta<CartV1>>(twice).is_err());
    }

    #[test]
    fn data_with_an_unknown_field_is_refused_as_a_whole() {
        let (state, delta) = v2();
        let error = serde_json::from_value::<Causal<CartV1>>(state).unwrap_err();
        assert!(error.to_string().contains("unknown field `note`"), "{error}");
        let error = serde_json::from_value::<Delta<CartV1>>(delta).unwrap_err();
        assert!(error.to_string().contains("unknown field `note`"), "{error}");
    }

    #[test]
    fn fields_are_renamed_as_serde_says() {
        let mut a = Replica::<Tagged<u8, u8>>::with_id(ReplicaId::from_u128(1));
        let delta = a.edit_at(0, |note| note.tags.insert(7)).delta;
        let json = serde_json::to_value(&delta).unwrap();
        assert_eq!(json["change"]["labels"][0][0], json!(7));
        assert_eq!(serde_json::from_value::<Delta<Tagged<u8, u8>>>(json).unwrap(), delta);
    }
}
