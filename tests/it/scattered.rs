//! Texts with many tombstones or waiting elements: the order after an undo, and the memory they take.

use allocation_counter::measure;
use rejoin::*;

fn new(id: u128) -> Replica<Text> {
    Replica::with_id(ReplicaId::from_u128(id))
}

/// Returns a text in which no two neighbours were typed in a row.
fn scattered(len: usize) -> Replica<Text> {
    let mut text = new(1);
    text.edit_at(0, |text| (0..len).for_each(|_| text.insert(0, "x")));
    text
}

#[test]
fn a_backspace_costs_the_same_however_many_its_step_has() {
    let allocations = |len| {
        let (mut text, mut log) = (scattered(len), UndoLog::new());
        let memory = measure(|| {
            (0..len).rev().for_each(|at| _ = log.edit_at(&mut text, 1, |text| text.remove(at..at + 1)));
            log.undo(&mut text);
        });
        assert_eq!(text.len(), len);
        memory.count_total
    };
    assert!(allocations(1_000) < 12 * allocations(100));
}

#[test]
fn characters_return_in_order_although_their_step_was_settled_in_between() {
    for first in 0..3 {
        let (mut text, mut log) = (new(1), UndoLog::new());
        text.edit_at(0, |text| ["e", "d", "c", "b", "a"].into_iter().for_each(|char| text.insert(0, char)));
        for _ in 0..3 {
            log.edit_at(&mut text, 1, |text| text.remove(first..first + 1));
            text.settle(&text.version().clone());
        }
        log.undo(&mut text);
        assert_eq!(text, "abcde");
    }
}

#[test]
fn characters_return_in_order_beside_many_tombstones() {
    let (mut text, mut log) = (scattered(300), UndoLog::new());
    text.edit_at(0, |text| {
        [(200, "c"), (100, "b"), (0, "a")].into_iter().for_each(|(at, char)| text.insert(at, char))
    });
    text.edit_at(0, |text| (1..4).for_each(|at| text.remove(at..at + 100)));
    (0..2).for_each(|_| _ = log.edit_at(&mut text, 1, |text| text.remove(1..2)));
    text.settle(&text.version().clone());
    log.undo(&mut text);
    assert_eq!(text, "abc");
}

#[test]
fn a_settled_character_returns_between_two_that_were_typed_in_a_row() {
    let (mut text, mut log) = (new(1), UndoLog::new().with_window(0));
    text.edit_at(0, |text| text.push("abde"));
    text.edit_at(0, |text| text.insert(2, "c"));
    log.edit_at(&mut text, 1, |text| text.remove(2..4));
    log.edit_at(&mut text, 2, |text| text.remove(0..2));
    text.settle(&text.version().clone());
    (0..2).for_each(|_| _ = log.undo(&mut text));
    assert_eq!(text, "abcde");
}

#[test]
fn an_anchor_in_an_emptied_text_is_found_without_a_copy() {
    let mut text = scattered(1_000);
    let anchor = text.anchor(|text| Some(text), 500).unwrap();
    text.edit_at(0, |text| text.clear());
    let memory = measure(|| assert_eq!(text.position(|text| Some(text), &anchor), Some(0)));
    assert!(memory.bytes_total < 100, "{memory:?}");
    // Later trees come first.
    text.edit_at(0, |text| text.push("new"));
    assert_eq!(text.position(|text| Some(text), &anchor), Some(3));
}

#[test]
fn waiting_elements_take_at_most_256_bytes_for_each_byte_that_is_read() {
    let (mut text, mut late) = (scattered(1), new(2));
    late.apply(text.edit_at(0, |text| (0..20_000).for_each(|_| text.insert(0, "x"))).delta);
    let bytes = late.state().encode();
    assert!(Causal::<Text>::decode(&bytes).unwrap() == *late.state());
    let read = measure(|| _ = Causal::<Text>::decode(&bytes));
    assert!(read.bytes_max < 256 * bytes.len() as u64, "{read:?} for {} bytes", bytes.len());
}
