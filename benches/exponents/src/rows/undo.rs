//! Undo logs.

use rejoin::kernel::Handle;
use rejoin::{Codec, Counter, DotStore, LwwRegister, Map, OrSet, Replica, RichText, Text, UndoLog, record};

use super::{Row, each, row, times, writer};
use crate::cost::measured;

record! {
    #[derive(Debug, Codec)]
    struct Card {
        title: LwwRegister<u64>,
        tags: OrSet<u64>,
        votes: Counter,
        text: Text,
    }
}

type Write<S> = fn(&mut Handle<'_, S>, u64);

/// Writes once for each number, in steps of `most` edits; undoes all steps, and redoes them.
fn there_and_back<S: DotStore + 'static>(order: &[u64], most: u64, write: Write<S>) {
    let (mut replica, mut undo) = (writer::<S>(0), UndoLog::new().with_limit(order.len()));
    let mut count = 0;
    times(order, |n| {
        if count % most == 0 {
            undo.barrier();
        }
        count += 1;
        undo.edit_at(&mut replica, 0, |edit| write(edit, n))
    });
    measured(|| while undo.undo(&mut replica).is_some() {});
    measured(|| while undo.redo(&mut replica).is_some() {});
}

/// The same in steps of one edit, and in one step.
fn both<S: DotStore + 'static>(order: &[u64], write: Write<S>) {
    there_and_back(order, 1, write);
    there_and_back(order, u64::MAX, write);
}

const OPERATIONS: &str = "UndoLog::new with_limit with_window undo_over_others barrier edit edit_at try_edit try_edit_at \
                          undo redo can_undo can_redo";

pub const ROWS: &[Row] = &[
    each(OPERATIONS, "n members", |order| both::<OrSet<u64>>(order, |set, n| _ = set.insert(n))),
    row("UndoLog::edit_at undo redo", "n writes of a register", |order| {
        both::<LwwRegister<u64>>(order, |register, n| register.set(n));
    }),
    row("UndoLog::edit_at undo redo", "n increments", |order| {
        both::<Counter>(order, |counter, _| counter.add(1))
    }),
    each("UndoLog::edit_at undo redo", "n map entries", |order| {
        both::<Map<u64, Card>>(order, |cards, n| {
            cards.entry(n).title.set(n);
            cards.entry(n / 2).votes.add(1);
        });
    })
    // Beyond a thousand facts that were put back, the log looks for those that it can forget.
    .at(4_096),
    row("UndoLog::edit_at undo redo", "n members of a map entry", |order| {
        both::<Map<u64, Card>>(order, |cards, n| _ = cards.entry(0).tags.insert(n));
    }),
    row("UndoLog::edit_at undo redo", "n characters", |order| {
        both::<Text>(order, |text, n| text.insert(text.len() / 2, if n % 2 == 0 { "a" } else { "b" }));
    }),
    row("UndoLog::edit_at undo redo", "n deletions", |order| {
        let (mut replica, mut undo) =
            (writer::<Text>(0), UndoLog::new().with_limit(order.len()).with_window(0));
        replica.edit_at(0, |text| order.iter().for_each(|_| text.push("ab")));
        times(order, |n| {
            undo.edit_at(&mut replica, n, |text| text.remove(text.len() / 2..text.len() / 2 + 1))
        });
        measured(|| while undo.undo(&mut replica).is_some() {});
        measured(|| while undo.redo(&mut replica).is_some() {});
    }),
    row("UndoLog::undo_at encode decode fmt", "n steps", |order| {
        let (mut replica, mut undo) =
            (writer::<OrSet<u64>>(0), UndoLog::new().with_limit(order.len()).with_window(0));
        order.iter().for_each(|n| drop(undo.edit_at(&mut replica, *n, |set| set.insert(*n))));
        measured(|| UndoLog::<OrSet<u64>>::decode(&undo.encode()).expect("a log"));
        measured(|| while undo.undo_at(&mut replica, order.len() / 2).is_some() {});
        let _ = format!("{undo:?}");
    })
    // It is listed, so it runs with a quarter of these.
    .at(4_096),
    row("UndoLog::undo", "a text with n characters and marks", |order| {
        let mut note = Replica::<RichText<u64, u64>>::with_id(super::id(0));
        note.edit_at(0, |note| {
            order.iter().for_each(|_| note.push("ab"));
            order.iter().for_each(|n| note.mark_exactly(*n as usize..*n as usize + 2, *n, *n));
        });
        let mut undo = UndoLog::new();
        measured(|| undo.edit_at(&mut note, 1, |note| note.clear()));
        measured(|| undo.undo(&mut note));
    }),
];
