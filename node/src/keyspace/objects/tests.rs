use std::collections::BTreeMap;

use super::listing::{Listed, Query};
use super::*;
use crate::config::Policy;
use crate::keyspace::entry::{NEVER, StringValue};

impl Listed {
    fn name(&self) -> &str {
        let (Listed::Entry(name, _) | Listed::CommonPrefix(name)) = self;
        name
    }
}

fn node(sharding: Sharding) -> Keyspace {
    let mut keys = Keyspace::new(sharding);
    keys.keep_logs();
    keys
}

fn exchange(nodes: &mut [Keyspace; 2]) {
    let shard = nodes[0].sharding.of_objects();
    for _ in 0..2 {
        let (state, before) = (nodes[0].replica(shard).state().clone(), nodes[1].watch(shard));
        nodes[1].replica_mut(shard).join(state);
        nodes[1].merged(shard, &before);
        nodes.swap(0, 1);
    }
}

fn put(keys: &mut Keyspace, path: &Path, text: &str) {
    keys.now += 10;
    keys.put_manifest(path, &text.as_bytes().into());
}

fn read(keys: &Keyspace, path: &Path) -> Vec<String> {
    keys.versions(path).iter().map(|version| String::from_utf8_lossy(&version.bytes).into()).collect()
}

#[test]
fn concurrent_puts_stay_as_versions_and_one_can_be_removed() {
    let (mut nodes, path) = ([(); 2].map(|()| node(Sharding::SIXTEEN)), Path::object("shop", "a"));
    put(&mut nodes[0], &path, "earlier");
    nodes[1].now += 1_000;
    put(&mut nodes[1], &path, "later");
    exchange(&mut nodes);
    let (id, shard) = (nodes[0].versions(&path)[0].id(), Sharding::SIXTEEN.of_objects());
    for keys in &mut nodes {
        let version = keys.replica(shard).version().clone();
        keys.replica_mut(shard).settle(&version);
        assert_eq!(read(keys, &path), ["later", "earlier"]);
        assert_eq!(keys.versions(&path)[0].id(), id);
    }
    nodes[0].remove_version(&path, &id);
    exchange(&mut nodes);
    assert_eq!(nodes.each_ref().map(|keys| read(keys, &path)), [["earlier"]; 2]);
}

#[test]
fn a_put_survives_the_concurrent_deletion_of_its_object_and_its_bucket() {
    let (mut nodes, path) = ([(); 2].map(|()| node(Sharding::default())), Path::object("shop", "a"));
    put(&mut nodes[0], &Path::bucket("shop"), "");
    put(&mut nodes[0], &path, "old");
    exchange(&mut nodes);
    nodes[0].remove_manifests(&path);
    nodes[0].remove_bucket("shop");
    assert!(!nodes[0].has_bucket("shop") && nodes[0].replica(0).is_empty());
    put(&mut nodes[1], &path, "new");
    exchange(&mut nodes);
    assert_eq!(read(&nodes[0], &path), ["new"]);
    assert!(nodes[0].has_bucket("shop") && nodes[0].buckets(None).0.iter().map(|it| &it.0).eq(["shop"]));
}

#[test]
fn many_buckets_are_listed_and_many_uploads_are_removed_in_steps() {
    let keys = &mut node(Sharding::default());
    for name in (0..700).map(|n| n.to_string()) {
        let upload = Path::upload("1", "a", &name);
        let paths = [Path::bucket(&name), Path::object(&name, "a"), Path::object(&name, "b/c"), upload];
        paths.iter().chain([&Path::upload("1", "b", &name)]).for_each(|path| put(keys, path, ""));
    }
    let (first, position) = keys.buckets(None);
    let (second, end) = keys.buckets(position);
    assert_eq!((first.len(), second.len(), end), (MAX_SWEPT, 2 * 700 - MAX_SWEPT, None));
    assert!(!keys.remove_bucket("1") && keys.bucket_count() == 700);
    assert!(keys.remove_bucket("1") && keys.bucket_count() == 699);
}

