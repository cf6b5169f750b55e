//! Structured forgeries of texts, lists and trees, between honest edits.
//!
//! Random bytes do not find these: a forgery is well-formed, and names events of the future, has
//! extreme lengths and depths, or repeats its victims. Two replicas receive the same, and must keep
//! [`laws::accept`].

use std::sync::atomic::{AtomicU64, Ordering};

use rejoin::kernel::Handle;
use rejoin::{
    Causal, Codec, Delta, Dot, ListOf, LwwRegister, MovableTree, Replica, ReplicaId, RichText, Text, UndoLog,
    laws, record,
};
use serde_json::{Value as Json, json};

use crate::source::Source;

record! {
    #[derive(Debug, Codec, Serialize, Deserialize)]
    struct Document {
        text: Text,
        page: RichText<u8, u8>,
        rows: ListOf<LwwRegister<u8>>,
        tree: MovableTree<LwwRegister<u8>>,
        cursor: LwwRegister<u8>,
    }
}

fn read(document: &Causal<Document>) -> String {
    let spans: Vec<_> = document.spans(|document| Some(&document.page)).collect();
    format!("{:?} {spans:?} {:?} {:?}", document.text, document.rows, document.tree)
}

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

/// Returns a replica that takes further ids if a forger has used its own.
fn replica(first: u128, state: &Causal<Document>) -> Replica<Document> {
    let renewals = AtomicU64::new(0);
    Replica::with_ids(state.clone(), move || {
        id(first + (u128::from(renewals.fetch_add(1, Ordering::Relaxed)) << 32))
    })
}

fn write(document: &mut Handle<'_, Document>, source: &mut Source<'_>) {
    let (what, value) = (source.below(13), source.byte());
    let mut range = |len: usize| {
        let start = source.below(len + 1);
        start..len.min(start + source.below(3))
    };
    let word = &"abc"[..usize::from(value % 4)];
    let nodes: Vec<_> = document.tree.walk().map(|(_, node, _)| *node).collect();
    match what {
        0..=2 => document.text.replace(range(document.text.len()), word),
        3 => word.split_inclusive(|_| true).for_each(|letter| {
            document.text.push(letter);
            document.cursor.set(value);
        }),
        4 => document.text.clear(),
        5 => document.page.replace(range(document.page.text().len()), word),
        6 => document.page.mark(range(document.page.text().len()), value % 2, value),
        7 => document.rows.insert(range(document.rows.len()).start).set(value),
        8 | 9 if !document.rows.is_empty() => {
            let [from, to] = [(); 2].map(|()| source.below(document.rows.len()));
            if what == 8 { document.rows.move_to(from, to) } else { document.rows.remove(from) }
        }
        10 | 11 if !nodes.is_empty() => {
            let (node, parent) =
                (&nodes[source.below(nodes.len())], nodes.get(source.below(nodes.len() + 1)));
            _ = if what == 10 { document.tree.move_to(node, parent, 0) } else { document.tree.remove(node) };
        }
        _ => {
            let node = document.tree.push(nodes.get(source.below(nodes.len() + 1)));
            document.tree.get_mut(&node).into_iter().for_each(|mut node| node.set(value));
        }
    }
}

/// Returns a dot near the last event of an honest replica or of a forger, before or after it.
fn near(state: &Causal<Document>, forger: u128, source: &mut Source<'_>) -> Dot {
    let replica = id(source.one_of(&[1, 1, 2, forger, forger - 1, forger + 1]));
    let last = state.version().last(replica);
    let counter = if source.flip() {
        last + source.below(4) as u64
    } else {
        last.saturating_sub(source.below(24) as u64)
    };
    Dot::new(replica, counter.clamp(1, Dot::MAX_COUNTER)).expect("it is in bounds")
}

/// Replaces some of the dots that events refer to.
fn redirect(json: &mut Json, other: &mut impl FnMut() -> Option<Dot>) {
    if serde_json::from_value::<Dot>(json.clone()).is_ok() {
        other().into_iter().for_each(|dot| *json = json!(dot));
    } else if let Json::Array(items) = json {
        items.iter_mut().for_each(|item| redirect(item, other));
    } else if let Json::Object(fields) = json {
        let references = fields.iter_mut().filter(|(name, _)| !["dot", "first"].contains(&name.as_str()));
        references.for_each(|(_, field)| redirect(field, other));
    }
}

