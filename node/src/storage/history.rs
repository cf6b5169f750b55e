//! The history in a data directory whose node does not run: all changes in order, and the writer of
//! each value.

use std::path::Path;

use rejoin::codec::Packed;
use rejoin::kernel::Newtype;
use rejoin::observe::{self, Diff};
use rejoin::persist::History;
use rejoin::persist::folder::{Folder, FolderError};
use rejoin::{Dot, ReplicaId};

use super::StorageError;
use super::disk::name;
use crate::keyspace::database::Database;
use crate::keyspace::entry::stream::{Stream, StreamEntry};
use crate::keyspace::entry::{Added, Collections, Entry, Field, Item, Keys, NEVER, Rare, Sorted};
use crate::keyspace::sharding::Sharding;

/// The maximum number of characters of a value that are shown.
const MAX_CHARACTERS: usize = 60;

/// A line of the output: what was written, by which node, and when.
struct Written {
    /// The time in milliseconds since the Unix epoch; `None` for a write before the history begins.
    at: Option<u64>,
    by: String,
    what: String,
}

impl Written {
    fn line(&self) -> String {
        let at = self.at.map_or_else(|| "earlier".to_owned(), utc);
        format!("{at:<23}  {:<9}  {}", self.by, self.what)
    }
}

/// Returns a line for each change of one key, or of all keys, in the order of their times.
pub(crate) fn log(data: &Path, key: Option<&str>) -> Result<Vec<String>, StorageError> {
    let mut all = Vec::new();
    // A key is in one shard, so the other histories need not be read.
    let sharding = Sharding::read(data)?.unwrap_or_default();
    for shard in sharding.all().filter(|shard| key.is_none_or(|key| sharding.of(key.as_bytes()) == *shard)) {
        let history = read(data, shard)?;
        history.replay(|change, diff, keys| {
            // The first change holds the values with which the history begins. They are shown only
            // for a single key.
            if change.at.is_none() && key.is_none() {
                return;
            }
            let by = change.events.replicas().map(|replica| writer(&history, replica));
            let mut by: Vec<String> = by.collect();
            // This node can have written under several ids.
            by.dedup();
            let is_shown = |changed: &[u8]| {
                key.map_or(Database::of(changed) != Database::OBJECTS, |key| changed == key.as_bytes())
            };
            for (changed, diff) in diff.iter().filter(|(changed, _)| is_shown(changed)) {
                let entry = keys.get(changed).map(Packed::get);
                for what in describe(changed, diff, entry) {
                    all.push(Written { at: change.at, by: by.join(", "), what });
                }
            }
        });
    }
    // `None` is less than any time, so the values with which the history begins come first.
    all.sort_by_key(|written| written.at);
    Ok(all.iter().map(Written::line).collect())
}

/// Returns a line for each part of a key's value: when it was written, and by which node. `None` if
/// there is no such key.
pub(crate) fn blame(data: &Path, key: &str) -> Result<Option<Vec<String>>, StorageError> {
    let history = read(data, Sharding::read(data)?.unwrap_or_default().of(key.as_bytes()))?;
    let keys = history.state();
    let Some(value) = entry(keys, key) else { return Ok(None) };
    let mut all = Vec::new();
    let mut add = |events: Vec<Dot>, what: String| {
        let time = |event: &Dot| history.change_with(*event).and_then(|change| change.at);
        // Concurrent writes can leave several events in one place.
        let last = events.into_iter().max_by_key(time);
        let by = last.map_or_else(String::new, |event| writer(&history, event.replica()));
        all.push(Written { at: last.and_then(|event| time(&event)), by, what });
    };
    if let Some(text) = value.view().written() {
        let event = keys.writer(|keys| entry(keys, key)?.text.get());
        add(event.into_iter().collect(), shown(&value.view().sibling(text).into_bytes()));
    }
    for (event, _) in history.blame(|keys| entry(keys, key)?.view().added()) {
        add(vec![event], "added to the number".into());
    }
    // Members, fields and items are places of their own, each with its own events.
    let Some(parts) = value.more.get() else { return Ok(Some(all.iter().map(Written::line).collect())) };
    if value.view().registers().is_some() {
        let events = history.blame(|keys| entry(keys, key)?.view().registers());
        add(dots(events), "added to the HyperLogLog".into());
    } else if value.view().has_pages() && !value.view().has_registers() {
        add(
            dots(history.blame(|keys| Some(&more(keys, key)?.large.get()?.pages))),
            "changed a part of the text".into(),
        );
    }
    for member in &parts.set {
        let events = history.blame(|keys| more(keys, key)?.set.inner().get(member));
        add(dots(events), format!("member {}", shown(member)));
    }
    for (field, value) in &parts.hash {
        let events = history.blame(|keys| more(keys, key)?.hash.get(field));
        add(dots(events), format!("{} = {}", shown(field), shown(&value.read())));
    }
    for (member, score) in parts.sorted.get().into_iter().flat_map(Sorted::inner) {
        let events = history.blame(|keys| more(keys, key)?.sorted.get()?.inner().get(member));
        add(dots(events), format!("{} with score {}", shown(member), score.score()));
    }
    for (place, item) in &parts.list {
        let events = history.blame(|keys| more(keys, key)?.list.get(place));
        add(dots(events), format!("item {}", shown(&item.value().into_bytes())));
    }
    for StreamEntry { id, body, .. } in value.view().stream().into_iter().flat_map(Stream::iter) {
        add(keys.token_of(&*body.peek()).dots().collect(), format!("entry {id}"));
    }
    Ok(Some(all.iter().map(Written::line).collect()))
}

