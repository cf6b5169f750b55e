//! The writes to an [`Entry`].

use rejoin::OrSet;
use rejoin::causality::Stamp;
use rejoin::kernel::{Editable, Handle};

use super::chunks::write_text;
use super::deadline::{carry_over, expire, repeat_expiry};
use super::hyperloglog::Register;
use super::pages::{Granularity, MAX_WHOLE_BYTES, Pages, Patch, bases_of};
use super::parts::Parts;
use super::registers::{self, Registers, Sketch};
use super::stream::{self, Stream};
use super::{
    Added, BLANK, Blob, CONTINUED, Collections, Entry, Item, Kind, LongBlob, NEVER, Part, Sorted,
    StringValue, name_of, set_field, view, winner,
};

/// The number of a former text's pages that a write of pages removes.
pub(super) const MAX_DROPPED_PAGES: usize = 64;

pub(crate) fn edit_stream<R>(
    more: &mut Handle<'_, Collections>,
    write: impl FnOnce(&mut Handle<'_, Stream>) -> R,
) -> R {
    more.rare.edit(|rare| rare.stream.edit(write))
}

/// Removes everything.
pub(crate) fn clear(entry: &mut Handle<'_, Entry>) {
    clear_text(entry);
    entry.extras.clear();
    entry.more.clear();
}

/// Removes the value. A deadline that was set beside it stays as a tombstone, so that it applies to
/// concurrent writes which have not seen it.
pub(crate) fn delete(entry: &mut Handle<'_, Entry>) {
    if !view(entry).leaves_tombstone() {
        return clear(entry);
    }
    clear_text(entry);
    clear_increments(entry);
    entry.more.clear();
}

/// Removes the text. If it has parts, the clock passes its time, so that the next text here gets another [name](name_of).
#[inline]
pub(crate) fn clear_text(entry: &mut Handle<'_, Entry>) {
    if let Some(&(time, _)) = entry.text.get().filter(|_| view(entry).has_pages()).and_then(winner) {
        entry.text.edit(|text| _ = text.stamp_above(Stamp::new(time, text.replica())));
    }
    entry.text.clear();
}

/// Replaces a text by one that was made from it, as by `APPEND`. The expiry stays, and so does one
/// that another node sets concurrently, and a collection that another node has created under the key.
pub(crate) fn rewrite(entry: &mut Handle<'_, Entry>, bytes: impl Into<LongBlob>) {
    if view(entry).has_text_parts() {
        entry.more.edit(|more| {
            more.large.clear();
            more.rare.edit(|rare| Registers::clear(&mut rare.registers));
        });
    }
    rewrite_text(entry, bytes);
}

/// Does the same, but leaves the parts of the former text.
pub(crate) fn rewrite_text(entry: &mut Handle<'_, Entry>, bytes: impl Into<LongBlob>) {
    let text = match (bytes.into(), view(entry).last_set_at()) {
        (bytes, 0) if bytes.is_empty() => StringValue::created(bytes, BLANK),
        (bytes, set_at) => StringValue { bytes, terms: CONTINUED | set_at << 2 },
    };
    carry_over(entry);
    write_text(entry, text);
    clear_increments(entry);
}

/// Writes bytes into a text, which zeros lengthen as far as needed. The expiry stays.
pub(crate) fn patch(entry: &mut Handle<'_, Entry>, patches: &[Patch<'_>], granularity: Granularity) {
    let old = view(entry);
    let text = old.text().unwrap_or_default();
    // A new text would drop all bits that other nodes are setting in a bitmap, also those of other pages.
    if granularity == Granularity::Bytes && text.len_with(patches) <= MAX_WHOLE_BYTES && old.paged().is_none()
    {
        return rewrite(entry, text.patched(patches));
    }
    let (pages, expires_at) = (text.patched_pages(patches, granularity), old.expires_at());
    let is_sum =
        old.has_increments() && old.added().and_then(|added| added.to(&text.get(0..text.len()))).is_some();
    if old.written().is_none() || is_sum || old.has_registers() && Sketch::of(old).is_ok() {
        // Pages apply to a text that was set, and not to one that is computed.
        rewrite(entry, text.into_bytes().into_owned());
    } else {
        drop(text);
        drop_unread(entry);
        if expires_at != NEVER {
            repeat_expiry(entry, expires_at);
        }
    }
    let bases = entry.text.get().map_or_default(bases_of);
    let Some((base, others)) = bases.split_last() else { return };
    entry.more.edit(|more| {
        more.large.edit(|large| {
            for (index, page) in pages {
                // A concurrent `DEL` may have seen only some of the texts, and must leave this write whole.
                for other in others.iter().filter(|_| page.is_origin()) {
                    Pages::set(&mut large.pages, (*other, index), page.clone());
                }
                Pages::set(&mut large.pages, (*base, index), page);
            }
        });
    });
}