/// Returns the events and the change of a text that only a forger writes. A state may also have
/// tombstones, and many deletions as one.
fn text(state: &Causal<Document>, forger: u128, is_state: bool, source: &mut Source<'_>) -> (Json, Json) {
    let (mut runs, mut deletions, mut next) = (Vec::new(), Vec::new(), 1);
    for _ in 0..=source.below(5) {
        let first = Dot::new(id(forger), next).expect("it is in bounds");
        let long = source.one_of(&[2, 33, 1_025, u64::from(u32::MAX) - 1, u32::MAX.into()]);
        let target = match source.below(4) {
            0 => Dot::new(id(forger), next - 1),
            1 => Dot::new(id(forger), 1 + source.below(8) as u64),
            _ => Some(near(state, forger, source)),
        };
        let (is_left, is_dead) = (target.is_some() && source.flip(), is_state && source.flip());
        if let Some(victim) = target.filter(|_| source.below(3) == 0) {
            let direction = if is_dead { source.one_of(&["Forwards", "Backwards"]) } else { "Together" };
            let len = if is_dead { long } else { source.one_of(&[1, 2, long]) };
            let holds = [
                Json::Null,
                Json::Null,
                json!("End"),
                json!({ "Begin": { "day": source.one_of(&[0, u32::MAX]) } }),
            ];
            let hold = &holds[if is_dead { 0 } else { source.below(4) }];
            deletions.push(
                json!({ "dot": first, "victims": [[victim, len]], "direction": direction, "hold": hold }),
            );
            next += if is_dead { len } else { 1 };
        } else {
            let len = if is_dead { long } else { 1 + source.below(3) as u64 };
            let values = (!is_dead).then(|| &"XYZ"[..len as usize]);
            let mut run = json!({ "first": first, "len": len, "parent": target, "values": values });
            (run["is_left"], run["is_adjacent"]) =
                (is_left.into(), (target.is_some() && source.flip()).into());
            runs.push(run);
            next += len;
        }
        next += source.below(2) as u64;
    }
    (json!([[id(forger), [[1, next - 1]]]]), json!({ "text": { "runs": runs, "deletions": deletions } }))
}

/// Returns the bytes of a forged delta or state, if it is well-formed.
fn forge(state: &Causal<Document>, forger: u128, source: &mut Source<'_>) -> Option<Vec<u8>> {
    let delta = match source.below(4) {
        0 => {
            let (events, change) = text(state, forger, false, source);
            json!({ "events": events, "change": change })
        }
        1 => {
            let (version, facts) = text(state, forger, true, source);
            // The state must list the victims that it has not seen.
            let victims =
                facts["text"]["deletions"].as_array()?.iter().map(|deletion| &deletion["victims"][0]);
            let mut ahead = rejoin::Version::new();
            for victim in victims {
                let (first, len): (Dot, u64) = serde_json::from_value(victim.clone()).ok()?;
                let run = json!([[first.replica(), [[first.counter(), first.counter() + len - 1]]]]);
                ahead.union(&serde_json::from_value(run).ok()?);
            }
            ahead.subtract(&serde_json::from_value(version.clone()).ok()?);
            let state = json!({ "version": version, "ahead": ahead, "facts": facts });
            return Some(serde_json::from_value::<Causal<Document>>(state).ok()?.encode());
        }
        _ => {
            // The forger builds on events that an honest replica may write later.
            let mut future = replica(forger + 1, state);
            future.edit_at(0, |document| (0..source.below(3)).for_each(|_| write(document, source)));
            let mut writer = replica(forger, future.state());
            let delta = writer
                .edit_at(0, |document| (0..=source.below(3)).for_each(|_| write(document, source)))
                .delta;
            let mut delta = serde_json::to_value(delta).ok()?;
            redirect(&mut delta["change"], &mut || {
                (source.below(3) == 0).then(|| near(state, forger, source))
            });
            delta
        }
    };
    Some(serde_json::from_value::<Delta<Document>>(delta).ok()?.encode())
}

/// Runs the target.
///
/// # Panics
///
/// If the law is broken.
pub fn run(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let mut twins = [1, 2].map(|n| replica(n, &Causal::default()));
    let mut undo = [UndoLog::new(), UndoLog::new()];
    for step in 10_u16..70 {
        if source.is_empty() {
            return;
        }
        let (side, now) = (source.below(2), u64::from(step) * 1_000);
        let input = match source.below(8) {
            0..=2 => forge(twins[0].state(), step.into(), &mut source),
            3 => undo[side].undo(&mut twins[side]).map(|undone| undone.delta.encode()),
            _ => Some(
                undo[side]
                    .edit_at(&mut twins[side], now, |document| write(document, &mut source))
                    .delta
                    .encode(),
            ),
        };
        if let Some(Err(failure)) = input.map(|input| laws::accept(&mut twins, &input, read)) {
            panic!("{failure}");
        }
    }
}
