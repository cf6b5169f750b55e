//! Old code against new code, and writers that disagree about a type.

use std::assert_matches;

use rejoin::codec::DecodeErrorKind;
use rejoin::kernel::Handle;
use rejoin::observe::{Entry, Update};
use rejoin::{Causal, Codec, Counter, Document, LwwRegister, Map, OrSet, Replica, UndoLog, laws, record};

use super::everything::{self, Everything};
use super::{convert, replica};

record! {
    /// An earlier version of `Everything`, in which `text` had another type.
    #[derive(Debug, PartialEq, Shared, Observe)]
    struct Old {
        counter: Counter,
        names: OrSet<String>,
        text: LwwRegister<String>,
        children: Map<u16, Old>,
    }
}

fn write(old: &mut Handle<'_, Old>, n: u8) {
    match n % 5 {
        0 => old.counter.add(1),
        1 => old.text.set(n.to_string()),
        2 => _ = old.children.remove(&u16::from(n % 2)),
        3 => old.children.clear(),
        _ => write(&mut old.children.entry((n % 2).into()), n / 5),
    }
}

/// Returns new code with one entry, to which the given mutations were applied.
fn with_entry(mutations: impl Iterator<Item = u8>) -> Replica<Everything> {
    let mut new = replica::<Everything>(1);
    mutations.for_each(|n| _ = new.edit(|all| everything::write(&mut all.children.entry(0), n)));
    new
}

#[test]
fn old_code_passes_on_what_new_code_writes() {
    laws::check_shared_with::<Everything, Old>(&everything::write, crate::cases(32), 2).unwrap();
}

#[test]
fn new_code_passes_on_what_old_code_writes() {
    laws::check_shared_with::<Old, Everything>(&write, 30, 1).unwrap();
}

#[test]
fn the_law_fails_for_code_that_is_not_shared() {
    record! {
        #[derive(Codec)]
        struct Plain {
            counter: Counter,
        }
    }
    let failure = laws::check_shared_with::<Old, Plain>(&write, 30, 1).unwrap_err();
    assert_eq!((failure.law, failure.story.len()), (laws::Law::Shared, 1));
}

#[test]
fn old_code_removes_unknown_fields_with_their_entry_and_undoes_that() {
    let mut new = with_entry((0..=255).filter(|n| !matches!(n % 32, 14 | 15 | 26..)));
    let (before, mut old, mut log) = (new.state().clone(), replica::<Old>(2), UndoLog::new());
    old.join(convert(new.state()));

    let unchanged = old.state().encode();
    let failed = old.try_edit(|old| if old.children.remove(&0) { Err(()) } else { Ok(()) });
    assert!(failed.is_err() && old.state().encode() == unchanged);

    new.apply(convert(&log.edit(&mut old, |old| old.children.remove(&0)).delta));
    assert!(new.children.is_empty() && old.children.is_empty());

    // The log is restarted with its application.
    let mut log = convert::<UndoLog<Old>>(&log);
    new.apply(convert(&log.undo(&mut old).unwrap().delta));
    assert_eq!(**new.state(), *before);
    assert_eq!(new.state().encode(), old.state().encode());

    new.apply(convert(&log.redo(&mut old).unwrap().delta));
    assert!(new.children.is_empty());
}