fn entry<'a>(keys: &'a Keys, key: &str) -> Option<&'a Entry> {
    keys.get(key.as_bytes()).map(Packed::get)
}

fn more<'a>(keys: &'a Keys, key: &str) -> Option<&'a Collections> {
    entry(keys, key).and_then(|entry| entry.more.get())
}

fn dots(events: Vec<(Dot, Option<u64>)>) -> Vec<Dot> {
    events.into_iter().map(|(event, _)| event).collect()
}

pub(super) fn read(data: &Path, shard: usize) -> Result<History<Keys>, StorageError> {
    Folder::read_history(data, &name(shard)).map_err(|error| match error {
        FolderError::Locked => StorageError::Running(data.into()),
        error => StorageError::At(data.into(), error),
    })
}

/// Returns a name for a writer. A node has an id for each shard, and new ones after it was
/// restored.
fn writer(history: &History<Keys>, replica: ReplicaId) -> String {
    if history.ids().contains(&replica) {
        return "this node".into();
    }
    replica.to_string().chars().take(8).collect()
}

/// Returns what has changed in the value of a key.
fn describe(key: &[u8], diff: &observe::Entry<Diff<Entry>>, value: Option<&Entry>) -> Vec<String> {
    let key = String::from_utf8_lossy(key);
    let is_old = matches!(diff, observe::Entry::Changed(_));
    // An entry without a value is a tombstone.
    let value = value.filter(|value| value.view().kind().is_some());
    let (observe::Entry::Added(diff) | observe::Entry::Changed(diff), Some(value)) = (diff, value) else {
        return vec![format!("{key} deleted")];
    };
    let (mut all, more, view) = (Vec::new(), &diff.more, value.view());
    let has_rare = more.rare != Diff::<Rare>::default();
    let mut add = |what: String| all.push(format!("{key} {what}"));
    if diff.text.is_some() || !more.large.pages.is_empty() || diff.extras.added != Diff::<Added>::default() {
        add(view.read().map_or_else(|| "has no text any more".into(), |text| format!("= {}", shown(&text))));
    }
    if has_rare && view.registers().is_some() {
        add("+ elements of the HyperLogLog".into());
    }
    more.set.added.iter().for_each(|member| add(format!("+ {}", shown(member))));
    more.set.removed.iter().for_each(|member| add(format!("- {}", shown(member))));
    for (fields, now) in [(&more.hash, view.hash()), (&more.sorted, view.sorted())] {
        for (field, _) in fields {
            let value = now.and_then(|fields| fields.get(field)).map(Field::read);
            let value = value.map_or_else(|| "deleted".into(), |value| format!("= {}", shown(&value)));
            add(format!("{} {value}", shown(field)));
        }
    }
    for (place, _) in &more.list {
        let item = view.list().and_then(|items| items.get(place)).map(Item::value);
        add(item.map_or_else(|| "- an item".into(), |item| format!("+ {}", shown(&item.into_bytes()))));
    }
    if let Some(stream) = view.stream().filter(|_| has_rare) {
        add(format!("is a stream of {} entries, up to {}", stream.len(), stream.last_id()));
    }
    // A new value records its time of creation in the same place.
    if diff.extras.expires_at.is_some() && (is_old || view.expires_at() != NEVER) {
        add(if view.expires_at() == NEVER {
            "does not expire".into()
        } else {
            format!("expires {}", utc(view.expires_at()))
        });
    }
    all
}

/// Returns a value as it is printed: in quotation marks, and without its end if it is long.
fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{:?}… ({} bytes)", &text[..end], bytes.len()),
        None => format!("{text:?}"),
    }
}

/// Returns a time, in milliseconds since the Unix epoch, as `2026-12-23 05:12:44.120Z`.
fn utc(time: u64) -> String {
    let (day, of_day) = (time / 86_400_000, time % 86_400_000);
    // In this calculation, years begin in March, so that a leap day is the last day of its year. A
    // cycle of 400 years has 146,097 days.
    let day = day + 719_468;
    let (cycle, day) = (day / 146_097, day % 146_097);
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (year, month) = if month < 10 { (year, month + 3) } else { (year + 1, month - 9) };
    let (hour, minute, second) = (of_day / 3_600_000, of_day / 60_000 % 60, of_day / 1_000 % 60);
    let year = year + cycle * 400;
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{:03}Z", of_day % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (time, text) in [
            (0, "1970-01-01 00:00:00.000Z"),
            (951_782_400_000, "2000-02-29 00:00:00.000Z"),
            (1_767_225_599_999, "2025-12-31 23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01 00:00:00.000Z"),
        ] {
            assert_eq!(utc(time), text);
        }
    }

    #[test]
    fn long_values_are_cut() {
        assert_eq!(shown(b"a\n"), "\"a\\n\"");
        assert_eq!(shown("é".repeat(70).as_bytes()), format!("\"{}\"… (140 bytes)", "é".repeat(60)));
    }
}
