//! The description of a history in words.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::ops::Range;

use super::Event;

/// A step, kept for the report. It refers to events by number.
#[derive(Clone, Debug)]
pub(super) enum Line {
    Does(usize, Range<usize>),
    Welcomes(usize, Range<usize>),
    Receives(usize, Vec<usize>),
    Merges(usize, String),
    Keeps(usize),
    Loads(usize),
    ReceivesAgain(usize),
    ReceivesOutOf(usize, usize, usize),
    Groups(Vec<usize>, &'static str),
    MergesInAnyOrder,
    Everything,
    /// The events that a replica knows, and those that it settles.
    Settles(Vec<usize>, Vec<usize>),
    WritesSettled(String),
}

/// Returns A to Z, then A2 and so on.
pub(super) fn name(replica: usize) -> String {
    let letter = char::from(b'A' + u8::try_from(replica % 26).unwrap_or(0));
    // A row of newcomers can have more replicas than there are letters.
    let round = replica / 26 + 1;
    if round == 1 { letter.to_string() } else { format!("{letter}{round}") }
}

/// Returns the title of an event.
pub(super) fn title<M: Debug>(events: &[Event<M>], event: usize) -> String {
    format!("{}'s {:?}", name(events[event].by), events[event].mutation)
}

/// Describes mutations in a row: all of them if they are few.
fn row<M: Debug>(events: &[Event<M>]) -> String {
    let all: Vec<String> = events.iter().map(|event| format!("{:?}", event.mutation)).collect();
    // A row may have hundreds of mutations.
    match &all[..] {
        [one] => one.clone(),
        [first, rest @ ..] if rest.iter().all(|other| other == first) => {
            format!("{first}, {} times", all.len())
        }
        [_, _] | [_, _, _] => all.join(", then "),
        _ => format!("{}, and so on, {} mutations in all", all[..3].join(", then "), all.len()),
    }
}

impl Line {
    pub(super) fn describe<M: Debug>(&self, events: &[Event<M>]) -> String {
        let titles = |numbers: &[usize], and: &str| {
            numbers.iter().map(|event| title(events, *event)).collect::<Vec<_>>().join(and)
        };
        match self {
            Line::Does(who, done) => {
                let (all, now) = (row(&events[done.clone()]), events[done.start].now);
                // If all clocks stand at 0, they are left out.
                let time = if events.iter().any(|event| event.now > 0) {
                    format!(", when its clock says {now} ms")
                } else {
                    String::new()
                };
                format!("{} does {all}{time}", name(*who))
            }
            Line::Welcomes(who, done) => format!(
                "{} merges with {} newcomers, of which each has done one mutation: {}",
                name(*who),
                done.len(),
                row(&events[done.clone()])
            ),
            Line::Receives(who, received) => {
                format!("{} receives {}", name(*who), titles(received, " together with "))
            }
            Line::Merges(who, what) => format!("{} merges with {what}", name(*who)),
            Line::Keeps(who) => format!("a copy of {} is kept", name(*who)),
            Line::Loads(who) => format!("{} is saved and loaded", name(*who)),
            Line::ReceivesOutOf(who, event, other) => {
                let [title, other] = [*event, *other].map(|event| title(events, event));
                format!("{} receives {title}, taken out of a group with {other}", name(*who))
            }
            Line::ReceivesAgain(who) => format!("{} receives it again", name(*who)),
            Line::Groups(parts, how) => {
                let titles = titles(parts, ", ");
                format!(
                    "one replica receives the deltas of {titles} one by one, and another one as a group made of {how}"
                )
            }
            Line::Settles(knows, stable) => format!(
                "a replica that knows {} settles {}, and receives the rest",
                titles(knows, ", "),
                if stable == knows { "all of it".to_string() } else { titles(stable, ", ") }
            ),
            Line::WritesSettled(mutation) => {
                format!(
                    "a replica that has settled everything does {mutation}, and one that has not settled receives it"
                )
            }
            Line::MergesInAnyOrder => "states of this history are merged in any order".to_string(),
            Line::Everything => {
                "all replicas receive everything: as states, as deltas, in groups, and backwards".to_string()
            }
        }
    }
}