#[test]
fn old_and_new_writers_converge_with_undo_and_late_deltas() {
    for seed in 1..=crate::cases(6_u64) {
        let mut state = seed;
        let mut random = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_be_bytes()[0]
        };
        let (mut new, mut old, mut log) = (replica::<Everything>(1), replica::<Old>(2), UndoLog::new());
        let (mut deltas, mut watcher) = (Vec::new(), old.watch());
        for _ in 0..150 {
            let n = random();
            match random() % 8 {
                0..=2 => {
                    let write =
                        |all: &mut Handle<'_, Everything>| everything::write(&mut all.children.entry(0), n);
                    deltas.push(new.edit(write).delta.encode());
                }
                3 => deltas.push(log.edit(&mut old, |old| [n, n / 3].map(|n| write(old, n))).delta.encode()),
                4 if n < 180 => deltas.extend(log.undo(&mut old).map(|undone| undone.delta.encode())),
                4 => deltas.extend(log.redo(&mut old).map(|undone| undone.delta.encode())),
                5 => _ = old.join(convert(new.state())),
                _ => {
                    for bytes in deltas.iter().rev().skip(usize::from(n % 3)).take(4) {
                        new.apply(Codec::decode(bytes).unwrap());
                        old.apply(Codec::decode(bytes).unwrap());
                    }
                }
            }
            while watcher.poll(&old).is_some() {}
        }
        let mut server = replica::<Document>(3);
        for bytes in deltas.iter().rev() {
            new.apply(Codec::decode(bytes).unwrap());
            old.apply(Codec::decode(bytes).unwrap());
            server.apply(Codec::decode(bytes).unwrap());
        }
        assert_eq!([old.state().digest(), server.state().digest()], [new.state().digest(); 2], "seed {seed}");
    }
}

#[test]
fn a_watcher_sees_an_entry_of_unknown_fields_come_and_go() {
    let (mut new, mut old) = (replica::<Everything>(1), replica::<Old>(2));
    let mut watcher = old.watch();
    let mut changes = Vec::new();
    for step in 0..3 {
        let commit = new.edit(|all| match step {
            0 | 1 => all.children.entry(0).text.push("tea"),
            _ => all.children.clear(),
        });
        old.apply(convert(&commit.delta));
        while let Some(Update::Change { diff, .. }) = watcher.poll(&old) {
            changes.extend(diff.children);
        }
    }
    assert_matches!(changes[..], [(0, Entry::Added(_)), (0, Entry::Removed)]);
}

#[test]
fn a_name_with_two_types_is_two_fields() {
    let (mut new, mut old) = (replica::<Everything>(1), replica::<Old>(2));
    new.edit(|all| all.text.push("new"));
    old.edit(|old| old.text.set("old".into()));
    old.join(convert(new.state()));
    new.join(convert(old.state()));
    assert_eq!((new.text.to_string(), old.text.get().cloned()), ("new".into(), Some("old".into())));

    #[cfg(feature = "serde")]
    assert_eq!(
        serde_json::to_string(&*convert::<Causal<Document>>(new.state())).unwrap(),
        r#"{"text#3014022210":"old","text#34":"new"}"#
    );
}

/// Declares a record with an enum whose only variant has the given parts.
macro_rules! variant_of {
    ($module:ident $($parts:tt)?) => {
        mod $module {
            rejoin::element! {
                #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
                pub(super) enum Status { Open $($parts)? = 1 }
            }
            rejoin::record! {
                #[derive(Debug, Shared)]
                pub(super) struct Task {
                    pub(super) keys: rejoin::OrSet<Status>,
                    pub(super) values: rejoin::MvRegister<Status>,
                }
            }
        }
    };
}

#[test]
fn a_document_keeps_the_values_of_writers_that_disagree_about_a_variant() {
    variant_of!(number(u8));
    variant_of!(word(String));
    variant_of!(bare);
    macro_rules! delta {
        ($id:literal, $module:ident, $($parts:tt)?) => {
            convert(&replica::<$module::Task>($id).edit(|task| {
                task.keys.insert($module::Status::Open $($parts)?);
                task.values.set($module::Status::Open $($parts)?);
            }).delta)
        };
    }
    let mut all: rejoin::Delta<Document> = delta!(1, number, (7));
    for delta in [delta!(2, word, ("tea".into())), delta!(3, bare,), delta!(4, number, (8))] {
        rejoin::Lattice::join(&mut all, delta);
    }
    let mut server = replica::<Document>(5);
    server.apply(convert(&all));
    assert_eq!(&convert::<Causal<Document>>(server.state()), server.state());
    let printed = format!("{:?}", **server.state());
    for value in ["Byte(7)", "Byte(8)", "\"tea\"", "Variant(1, None)"] {
        assert_eq!(printed.matches(value).count(), 2, "{printed}");
    }
    let refused = Causal::<number::Task>::decode(&server.state().encode()).unwrap_err();
    assert_eq!(refused.kind, DecodeErrorKind::Type);
}
