//! Changes as watchers see them, and announcements.

use rejoin::kernel::Newtype;
use rejoin::observe::{Splice, Watcher};
use rejoin::{Counter, ListOf, LwwMap, LwwRegister, Map, Observe, Replica, RichText, Text, record};

use super::{Row, dot, each, id, times};

record! {
    #[derive(Observe)]
    struct Card {
        title: LwwRegister<u64>,
        votes: Counter,
    }
}

/// Returns a replica that was filled by one transaction, and a watcher of what comes after it.
fn watched<D: Observe>(fill: impl FnOnce(&mut rejoin::kernel::Handle<'_, D>)) -> (Replica<D>, Watcher<D>) {
    let mut replica = Replica::<D>::with_id(id(0));
    replica.edit_at(0, fill);
    let watcher = replica.watch();
    (replica, watcher)
}

pub const ROWS: &[Row] = &[
    each(
        "Watcher::poll, Observe::diff, Comparison::inner, Changed::between",
        "one of n keys, n times",
        |order| {
            let (mut replica, mut watcher) =
                watched::<LwwMap<u64, u64>>(|map| map.extend(order.iter().map(|n| (*n, 0))));
            times(order, |n| {
                replica.edit_at(1, |map| map.insert(n, 1));
                watcher.poll(&replica)
            });
        },
    ),
    each("Watcher::poll fmt, Observe::diff, Comparison::clone fmt", "one of n records, n times", |order| {
        let (mut replica, mut watcher) =
            watched::<Map<u64, Card>>(|cards| order.iter().for_each(|n| cards.entry(*n).title.set(0)));
        times(order, |n| {
            replica.edit_at(1, |cards| cards.entry(n).votes.add(1));
            format!("{:?} {watcher:?}", watcher.poll(&replica).is_some())
        });
    }),
    each("Watcher::poll, Observe::diff", "one of n characters, n times", |order| {
        let text = "x".repeat(order.len());
        let (mut replica, mut watcher) = watched::<Text>(|all| all.push(&text));
        times(order, |n| {
            let at = n as usize;
            replica.edit_at(1, |text| text.replace(at..at + 1, "y"));
            watcher.poll(&replica)
        });
    }),
    each("Watcher::poll, Observe::diff", "n characters that wait, and n others", |order| {
        let [mut early, mut other] = [1, 2].map(|n| Replica::<Text>::with_id(id(n)));
        let (mut replica, mut watcher) = watched::<Text>(|_| {});
        early.edit_at(0, |text| text.push("missing"));
        times(order, |_| {
            replica.apply(early.edit_at(0, |text| text.push("x")).delta);
            replica.apply(other.edit_at(0, |text| text.push("y")).delta);
            watcher.poll(&replica)
        });
    }),
    each("Watcher::poll, Observe::diff", "an increment of a counter, n times", |order| {
        let (mut replica, mut watcher) = watched::<Counter>(|_| {});
        times(order, |_| {
            replica.edit_at(0, |counter| counter.add(1));
            watcher.poll(&replica)
        });
    }),
    each("Watcher::poll, Observe::diff", "a mark and a letter in each of n words", |order| {
        let (mut replica, mut watcher) =
            watched::<RichText<u64, bool>>(|note| note.push(&"tea ".repeat(order.len())));
        times(order, |n| {
            let at = 4 * n as usize;
            replica.edit_at(1, |note| note.mark(at..at + 3, 0_u64, true));
            replica.edit_at(1, |note| note.replace(at + 1..at + 2, "x"));
            (watcher.poll(&replica), watcher.poll(&replica))
        });
    }),
    each("Splice::apply_to", "at the end of n characters and items", |order| {
        let (mut text, mut items) = ("é".repeat(order.len()), order.to_vec());
        let of_text = Splice { at: order.len(), removed: String::new(), inserted: "x".into() };
        let of_items = Splice { at: order.len(), removed: Vec::new(), inserted: vec![0] };
        crate::cost::measured(|| of_text.apply_to(&mut text) && of_items.apply_to(&mut items));
    }),
    each("Watcher::poll, Observe::diff", "one of n items, n times", |order| {
        let (mut replica, mut watcher) =
            watched::<ListOf<LwwRegister<u64>>>(|list| order.iter().for_each(|n| list.push().set(*n)));
        let places: Vec<_> = replica.places().cloned().collect();
        times(order, |n| {
            replica.edit_at(1, |list| list.item_mut(&places[n as usize]).expect("it is there").set(n + 1));
            watcher.poll(&replica)
        });
    }),
    each("Watcher::poll, Observe::diff", "a joined state with n other keys", |order| {
        let (mut replica, mut watcher) =
            watched::<LwwMap<u64, u64>>(|map| map.extend(order.iter().map(|n| (*n, 0))));
        let mut other = Replica::<LwwMap<u64, u64>>::with_id(dot(1, 1).replica());
        other.edit_at(1, |map| map.extend(order.iter().map(|n| (n + 1, 1))));
        crate::cost::measured(|| {
            replica.join_ref(other.state());
            watcher.poll(&replica)
        });
    }),
    each("Causal::diff_to writer", "a state with n other keys", |order| {
        let all = |first| order.iter().map(move |n| (n + first, first));
        let mut after = watched::<LwwMap<u64, u64>>(|map| map.extend(all(0))).0;
        let before = after.state().clone();
        after.edit_at(1, |map| map.extend(all(1)));
        crate::cost::measured(|| before.diff_to(after.state()));
        times(order, |n| after.writer(|map| map.inner().get(&n)));
    }),
    each("Replica::announce present depart", "n times", |order| {
        let mut replica = Replica::<Counter>::with_id(id(0));
        times(order, |n| {
            let was_short = replica.announce(&n, n);
            replica.depart(n);
            (was_short, replica.present::<u64>(n).count())
        });
    }),
    each("Replica::poll_announcements handle_announcements", "n times", |order| {
        let ([mut ada, mut ben], mut cursor) = ([0, 1].map(|n| Replica::<Counter>::with_id(id(n))), 0);
        times(order, |n| {
            ada.announce(&n, n);
            ada.poll_announcements(&mut cursor, n).map(|bytes| ben.handle_announcements(&bytes, n))
        });
    }),
];
