//! Text that several users remove and restore keeps its order, and its tombstones go after 30 days.

use std::collections::BTreeSet;

use rejoin::*;

use crate::tombstones::{Random, meet, new, over};

const DAY: u64 = 24 * 3_600_000;

fn settle<S: DotStore + 'static>(replica: &mut Replica<S>) {
    replica.settle(&replica.version().clone());
}

/// Users whose every edit arrives and is settled at once.
struct Team {
    users: Vec<(Replica<Text>, UndoLog<Text>)>,
}

impl Team {
    fn new(size: u128) -> Self {
        Team { users: (1..=size).map(|id| (new(id), UndoLog::new())).collect() }
    }

    fn act(
        &mut self,
        user: usize,
        act: impl FnOnce(&mut UndoLog<Text>, &mut Replica<Text>) -> Option<Delta<Text>>,
    ) {
        let (replica, log) = &mut self.users[user];
        log.barrier();
        let bytes = act(log, replica).unwrap_or_default().encode();
        for (replica, _) in &mut self.users {
            replica.apply(Delta::<Text>::decode(&bytes).unwrap());
            settle(replica);
        }
    }

    fn replace(&mut self, user: usize, range: std::ops::Range<usize>, new: &str) {
        self.act(user, |log, replica| Some(log.edit_at(replica, DAY, |text| text.replace(range, new)).delta));
    }

    fn undo(&mut self, user: usize) {
        self.act(user, |log, replica| log.undo(replica).map(|undone| undone.delta));
    }

    fn read(&self) -> String {
        let state = self.users[0].0.state();
        assert!(self.users.iter().all(|(replica, _)| replica.state() == state));
        assert_eq!(&Causal::<Text>::decode(&state.encode()).unwrap(), state);
        state.to_string()
    }
}

#[test]
fn adjacent_words_of_two_users_return_in_their_order() {
    for (writer, first) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut team = Team::new(2);
        team.replace(writer, 0..0, "one two three four");
        team.replace(0, 4..8, "");
        team.replace(1, 4..10, "");
        assert_eq!(team.read(), "one four");
        team.undo(first);
        team.undo(1 - first);
        assert_eq!(team.read(), "one two three four");
    }
}

#[test]
fn a_word_returns_into_a_text_that_another_user_has_cleared_and_restored() {
    let mut team = Team::new(2);
    team.replace(0, 0..0, "one two three four");
    team.replace(1, 8..14, "");
    team.replace(0, 0..12, "");
    team.undo(0);
    team.undo(1);
    assert_eq!(team.read(), "one two three four");
}

#[test]
fn two_characters_are_never_seen_in_both_orders() {
    for seed in 0..crate::cases(20) {
        let (mut random, mut team) = (Random(seed), Team::new(3));
        let (mut letters, mut pairs) = ('\u{100}'.., BTreeSet::new());
        for _ in 0..60 {
            let (user, len) = (random.below(3), team.read().chars().count());
            let at = random.below(len + 1);
            match random.below(8) {
                0..=1 => team.replace(
                    user,
                    at..at,
                    &letters.by_ref().take(1 + random.below(4)).collect::<String>(),
                ),
                2..=4 => team.replace(user, at..len.min(at + 1 + random.below(3)), ""),
                5..=6 => team.undo(user),
                _ => team.act(user, |log, replica| log.redo(replica).map(|undone| undone.delta)),
            }
            let text: Vec<char> = team.read().chars().collect();
            for (at, left) in text.iter().enumerate() {
                for right in &text[at + 1..] {
                    assert!(
                        !pairs.contains(&(*right, *left)),
                        "seed {seed}: {left} and {right} have swapped"
                    );
                    pairs.insert((*left, *right));
                }
            }
        }
    }
}

#[test]
fn the_key_of_a_note_that_was_removed_through_a_log_goes_after_30_days() {
    let (mut notes, mut log) = (new::<Map<u8, Text>>(1), UndoLog::new());
    notes.edit_at(0, |notes| notes.entry(1).push("tea for two"));
    log.edit_at(&mut notes, DAY, |notes| notes.remove(&1));
    let mut size_on = |day: u64| {
        // Any user's log releases it.
        UndoLog::new().edit_at(&mut notes, day * DAY, |notes| notes.entry(2).push("x"));
        notes.edit_at(0, |notes| notes.remove(&2));
        settle(&mut notes);
        notes.state().encode().len()
    };
    let (held, released) = (size_on(31), size_on(32));
    assert!(released + 10 < held, "{released} and {held} bytes");
    // A late undo loses no text.
    log.undo(&mut notes);
    assert_eq!(notes.get(&1).unwrap(), "tea for two");
}