/// Removes what concurrent writes to a former value have left beside a text that is no number and no HyperLogLog: its
/// increments, its registers, and some of its pages.
fn drop_unread(entry: &mut Handle<'_, Entry>) {
    let pages: Vec<_> = view(entry).former_pages().take(MAX_DROPPED_PAGES).collect();
    if view(entry).has_increments() {
        clear_increments(entry);
    }
    if view(entry).registers().is_some() || !pages.is_empty() {
        entry.more.edit(|more| {
            more.rare.edit(|rare| Registers::clear(&mut rare.registers));
            more.large.edit(|large| pages.iter().for_each(|page| _ = large.pages.inner().remove(page)));
        });
    }
}

/// Raises some [`registers`] of the text. They are in order.
pub(crate) fn raise_registers(entry: &mut Handle<'_, Entry>, new: &[Register]) {
    if let Some(time) = entry.text.get().and_then(winner).filter(|_| !new.is_empty()).map(name_of) {
        let texts: registers::Times = view(entry).names().collect();
        entry
            .more
            .edit(|more| more.rare.edit(|rare| Registers::raise(&mut rare.registers, time, &texts, new)));
    }
}

/// Removes the numbers that were added to the text.
pub(crate) fn clear_increments(entry: &mut Handle<'_, Entry>) {
    entry.extras.edit(|extras| {
        extras.added.whole.reset();
        extras.added.parts.clear();
    });
}

/// Replaces everything by a text.
pub(crate) fn set(entry: &mut Handle<'_, Entry>, text: StringValue) {
    entry.more.clear();
    set_text(entry, text);
}

/// Does the same, but removes none of the [`Collections`].
pub(crate) fn set_text(entry: &mut Handle<'_, Entry>, text: StringValue) {
    write_text(entry, text);
    entry.extras.clear();
}

/// Fills an empty entry with what another one holds now.
pub(crate) fn copy(entry: &mut Handle<'_, Entry>, from: &Entry) {
    let from = from.view();
    // The copy gets the present sum, and not the increments behind it.
    if let Some(text) = from.read() {
        // The copy is a new value: its increments are part of the text.
        let text = StringValue::new(&*text, from.expires_at());
        let text = if from.is_json() { text.json() } else { text };
        set(entry, if from.is_file() { text.file() } else { text });
    }
    if from.kind().is_some_and(|kind| kind != Kind::Text) {
        entry.more.edit(|more| {
            more.set.extend(from.set().into_iter().flat_map(OrSet::iter).cloned());
            for (name, value) in from.hash().into_iter().flatten() {
                set_field(&mut more.hash, name, value.value());
            }
            if let Some(from) = from.ranked() {
                more.sorted.edit(|sorted| Sorted::fill(sorted, from.rows_after(None).collect()));
            }
            for (place, item) in from.list().into_iter().flatten() {
                Item::copy(more.list.entry(place.clone()), item);
            }
            if let Some(from) = from.stream() {
                edit_stream(more, |to| stream::fill(to, from.contents()));
            }
        });
        if from.expires_at() != NEVER {
            expire(entry, from.expires_at());
        }
    }
}

/// Adds an integer or a decimal number. Adding 0 is an event too: it creates the number, and replaces no concurrent text.
pub(crate) fn add(added: &mut Handle<'_, Added>, whole: i64, part: Option<Part>) {
    added.whole.add(whole);
    match part {
        Some(part) => added.parts.edit(|parts| Parts::add(parts, part)),
        None if whole == 0 => added.whole.inner().add(0),
        None => {}
    }
}

/// Returns true if a change adds increments to the number of a key, or to a member.
pub(crate) fn has_new_increments(change: &<Entry as Editable>::Change) -> bool {
    change.extras.get().is_some_and(|extras| adds(&extras.added))
        || incremented_members(change).next().is_some()
}

/// Returns the members to which a change adds increments.
pub(crate) fn incremented_members(change: &<Entry as Editable>::Change) -> impl Iterator<Item = &Blob> {
    let members =
        change.more.get().into_iter().flat_map(|more| [Some(&more.hash), more.sorted.get()]).flatten();
    let members = members.flat_map(|fields| fields.iter());
    members.filter(|(_, field)| field.added.get().is_some_and(adds)).map(|(name, _)| name)
}

fn adds(added: &<Added as Editable>::Change) -> bool {
    let mut parts = added.parts.get().into_iter().flat_map(|parts| parts.events());
    added.whole.events().any(|event| event.add().is_some()) || parts.any(|event| event.add().is_some())
}
