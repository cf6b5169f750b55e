//! The changes that watchers receive, in random histories. A copy that is made of plain
//! collections, and updated only by differences, must read like the data.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::Index;
use rejoin::kernel::Boxed;
use rejoin::observe::{Changed, Diff, Entry, Moved, SetDiff, Splice, Update, Watcher};
use rejoin::*;

record! {
    #[derive(Debug, PartialEq, Observe)]
    struct Board {
        cards: Map<u8, Card>,
        names: LwwMap<u8, u8>,
        offers: TtlMap<u8, u8>,
        visits: Counter,
        open: EwFlag,
        locked: DwFlag,
        notes: MvRegister<u8>,
        best: Highest<u8>,
        least: Lowest<u8>,
        bans: RwSet<u8>,
        text: Text,
        page: RichText<u8, u8>,
        steps: List<u8>,
        items: ListOf<Card>,
        tree: MovableTree<LwwRegister<u8>>,
        poll: Boxed<Card>,
    }

    #[derive(Debug, PartialEq, Observe)]
    struct Card {
        title: LwwRegister<u8>,
        tags: OrSet<u8>,
        children: Map<u8, Card>,
    }
}

/// The same data in plain collections.
#[derive(Clone, Debug, Default, PartialEq)]
struct Plain {
    cards: BTreeMap<u8, PlainCard>,
    names: BTreeMap<u8, u8>,
    offers: BTreeMap<u8, (u8, u64)>,
    visits: i128,
    flags: [bool; 2],
    notes: Vec<u8>,
    ends: [Option<u8>; 2],
    bans: BTreeSet<u8>,
    texts: [String; 2],
    steps: Vec<u8>,
    order: Vec<Place>,
    items: BTreeMap<Place, PlainCard>,
    tree: BTreeMap<Option<Place>, Vec<(Place, Option<u8>)>>,
    poll: PlainCard,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct PlainCard {
    title: Option<u8>,
    tags: BTreeSet<u8>,
    children: BTreeMap<u8, PlainCard>,
}

impl PlainCard {
    fn of(card: &Card) -> Self {
        PlainCard {
            title: card.title.get().copied(),
            tags: card.tags.iter().copied().collect(),
            children: card.children.iter().map(|(key, card)| (*key, PlainCard::of(card))).collect(),
        }
    }

    fn change(&mut self, diff: Diff<Card>) {
        change(&mut self.title, diff.title);
        change_set(&mut self.tags, diff.tags);
        change_cards(&mut self.children, diff.children);
    }
}

impl Plain {
    fn of(board: &Board) -> Self {
        let deadline = |key| board.offers.deadline(key).unwrap();
        Plain {
            cards: board.cards.iter().map(|(key, card)| (*key, PlainCard::of(card))).collect(),
            names: board.names.iter().map(|(key, name)| (*key, *name)).collect(),
            offers: board.offers.iter(0).map(|(key, value)| (*key, (*value, deadline(key)))).collect(),
            visits: board.visits.get(),
            flags: [board.open.is_enabled(), board.locked.is_enabled()],
            notes: board.notes.values().copied().collect(),
            ends: [board.best.get().copied(), board.least.get().copied()],
            bans: board.bans.iter().copied().collect(),
            texts: [board.text.to_string(), board.page.text().to_string()],
            steps: board.steps.iter().copied().collect(),
            order: board.items.places().copied().collect(),
            items: board
                .items
                .places()
                .map(|place| (*place, PlainCard::of(board.items.item(place).unwrap())))
                .collect(),
            tree: board.tree.walk().fold(BTreeMap::new(), |mut tree, (_, node, value)| {
                tree.entry(board.tree.parent(node).copied()).or_default().push((*node, value.get().copied()));
                tree
            }),
            poll: board.poll.get().map_or_default(PlainCard::of),
        }
    }

