//! One user undoes and redoes edits of a text with marks. Each undo returns to exactly the earlier
//! reading, whatever was settled or saved in between.

use std::collections::BTreeMap;

use proptest::prelude::*;
use rejoin::kernel::Handle;
use rejoin::*;

type Notes = Map<u8, RichText<u8, u8>>;
type Reading = Vec<(String, BTreeMap<u8, u8>)>;

fn read(notes: &Replica<Notes>) -> Reading {
    notes.spans(|notes| notes.get(&0)).collect()
}

fn write(notes: &mut Handle<'_, Notes>, [what, at, len, value]: [u8; 4]) {
    if what % 20 == 19 {
        notes.remove(&0);
        return;
    }
    let mut note = notes.entry(0);
    let all = note.text().len();
    let start = usize::from(at) % (all + 1);
    let range = start..all.min(start + 1 + usize::from(len % 4));
    let text: String = (0..=len % 5).map(|n| char::from(b'a' + (value % 26 + n) % 26)).collect();
    match what % 20 {
        0..4 => note.insert(start, &text),
        4..9 => note.remove(range),
        9 | 10 => note.replace(range, &text),
        11 => note.remove(0..all),
        12 | 13 => note.unmark(range, value % 2),
        _ if value % 2 == 0 => note.mark(range, 0, value),
        _ => note.mark_exactly(range, 1, value),
    }
}

/// An act below 6 is an edit, which from 4 on belongs to the step before.
type Step = (u8, [u8; 4]);

const UNDO: Step = (6, [0; 4]);
const REDO: Step = (10, [0; 4]);
const SETTLE: Step = (13, [0; 4]);

/// Runs the steps of a user after the edits of another one.
fn check(by_another: &[(u8, [u8; 3])], steps: &[(u8, [u8; 4])]) {
    let [mut notes, mut other] = [1, 2].map(|id| Replica::<Notes>::with_id(ReplicaId::from_u128(id)));
    other.edit_at(1, |notes| notes.entry(0).push("ABCDEF"));
    for &(what, [at, len, value]) in by_another {
        other.edit_at(1, |notes| write(notes, [what, at, len, value]));
    }
    notes.join_ref(other.state());
    let mut log = UndoLog::new();
    let (mut earlier, mut later, mut is_open) = (Vec::new(), Vec::new(), false);
    for &(act, choices) in steps {
        let before = read(&notes);

        match act {
            0..6 => {
                if act < 4 {
                    log.barrier();
                    is_open = false;
                }
                if !log.edit_at(&mut notes, 2, |notes| write(notes, choices)).delta.is_empty() {
                    earlier.extend((!is_open).then_some(before));
                    (later, is_open) = (Vec::new(), true);
                }
            }
            6..13 => {
                let (undone, from, to) = if act < 10 {
                    (log.undo(&mut notes), &mut earlier, &mut later)
                } else {
                    (log.redo(&mut notes), &mut later, &mut earlier)
                };
                if let Some(undone) = undone {
                    assert_eq!(Some(read(&notes)), from.pop());
                    to.extend((!undone.delta.is_empty()).then_some(before));
                    is_open = false;
                }
            }
            13 | 14 => _ = notes.settle(&notes.version().clone()),
            _ => (log, is_open) = (UndoLog::decode(&log.encode()).unwrap(), false),
        }
    }
}

proptest! {
    #![proptest_config(crate::random(300))]
    #[test]
    fn each_undo_and_redo_returns_to_the_reading_of_that_moment(
        by_another in prop::collection::vec((0..16_u8, any::<[u8; 3]>()), 0..6),
        steps in prop::collection::vec((0..16_u8, any::<[u8; 4]>()), 1..40),
    ) {
        // Marks that the other one has taken away have a limit: see `docs/limits.md`.
        let by_another: Vec<_> = by_another.into_iter().filter(|(what, _)| !matches!(what, 12 | 13)).collect();
        check(&by_another, &steps);
    }
}

/// Each of these was one among thousands of random histories.
#[test]
fn rare_histories_with_marks_of_another_user_are_undone_exactly() {
    check(
        &[(7, [115, 69, 250]), (14, [195, 53, 80])],
        &[
            (3, [6, 180, 6, 0]),
            (2, [19, 78, 5, 0]),
            UNDO,
            (5, [8, 136, 11, 1]),
            UNDO,
            (1, [5, 58, 2, 0]),
            SETTLE,
            UNDO,
            UNDO,
        ],
    );
    check(
        &[(14, [25, 38, 238]), (7, [67, 197, 185])],
        &[
            (0, [0, 151, 17, 1]),
            (5, [17, 49, 0, 1]),
            UNDO,
            REDO,
            (4, [11, 251, 11, 0]),
            (3, [16, 133, 4, 1]),
            (4, [10, 204, 2, 1]),
            (1, [13, 248, 16, 1]),
            UNDO,
            UNDO,
            UNDO,
        ],
    );
    check(
        &[(3, [25, 80, 213]), (14, [219, 203, 167])],
        &[
            (2, [7, 99, 18, 0]),
            (0, [13, 66, 1, 1]),
            (1, [13, 4, 9, 1]),
            (4, [11, 124, 7, 0]),
            UNDO,
            UNDO,
            (5, [12, 57, 5, 1]),
            UNDO,
            UNDO,
        ],
    );
    check(&[(14, [198, 179, 87]), (12, [199, 131, 91])], &[(4, [7, 225, 18, 0]), UNDO]);
    check(
        &[(14, [35, 192, 124])],
        &[(0, [8, 38, 3, 0]), (0, [4, 0, 3, 0]), UNDO, (0, [9, 1, 10, 0]), SETTLE, UNDO],
    );
}