#[test]
fn uploads_expire_and_parts_without_an_upload_are_removed() {
    let mut nodes = [(); 2].map(|()| node(Sharding::default()));
    let [aborted, open] = ["1", "2"].map(|id| Path::upload("shop", "a", id));
    let without_bucket = Path::upload("deleted", "a", "3");
    for path in
        [&Path::bucket("shop"), &aborted, &open, &open.part(1), &without_bucket, &without_bucket.part(1)]
    {
        put(&mut nodes[0], path, "");
    }
    exchange(&mut nodes);
    nodes[0].remove_upload(&aborted);
    (1..=1_500).for_each(|number| put(&mut nodes[1], &aborted.part(number), ""));
    exchange(&mut nodes);
    let sweep = |keys: &mut Keyspace| {
        std::iter::successors(keys.sweep_uploads(None, true), |at| keys.sweep_uploads(Some(at.clone()), true))
            .count()
    };
    let keys = &mut nodes[0];
    assert_eq!((sweep(keys), keys.replica(0).len()), (1, 3));
    assert!(keys.part_numbers(&open).eq([1]));
    keys.now += UPLOAD_LIFETIME;
    keys.sweep_uploads(None, false);
    assert!(keys.part_numbers(&open).eq([1]), "the clock may be wrong");
    sweep(keys);
    assert_eq!(keys.replica(0).len(), 1);
}

#[test]
fn the_pages_of_a_list_add_up_to_the_model() {
    let (mut keys, mut random) = (node(Sharding::default()), fastrand::Rng::with_seed(1));
    let mut text =
        |max| -> String { (0..random.usize(..=max)).map(|_| ['a', 'é', '/'][random.usize(..3)]).collect() };
    let names: BTreeSet<String> = (0..80).map(|_| text(5)).filter(|name| !name.is_empty()).collect();
    for bucket in ["sho", "shop", "shop-2"] {
        names.iter().for_each(|name| put(&mut keys, &Path::object(bucket, name), ""));
    }
    for _ in 0..300 {
        let mut query = Query { prefix: text(2), delimiter: text(2), after: text(2), max: 3 };
        let shown = names.iter().filter_map(|name| {
            let at = name
                .strip_prefix(&query.prefix)?
                .find(&query.delimiter)
                .filter(|_| !query.delimiter.is_empty());
            Some(at.map_or(&**name, |at| &name[..query.prefix.len() + at + query.delimiter.len()]))
        });
        let expected: BTreeSet<&str> = shown.filter(|name| **name > *query.after).collect();
        let mut listed = Vec::<String>::new();
        while let page @ [.., last] = &keys.list_objects("shop", &query)[..] {
            listed.extend(page.iter().map(Listed::name).map(Into::into));
            query.after = last.name().into();
        }
        assert!(listed.iter().eq(expected), "{} {}: {listed:?}", query.prefix, query.delimiter);
    }
}

#[test]
fn the_reports_of_changes_add_up_to_the_state() {
    let (mut nodes, mut random) = ([(); 2].map(|()| node(Sharding::SIXTEEN)), fastrand::Rng::with_seed(2));
    let (mut copy, mut compared) = (BTreeMap::new(), 0);
    for step in 0..2_000 {
        let path = Path::object("shop", &random.u8(..20).to_string());
        match random.u8(..20) {
            0 => exchange(&mut nodes),
            1 => nodes[0].reindex(Sharding::SIXTEEN.of_objects()),
            2..8 => put(&mut nodes[random.usize(..2)], &path, &step.to_string()),
            8..10 => nodes[random.usize(..2)].remove_manifests(&path),
            _ => {
                let report = nodes[0].take_changed_objects().unwrap();
                copy.retain(|_, _| !report.is_restart);
                copy.extend(report.registers);
                copy.retain(|_, manifests| !manifests.is_empty());
                let state = nodes[0].under(&Path::object("shop", ""));
                let state = state.map(|(key, entry)| (key.clone(), manifests(entry).cloned().collect()));
                assert!(!report.is_complete || copy == state.collect());
                compared += usize::from(report.is_complete);
            }
        }
    }
    assert!(compared > 200);
}

#[test]
fn redis_clients_neither_see_nor_remove_objects() {
    assert_eq!(Database::of(PREFIX), Database::OBJECTS);
    let (mut nodes, path) = ([(); 2].map(|()| node(Sharding::default())), Path::object("shop", "a"));
    nodes[0].set_notified_classes(b"g$".into());
    put(&mut nodes[1], &path, "kept");
    exchange(&mut nodes);
    let keys = &mut nodes[0];
    assert_eq!((keys.len(), keys.take_notifications().len()), (0, 0));
    Database::all().for_each(|database| keys.clear(database, 0..1));
    (0..500).for_each(|n| put(keys, &Path::object("shop", &n.to_string()), ""));
    keys.set_string(b"cached", StringValue::new(&b"x"[..], NEVER));
    keys.set_policy(Policy::AllkeysLru);
    assert!(keys.victims(10, |_| true).iter().map(|(key, _)| &key[..]).eq([b"cached"]));
    assert_eq!(read(keys, &path), ["kept"]);
}
