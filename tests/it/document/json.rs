//! Data without a schema.

use std::assert_matches;

use rejoin::document::JsonRef;
use rejoin::observe::Update;
use rejoin::{Causal, Document, Edit, EditError, Json};

use super::{convert, replica};

type Write = fn(&mut Edit<'_, Json>);

#[test]
fn concurrent_writes_merge_as_documented() {
    let rows: [(Write, Write, &str); 7] = [
        (|a| a.set(1), |b| b.set(true), "true"),
        (|a| a.set(1), |b| b.items().push().set(()), "[null]"),
        (|a| a.text().push("tea"), |b| b.set(-0.5), "-0.5"),
        (|a| a.set(u64::MAX), |b| b.members().entry("b".into()).set(2), "18446744073709551615"),
        (|a| a.members().entry("a".into()).set(1), |b| b.members().clear(), r#"{"a": 1}"#),
        (
            |a| a.members().entry("new".into()).members().entry("a".into()).set(1),
            |b| b.members().entry("new".into()).members().entry("b".into()).set("x"),
            r#"{"new": {"a": 1, "b": "x"}, "old": [0]}"#,
        ),
        (
            |a| a.members().entry("old".into()).items().push().set(1),
            |b| b.members().clear(),
            r#"{"old": [1]}"#,
        ),
    ];
    for (earlier, later, expected) in rows {
        let [mut a, mut b] = [1, 2].map(replica::<Json>);
        a.edit_at(0, |json| json.members().entry("old".into()).items().push().set(0));
        b.join_ref(a.state());
        let deltas = [a.edit_at(1, earlier).delta, b.edit_at(2, later).delta];
        deltas.into_iter().for_each(|delta| _ = (a.apply(delta.clone()), b.apply(delta)));
        assert_eq!((format!("{:?}", **a.state()), &**a.state()), (expected.into(), &**b.state()));
    }
}

#[test]
fn a_string_becomes_a_text_and_a_watcher_sees_that() {
    let [mut a, mut b] = [1, 2].map(replica::<Json>);
    b.apply(a.edit(|json| json.set("tea")).delta);
    let mut watcher = b.watch();
    b.apply(a.edit(|json| json.text().push("pot")).delta);
    assert_matches!(b.get(), JsonRef::MergedText(text) if *text == "teapot");
    assert_matches!(watcher.poll(&b), Some(Update::Change { diff: true, .. }));
}

#[test]
fn a_document_reads_the_deepest_value_that_can_be_written() {
    fn nest(json: &mut Edit<'_, Json>, objects: u32) {
        if objects == 0 { json.set(1) } else { nest(&mut json.members().entry("a".into()), objects - 1) }
    }
    let mut writer = replica::<Json>(1);
    writer.keep_log(rejoin::replica::LogBounds::default());
    let mut write = |objects| writer.try_edit(|json| Ok::<_, ()>(json).map(|json| nest(json, objects))).err();
    assert_eq!([write(63), write(62)], [Some(EditError::TooDeep), None]);
    convert::<Causal<Document>>(writer.state());
}

#[test]
#[cfg(feature = "json")]
fn any_value_can_be_assigned_over_any_other_and_only_differences_are_written() {
    use serde_json::{Value, json};

    let values = [
        json!(null),
        json!("té"),
        json!([1, 2.0, -3, u64::MAX, 1]),
        json!([1, 1]),
        json!([1, [], {}, null, 1, 1]),
        json!({ "a": null, "b": { "c": [true] } }),
        json!({ "b": { "c": [false, true], "d": "" } }),
    ];
    for (old, new) in values.iter().flat_map(|old| values.iter().map(move |new| (old, new))) {
        let mut writer = replica::<Json>(1);
        writer.edit(|json| json.assign(old));
        assert_eq!(writer.edit(|json| json.assign(new)).delta.is_empty(), old == new);
        assert_eq!(&Value::from(&**writer.state()), new);
    }

    let mut writer = replica::<Json>(1);
    writer.edit(|json| json.text().push("a pot of tea"));
    assert_eq!(writer.edit(|json| json.assign(&json!("a pot of té tea"))).events().dot_count(), 3);
    assert_eq!(Value::from(&**writer.state()), json!("a pot of té tea"));
}