    fn change(&mut self, diff: Diff<Board>) {
        change_cards(&mut self.cards, diff.cards);
        change_map(&mut self.names, diff.names);
        change_map(&mut self.offers, diff.offers);
        change(&mut self.visits, diff.visits);
        change(&mut self.flags[0], diff.open);
        change(&mut self.flags[1], diff.locked);
        change(&mut self.notes, diff.notes);
        change(&mut self.ends[0], diff.best);
        change(&mut self.ends[1], diff.least);
        change_set(&mut self.bans, diff.bans);
        for (text, splices) in self.texts.iter_mut().zip([diff.text, diff.page.text]) {
            let mut chars: Vec<char> = text.chars().collect();
            splice(
                &mut chars,
                splices.into_iter().map(|splice| {
                    let [removed, inserted] =
                        [splice.removed, splice.inserted].map(|text| text.chars().collect());
                    Splice { at: splice.at, removed, inserted }
                }),
            );
            *text = chars.into_iter().collect();
        }
        splice(&mut self.steps, diff.steps);
        splice(&mut self.order, diff.items.order);
        self.items =
            self.order.iter().map(|place| (*place, self.items.remove(place).unwrap_or_default())).collect();
        for (place, diff) in diff.items.items {
            self.items.entry(place).or_default().change(diff);
        }
        let mut moved = BTreeMap::new();
        for siblings in self.tree.values_mut() {
            moved.extend(
                siblings.extract_if(.., |(node, _)| diff.tree.moves.iter().any(|to| to.node == *node)),
            );
            siblings.retain(|(node, _)| !diff.tree.nodes.contains(&(*node, Entry::Removed)));
        }
        for Moved { node, parent, at } in diff.tree.moves {
            self.tree.entry(parent).or_default().insert(at, (node, moved.get(&node).copied().flatten()));
        }
        self.tree.retain(|_, children| !children.is_empty());
        for (node, entry) in diff.tree.nodes {
            if let Entry::Added(value) | Entry::Changed(value) = entry {
                change(
                    &mut self.tree.values_mut().flatten().find(|(other, _)| *other == node).unwrap().1,
                    value,
                );
            }
        }
        self.poll.change(diff.poll);
    }
}

fn change<T: std::fmt::Debug + PartialEq>(value: &mut T, diff: Option<Changed<T>>) {
    if let Some(Changed { before, after }) = diff {
        assert_eq!(*value, before);
        assert_ne!(*value, after);
        *value = after;
    }
}

fn change_set(set: &mut BTreeSet<u8>, diff: SetDiff<u8>) {
    assert!(diff.added.into_iter().all(|member| set.insert(member)));
    assert!(diff.removed.into_iter().all(|member| set.remove(&member)));
}

fn change_map<V: Clone + std::fmt::Debug + PartialEq>(
    map: &mut BTreeMap<u8, V>,
    diff: Vec<(u8, Changed<Option<V>>)>,
) {
    for (key, value) in diff {
        let mut entry = map.remove(&key);
        change(&mut entry, Some(value));
        map.extend(entry.map(|value| (key, value)));
    }
}

fn change_cards(cards: &mut BTreeMap<u8, PlainCard>, diff: Diff<Map<u8, Card>>) {
    for (key, entry) in diff {
        match entry {
            Entry::Added(diff) => {
                let mut card = PlainCard::default();
                card.change(diff);
                assert_eq!(cards.insert(key, card), None);
            }
            Entry::Changed(diff) => cards.get_mut(&key).unwrap().change(diff),
            Entry::Removed => assert!(cards.remove(&key).is_some()),
        }
    }
}

fn splice<T: Clone + std::fmt::Debug + PartialEq>(
    list: &mut Vec<T>,
    splices: impl IntoIterator<Item = Splice<Vec<T>>>,
) {
    let mut end = 0;
    for Splice { at, removed, inserted } in splices {
        assert!(at >= end && !(removed.is_empty() && inserted.is_empty()));
        end = at + inserted.len();
        let gone: Vec<T> = list.splice(at..at + removed.len(), inserted).collect();
        assert_eq!(gone, removed);
    }
}

fn write_card(card: &mut kernel::Handle<'_, Card>, what: u8, value: u8) {
    match what % 5 {
        0 => card.title.set(value),
        1 => _ = card.tags.insert(value),
        2 => _ = card.tags.remove(&value),
        3 => card.children.entry(value).title.set(value),
        _ => _ = card.children.remove(&value),
    }
}

fn write(board: &mut kernel::Handle<'_, Board>, (what, value, at): (u8, u8, Index)) {
    let range = |len: usize| {
        let from = at.index(len + 1);
        from..(from + usize::from(value)).min(len)
    };
    match what {
        0..=4 => write_card(&mut board.cards.entry(value % 2), what, value),
        5 => _ = board.cards.remove(&(value % 2)),
        6 => _ = board.names.insert(value, what),
        7 => _ = board.names.remove(&value),
        8 => _ = board.offers.insert(value, what, 1 + u64::from(value)),
        9 => _ = board.offers.remove(&value),
        10 => board.visits.add(i64::from(value) - 1),
        11 => board.visits.reset(),
        12 => board.open.enable(),
        13 => board.open.disable(),
        14 => board.locked.enable(),
        15 => board.locked.disable(),
        16 => board.notes.set(value),
        17 => board.best.offer(value),
        18 => board.least.offer(value),
        19 => _ = board.bans.insert(value),
        20 => _ = board.bans.remove(value),
        21..=23 => board.text.replace(range(board.text.len()), ["", "ab", "äöüß"][usize::from(what - 21)]),
        24 => board.page.insert(at.index(board.page.text().len() + 1), "xyz"),
        25 => board.page.mark(range(board.page.text().len()), value, what),
        26 => board.page.remove(range(board.page.text().len())),
        27 => board.steps.insert(at.index(board.steps.len() + 1), value),
        28 => board.steps.remove_range(range(board.steps.len())),
        29 | 30 => write_card(&mut board.items.insert(at.index(board.items.len() + 1)), 0, value),
        31 | 32 if !board.items.is_empty() => {
            let len = board.items.len();
            board.items.move_to(at.index(len), usize::from(value) % len);
        }
        33 if !board.items.is_empty() => board.items.remove(at.index(board.items.len())),
        34 if !board.items.is_empty() => {
            write_card(&mut board.items.get_mut(at.index(board.items.len())).unwrap(), value, value);
        }
        35 => {
            let nodes: Vec<Place> = board.tree.walk().map(|(_, node, _)| *node).collect();
            let node = board.tree.push(nodes.get(at.index(nodes.len() + 1)));
            board.tree.get_mut(&node).unwrap().set(value);
        }
        36..=38 if !board.tree.is_empty() => {
            let nodes: Vec<Place> = board.tree.walk().map(|(_, node, _)| *node).collect();
            let node = at.get(&nodes);
            match what {
                36 => board.tree.get_mut(node).unwrap().set(value),
                37 => _ = board.tree.move_to(node, nodes.get(usize::from(value)), 0),
                _ => _ = board.tree.remove(node),
            }
        }
        39 => board.poll.edit(|card| write_card(card, value, value)),
        40 => board.poll.edit(|card| card.title.clear()),
        41 => board.text.clear(),
        42 => board.cards.clear(),
        _ => {}
    }
}

#[derive(Clone, Debug)]
enum Step {
    Edit(Vec<(u8, u8, Index)>),
    /// A delta arrives, in any order.
    Deliver(Index),
    Join(u8),
    /// All replicas receive everything, and settle it.
    Settle,
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let step = prop_oneof![
        8 => prop::collection::vec((0..43_u8, 0..4_u8, any::<Index>()), 1..4).prop_map(Step::Edit),
        8 => any::<Index>().prop_map(Step::Deliver),
        2 => (0..3_u8).prop_map(Step::Join),
        1 => Just(Step::Settle),
    ];
    prop::collection::vec((0..3_usize, step), 1..60)
}

struct Reader {
    replica: Replica<Board>,
    watcher: Watcher<Board>,
    plain: Plain,
}

impl Reader {
    fn read(&mut self, is_own: bool) {
        let (before, now) = (self.plain.clone(), Plain::of(&self.replica));
        let mut updates = 0;
        while let Some(update) = self.watcher.poll(&self.replica) {
            let Update::Change { is_local, events, diff } = update else { panic!("few updates are kept") };
            assert!(is_local == is_own && !events.is_empty() && self.replica.has(&events));
            let shown = format!("{diff:?}");
            // A character or a mark can be replaced by an equal one.
            let texts = [&diff.text, &diff.page.text].iter().any(|splices| !splices.is_empty());
            let may_be_equal = !diff.page.marked.is_empty() || texts || !diff.steps.is_empty();
            self.plain.change(diff);
            updates += 1;
            assert!(before != now || may_be_equal, "a change without a visible difference: {shown}");
        }
        assert!(updates <= 1);
        assert_eq!(self.plain, now);
    }
}

proptest! {
    #[test]
    fn differences_lead_from_one_reading_to_the_next(steps in steps()) {
        let mut readers = [1, 2, 3].map(|n| {
            let mut replica = Replica::<Board>::with_id(ReplicaId::from_u128(n));
            Reader { watcher: replica.watch(), replica, plain: Plain::default() }
        });
        let mut deltas = Vec::new();
        for (time, (at, step)) in (0..).zip(steps) {
            match step {
                Step::Edit(writes) => {
                    let replica = &mut readers[at].replica;
                    // A transaction that was undone must not cause a change.
                    let failed = replica.try_edit_at(time, |board| {
                        writes.iter().for_each(|what| write(board, *what));
                        Err::<(), _>(())
                    });
                    prop_assert!(failed.is_err());
                    let delta = replica.edit_at(time, |board| writes.into_iter().for_each(|what| write(board, what))).delta;
                    deltas.push(delta);
                    readers[at].read(true);
                }
                Step::Deliver(delta) if !deltas.is_empty() => {
                    let delta = delta.get(&deltas).clone();
                    // This replica compares whole states, and the other one the changed places.
                    // Both must find the same differences.
                    let mut other = readers[at].replica.fork();
                    let mut joined = other.state().clone();
                    joined.apply(delta.clone());
                    let (mut whole, mut touched) = (other.watch(), readers[at].replica.watch());
                    other.join(joined);
                    readers[at].replica.apply(delta);
                    prop_assert_eq!(whole.poll(&other), touched.poll(&readers[at].replica));
                    readers[at].read(false);
                }
                Step::Join(from) => {
                    let state = readers[usize::from(from)].replica.state().clone();
                    readers[at].replica.join(state);
                    readers[at].read(false);
                }
                Step::Settle => {
                    for _ in 0..2 {
                        for from in 0..3 {
                            let state = readers[from].replica.state().clone();
                            for reader in &mut readers {
                                reader.replica.join_ref(&state);
                                reader.read(false);
                            }
                        }
                    }
                    for reader in &mut readers {
                        let all = reader.replica.version().clone();
                        reader.replica.settle(&all);
                        reader.read(false);
                    }
                }
                Step::Deliver(_) => {}
            }
        }
    }
}
