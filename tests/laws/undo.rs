//! Random histories of three users that undo and redo their writes, in a record with every type.
//!
//! * An undo restores the previous reading if nothing was written in between, and a redo the later
//!   one.
//! * After some undos and as many redos, the reading is the same, whatever others have written.
//! * An undo kills only facts of its user.
//! * Replicas that settle at different times are equal in the end.

use std::collections::BTreeMap;
use std::fmt::Write;

use proptest::prelude::*;
use rejoin::kernel::Boxed;
use rejoin::kernel::{Change, Handle};
use rejoin::*;

/// Returns the number of histories. `REJOIN_CASES` replaces the moderate default.
fn config() -> ProptestConfig {
    let cases = std::env::var("REJOIN_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(200);
    ProptestConfig {
        cases,
        failure_persistence: None,
        max_shrink_iters: 100_000,
        ..ProptestConfig::default()
    }
}

record! {
    #[derive(Debug, Codec)]
    struct Card {
        title: LwwRegister<u8>,
        notes: MvRegister<u8>,
        tags: OrSet<u8>,
        bans: RwSet<u8>,
        votes: Counter,
        text: Text,
        poll: Boxed<Poll>,
    }

    #[derive(Debug, Codec)]
    struct Poll {
        open: EwFlag,
        closed: DwFlag,
    }

    #[derive(Debug, Codec)]
    struct Desk {
        cards: Map<u8, Card>,
        stacks: Map<u8, Map<u8, Card>>,
        open: EwFlag,
        locked: DwFlag,
        names: LwwMap<u8, u8>,
        counts: Map<u8, Counter>,
        highest: Highest<u8>,
        lowest: Lowest<u8>,
        sessions: TtlMap<u8, u8>,
        text: Text,
        list: List<u8>,
        songs: MovableList<u8>,
        tasks: ListOf<Card>,
        tree: MovableTree<LwwRegister<u8>>,
        note: RichText<u8, u8>,
    }
}

fn write_text(text: &mut Edit<'_, Text>, a: u8, b: u8) {
    let (at, len) = (usize::from(a) % (text.len() + 1), usize::from(b % 4));
    match b / 4 % 4 {
        0 => text.remove(at..(at + len).min(text.len())),
        1 => text.replace(at..(at + len).min(text.len()), "xy"),
        _ => text.insert(at, ["a", "bc", "def", "ghij"][usize::from(b / 16 % 4)]),
    }
}

fn write_card(card: &mut Handle<'_, Card>, what: u8, a: u8) {
    let value = a % 4;
    match what % 16 {
        0 | 1 => card.title.set(value),
        2 => card.title.clear(),
        3 => card.notes.set(value),
        4 | 5 => _ = card.tags.insert(value),
        6 => _ = card.tags.remove(&value),
        7 => _ = card.bans.insert(value),
        8 => _ = card.bans.remove(value),
        9 | 10 => card.votes.add(i64::from(value) - 1),
        11 => card.votes.reset(),
        12 => card
            .poll
            .edit(|poll| if a.is_multiple_of(2) { poll.open.enable() } else { poll.closed.disable() }),
        13 => card
            .poll
            .edit(|poll| if a.is_multiple_of(2) { poll.open.disable() } else { poll.closed.enable() }),
        _ => write_text(&mut card.text, a, what / 16 + a),
    }
}

fn write(desk: &mut Handle<'_, Desk>, what: u8, a: u8, b: u8) {
    let (key, value) = (a % 2, b % 4);
    match what % 32 {
        0..=5 => write_card(&mut desk.cards.entry(key), b, a / 2),
        6 => _ = desk.cards.remove(&key),
        7 => write_card(&mut desk.stacks.entry(key).into_entry(b % 2), b / 2, a / 2),
        8 if b < 128 => _ = desk.stacks.remove(&key),
        8 => _ = desk.stacks.entry(key).remove(&value),
        9 => {
            if value < 2 {
                desk.open.enable()
            } else {
                desk.open.disable()
            }
        }
        10 => match value {
            0 | 1 => desk.locked.enable(),
            2 => desk.locked.disable(),
            _ => desk.locked.reset(),
        },
        11 if b < 64 => _ = desk.names.remove(&key),
        11 => _ = desk.names.insert(key, value),
        12 if b < 32 => _ = desk.counts.remove(&key),
        12 if b < 64 => desk.counts.entry(key).reset(),
        12 => desk.counts.entry(key).add(i64::from(value) + 1),
        13 => {
            if b < 32 {
                desk.highest.clear()
            } else {
                desk.highest.offer(b)
            }
        }
        14 => {
            if b < 32 {
                desk.lowest.clear()
            } else {
                desk.lowest.offer(b)
            }
        }
        15 if b < 64 => _ = desk.sessions.remove(&key),
        15 if b < 128 => _ = desk.sessions.touch(&key, b.into()),
        15 => _ = desk.sessions.insert(key, value, b.into()),
        16..=19 => write_text(&mut desk.text, a, b),
        20 if desk.list.len() > usize::from(b) / 16 => desk.list.remove(usize::from(b) / 16),
        20 => desk.list.insert(usize::from(a) % (desk.list.len() + 1), b),
        21 | 22 => {
            let (songs, at) = (&mut desk.songs, usize::from(a));
            match (b % 8, songs.len()) {
                (0 | 1, len) => songs.insert(at % (len + 1)).set(b),
                (_, 0) => songs.push().set(b),
                (2, len) => songs.remove(at % len),
                (3, len) => songs.get_mut(at % len).unwrap().set(b),
                (_, len) => songs.move_to(at % len, usize::from(b / 8) % len),
            }
        }
        23 | 24 => {
            let (tasks, at) = (&mut desk.tasks, usize::from(a));
            match (b % 8, tasks.len()) {
                (0 | 1, len) => write_card(&mut tasks.insert(at % (len + 1)), b / 8, a / 16),
                (_, 0) => write_card(&mut tasks.push(), b / 8, a / 16),
                (2, len) => tasks.remove(at % len),
                (3 | 4, len) => write_card(&mut tasks.get_mut(at % len).unwrap(), b / 8, a / 16),
                (_, len) => tasks.move_to(at % len, usize::from(b / 8) % len),
            }
        }
        25 | 26 => {
            let nodes: Vec<Place> = desk.tree.walk().map(|(_, place, _)| *place).collect();
            let node = nodes.get(usize::from(a) % (nodes.len() + 1));
            let parent = nodes.get(usize::from(b / 8) % (nodes.len() + 1));
            match (b % 8, node) {
                (0, Some(node)) => _ = desk.tree.remove(node),
                (1, Some(node)) => desk.tree.get_mut(node).unwrap().set(b),
                (2..=4, Some(node)) => _ = desk.tree.move_to(node, parent, 0),
                _ => {
                    let node = desk.tree.push(parent);
                    desk.tree.get_mut(&node).unwrap().set(b);
                }
            }
        }
        _ => {
            let note = &mut desk.note;
            let at = usize::from(a) % (note.text().len() + 1);
            let range = at..(at + usize::from(b % 4)).min(note.text().len());
            match b / 4 % 8 {
                0 if a < 64 => note.clear(),
                0 => note.unmark(range, b / 32 % 2),
                1 => note.mark_exactly(range, b / 32 % 2, a % 8),
                2 | 3 => note.mark(range, b / 32 % 2, a % 8),
                4 => note.remove(range),
                _ => note.insert(at, ["a", "bc", "def"][usize::from(b / 32 % 3)]),
            }
        }
    }
}

/// Returns the reading. A count of 0 equals an absent one, and concurrent values have no order.
fn read(state: &Causal<Desk>) -> String {
    fn card(card: &Card) -> String {
        let mut notes: Vec<_> = card.notes.values().collect();
        notes.sort();
        let mut text = String::new();
        let mut field = |name, value: String, is_empty: bool| {
            if !is_empty {
                write!(text, "{name}={value} ").unwrap();
            }
        };
        field("title", format!("{:?}", card.title), card.title.is_empty());
        field("notes", format!("{notes:?}"), notes.is_empty());
        field("tags", format!("{:?}", card.tags), card.tags.is_empty());
        field("bans", format!("{:?}", card.bans), card.bans.is_empty());
        field("votes", format!("{:?}", card.votes), card.votes == 0);
        field("text", card.text.to_string(), card.text.is_empty());
        let poll = card.poll.get().map(|poll| (poll.open.is_enabled(), poll.closed.is_enabled()));
        field("poll", format!("{poll:?}"), poll.is_none_or(|poll| poll == (false, false)));
        text
    }
    let cards = |cards: &Map<u8, Card>| {
        let each = cards.iter().map(|(key, value)| (*key, card(value)));
        each.filter(|(_, card)| !card.is_empty()).collect::<BTreeMap<_, _>>()
    };
    let Desk { open, locked, names, highest, lowest, sessions, text, list, songs, tree, .. } = &**state;
    let stacks: Vec<_> = state.stacks.iter().map(|(key, stack)| (key, cards(stack))).collect();
    let stacks: Vec<_> = stacks.into_iter().filter(|(_, cards)| !cards.is_empty()).collect();
    let counts: Vec<_> = state.counts.iter().filter(|(_, count)| count.get() != 0).collect();
    let tasks: Vec<_> = state.tasks.iter().map(card).filter(|card| !card.is_empty()).collect();
    let sessions: Vec<_> =
        sessions.iter(0).map(|(key, value)| (key, value, sessions.deadline(key))).collect();
    let mut note = Vec::<(String, BTreeMap<u8, u8>)>::new();
    note.extend(state.spans(|desk| Some(&desk.note)));
    format!(
        "cards {:?}\nstacks {stacks:?}\nflags {open:?} {locked:?}\nnames {names:?}\ncounts {counts:?}\n\
         ends {highest:?} {lowest:?}\nsessions {sessions:?}\ntext {text:?}\nlist {list:?}\nsongs {songs:?}\n\
         tasks {tasks:?}\ntree {tree:?}\nnote {note:?}",
        cards(&state.cards)
    )
}

fn is_tombstone_of_note(dot: Dot, deltas: &[Delta<Desk>]) -> bool {
    let mut all = Causal::<Desk>::new();
    deltas.iter().for_each(|delta| _ = all.apply(delta.clone()));
    let ends = [Anchor::Before(Some(dot)), Anchor::After(Some(dot))];
    let [from, to] = ends.map(|end| all.position(|desk| Some(desk.note.text()), &end));
    from.is_some() && from == to
}

struct User {
    desk: Replica<Desk>,
    undo: UndoLog<Desk>,
    ids: Vec<ReplicaId>,
}

impl User {
    /// Records the delta of an undo or a redo, which must kill no facts of others.
    fn tell(&self, undone: &Undone<Delta<Desk>>, deltas: &mut Vec<Delta<Desk>>) -> Result<(), TestCaseError> {
        let mut others = Vec::new();
        undone.delta.change().visit(&mut |step| {
            let deleted = if step.adds { &[] } else { step.names };
            others.extend(
                step.kills.iter().chain(deleted).filter(|dot| !self.ids.contains(&dot.replica())).copied(),
            );
        });
        // An undo that drops a mark deletes the tombstones at its ends once more.
        others.retain(|dot| !is_tombstone_of_note(*dot, deltas));
        prop_assert!(others.is_empty(), "facts of others were killed: {others:?}");
        if !undone.delta.is_empty() {
            deltas.push(undone.delta.clone());
        }
        Ok(())
    }

    /// Undoes some steps and redoes them, which must restore the reading.
    fn undo_and_redo(&mut self, count: u8, deltas: &mut Vec<Delta<Desk>>) -> Result<(), TestCaseError> {
        let before = read(self.desk.state());
        let mut undone = 0;
        for _ in 0..count {
            let Some(undo) = self.undo.undo(&mut self.desk) else { break };
            undone += usize::from(!undo.delta.is_empty());
            self.tell(&undo, deltas)?;
        }
        for _ in 0..undone {
            let redone = self.undo.redo(&mut self.desk).unwrap();
            self.tell(&redone, deltas)?;
        }
        prop_assert_eq!(&read(self.desk.state()), &before, "{} undos and redos", undone);
        Ok(())
    }
}

fn run(steps: &[[u8; 4]]) -> Result<(), TestCaseError> {
    let id = |n: usize| ReplicaId::from_u128(n as u128 + 1);
    let mut users =
        [0, 1, 2].map(|n| User { desk: Replica::with_id(id(n)), undo: UndoLog::new(), ids: vec![id(n)] });
    let mut deltas = Vec::new();
    let mut now = 0;
    for [who, what, a, b] in steps.iter().copied() {
        let (me, other) = (usize::from(who % 3), usize::from(who / 4 % 3));
        now += u64::from(who) * 4;
        match who / 16 {
            0..=5 => {
                let user = &mut users[me];
                deltas.push(user.undo.edit_at(&mut user.desk, now, |desk| write(desk, what, a, b)).delta);
            }
            6 | 7 => {
                let user = &mut users[me];
                user.undo.barrier();
                let before = read(user.desk.state());
                for n in 0..=who % 3 {
                    let bytes = [what, a, b].map(|byte| byte.wrapping_add(n.wrapping_mul(77)));
                    let write = |desk: &mut Handle<'_, Desk>| write(desk, bytes[0], bytes[1], bytes[2]);
                    deltas.push(user.undo.edit_at(&mut user.desk, now, write).delta);
                }
                let after = read(user.desk.state());
                if before != after {
                    let undone = user.undo.undo(&mut user.desk).unwrap();
                    user.tell(&undone, &mut deltas)?;
                    prop_assert_eq!(&read(user.desk.state()), &before, "undone at once");
                    prop_assert_eq!(undone.blocked, 0);
                    let redone = user.undo.redo(&mut user.desk).unwrap();
                    user.tell(&redone, &mut deltas)?;
                    prop_assert_eq!(&read(user.desk.state()), &after, "redone at once");
                    prop_assert_eq!(redone.blocked, 0);
                }
            }
            8 => users[me].undo_and_redo(1 + b % 4, &mut deltas)?,
            9 | 10 => {
                let user = &mut users[me];
                let undone = match b % 4 {
                    0 => user.undo.redo(&mut user.desk),
                    1 => user.undo.undo_at(&mut user.desk, usize::from(a % 4)),
                    _ => user.undo.undo(&mut user.desk),
                };
                if let Some(undone) = undone {
                    user.tell(&undone, &mut deltas)?;
                }
            }
            11 => {
                let state = users[other].desk.state().clone();
                users[me].desk.join(state);
            }
            12 => {
                // The application itself writes without an undo log.
                deltas.push(users[me].desk.edit_at(now, |desk| write(desk, what, a, b)).delta);
            }
            13 => {
                let user = &mut users[me];
                user.undo = UndoLog::decode(&user.undo.encode()).unwrap();
                if b < 64 {
                    user.desk.renew_at_next_write();
                    _ = user.desk.renew_identity();
                    user.ids.push(user.desk.id());
                }
            }
            14 if b < 32 => {
                // All replicas have everything, and some settle it at once.
                for delta in &deltas {
                    users.iter_mut().for_each(|user| _ = user.desk.apply(delta.clone()));
                }
                let all = users[0].desk.version().clone();
                users.iter_mut().take(2).for_each(|user| _ = user.desk.settle(&all));
            }
            _ => {
                if let Some(delta) = deltas.get(usize::from(a) * deltas.len() / 256)
                    && users.iter().all(|user| user.desk.horizon().is_empty())
                {
                    users[me].desk.apply(delta.clone());
                }
            }
        }
    }
    for delta in &deltas {
        users.iter_mut().for_each(|user| _ = user.desk.apply(delta.clone()));
    }
    let all = users[0].desk.version().clone();
    for user in &mut users {
        user.desk.settle(&all);
    }
    let [first, second, third] = &users;
    prop_assert_eq!(first.desk.state(), second.desk.state());
    prop_assert_eq!(first.desk.state(), third.desk.state());
    Ok(())
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn undo(steps in prop::collection::vec(any::<[u8; 4]>(), 0..50)) {
        run(&steps)?;
    }
}

#[test]
fn undoing_the_insertion_of_an_item_keeps_the_removals_of_others_in_it() {
    run(&[[110, 61, 0, 150], [178, 0, 0, 0], [46, 87, 0, 195], [185, 0, 0, 0], [131, 0, 0, 0]]).unwrap();
}