/// Replicas settle at different times, restart, and meet by deltas, joins and links, while holds begin and end.
#[test]
fn replicas_agree_whenever_holds_end() {
    type Notes = Map<u8, Text>;
    for seed in 0..crate::cases(20) {
        let mut random = Random(seed);
        let mut users: Vec<(Replica<Notes>, _)> = (1..=3).map(|id| (new(id), UndoLog::new())).collect();
        let (mut unsettled, mut now, mut stable) = (Causal::<Notes>::default(), 0, Version::new());
        let mut deltas = Vec::new();
        for step in 0..80 {
            now += [0, 600, 600, DAY, 12 * DAY][random.below(5)];
            let (user, key) = (random.below(3), u8::from(random.below(3) == 0));
            let other = users[random.below(3)].0.state().clone();
            let (replica, log) = &mut users[user];
            let len = replica.get(&key).map_or(0, |note| note.len());
            let at = random.below(len + 1);
            let (range, word) = (at..len.min(at + random.below(4)), &"tea"[random.below(4)..]);
            let mut delta = None;
            match random.below(14) {
                0..=4 => {
                    delta =
                        Some(log.edit_at(replica, now, |notes| notes.entry(key).replace(range, word)).delta)
                }
                5 => delta = Some(log.edit_at(replica, now, |notes| notes.remove(&key)).delta),
                6..=7 => delta = log.undo_at(replica, random.below(3)).map(|undone| undone.delta),
                8 => delta = log.redo(replica).map(|undone| undone.delta),
                9 => _ = replica.join_ref(&other),
                10 => _ = meet(replica, &mut over(99, &other)),
                11 => {
                    *replica = over(100 + step, &Causal::decode(&replica.state().encode()).unwrap());
                    *log = UndoLog::decode(&log.encode()).unwrap();
                }
                12 if replica.version().covers(&stable) => _ = replica.settle(&stable),
                _ => {
                    // An old copy learns only from a state that holds have ended.
                    let lagging = users[user].0.state().clone();
                    for (replica, _) in &mut users {
                        deltas.iter().for_each(|delta: &Delta<Notes>| _ = replica.apply(delta.clone()));
                    }
                    stable = unsettled.version().clone();
                    users[user].0.settle(&stable);
                    let mut joined = lagging;
                    joined.join_ref(users[user].0.state());
                    assert_eq!(joined.encode(), users[user].0.state().encode(), "seed {seed}");
                }
            }
            deltas.extend(delta.inspect(|delta| _ = unsettled.apply(delta.clone())));
        }
        let mut expected = unsettled.clone();
        expected.settle(&stable);
        for (replica, _) in &mut users {
            replica.join_ref(&unsettled);
            replica.settle(&stable);
            assert_eq!(replica.state().encode(), expected.encode(), "seed {seed}");
            assert_eq!(**replica.state(), *unsettled, "seed {seed}");
        }
    }
}

#[test]
fn corrected_text_returns_as_it_was_after_its_hold_has_ended() {
    for seed in 0..crate::cases(100) {
        let (mut random, mut text, mut log) = (Random(seed), new::<Text>(1), UndoLog::new());
        let mut letters = '\u{100}'..;
        let mut write = |text: &mut Edit<'_, Text>| {
            let (at, len) = (random.below(text.len() + 1), text.len());
            let word: String = letters.by_ref().take(random.below(5)).collect();
            text.replace(at..len.min(at + random.below(4)), &word);
        };
        (0..20).for_each(|_| _ = text.edit_at(0, &mut write));
        let before = text.to_string();
        (0..10).for_each(|_| _ = log.edit_at(&mut text, DAY, &mut write));
        if seed % 2 == 0 {
            log.edit_at(&mut text, DAY, |text| text.clear());
        }
        let after = text.to_string();
        for (day, expected) in [(40, &before), (80, &after), (120, &before)] {
            if seed % 3 == 0 {
                log = UndoLog::decode(&log.encode()).unwrap();
            }
            UndoLog::new().edit_at(&mut text, day * DAY, |text| text.push("!"));
            settle(&mut text);
            _ = if day == 80 { log.redo(&mut text) } else { log.undo(&mut text) };
            assert_eq!(&text.to_string().replace('!', ""), expected, "seed {seed}, day {day}");
        }
    }
}

#[test]
fn a_removal_under_a_new_id_can_be_undone() {
    let (mut text, mut log) = (new::<Text>(1), UndoLog::new());
    text.edit_at(0, |text| text.push("one two three"));
    text.renew_at_next_write();
    log.edit_at(&mut text, DAY, |text| text.remove(4..8));
    log.undo(&mut text);
    assert_eq!(text, "one two three");
}

#[test]
fn a_hold_from_the_future_does_not_keep_later_deletions() {
    let size = |first_day: u64| {
        let (mut text, mut log) = (new::<Text>(1), UndoLog::new());
        for day in [first_day].into_iter().chain(101..120) {
            log.edit_at(&mut text, day * DAY, |text| text.push("hello"));
            log.edit_at(&mut text, day * DAY, |text| text.clear());
        }
        log.edit_at(&mut text, 500 * DAY, |text| text.push("x"));
        settle(&mut text);
        text.state().encode().len()
    };
    assert_eq!(size(3_750), size(100));
}
