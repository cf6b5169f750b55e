use super::*;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::{NEVER, Number, StringValue};

fn shards() -> Keyspace {
    Keyspace::new(Sharding::SIXTEEN)
}

#[test]
fn keys_do_not_count_while_a_flush_removes_them() {
    let (mut shards, mut other) = (shards(), shards());
    let put = |shards: &mut Keyspace, n: usize, expires_at| {
        shards.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], expires_at));
    };
    let later = shards.now + 100_000;
    (0..2 * lazy_free::MAX_REMOVED_MEMBERS).for_each(|n| put(&mut shards, n, later));
    assert!(shards.hide_all(Database::default(), shards.sharding.all()));
    assert_eq!((shards.len(), shards.expiring(Database::default())), (0, 0));
    put(&mut shards, 1, later);
    put(&mut other, 2, NEVER);
    let shard = shards.of(&2_usize.to_be_bytes());
    let before = shards.watch(shard);
    shards.all[shard].join_ref(other.all[shard].state());
    shards.touched(shard, &before);
    // `DBSIZE` waits until the old value of the key is gone.
    assert!(shards.must_await_removal(None, false));
    shards.remove_any(usize::MAX, u64::MAX);
    while !shards.flush_some() {
        assert_eq!(shards.len(), 2);
    }
    assert_eq!((shards.len(), shards.expiring(Database::default())), (2, 1));
}

#[test]
fn pages_have_every_key_once() {
    let mut shards = shards();
    for n in 0..500_u32 {
        shards.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], NEVER));
    }
    let (mut found, mut next) = (Vec::new(), Some((0, None)));
    while let Some(position) = next {
        let (keys, more) = shards.page(Database::default(), position, 7);
        found.extend(keys.into_iter().cloned());
        next = more;
    }
    found.sort();
    assert!(found.iter().map(|key| &**key).eq((0..500_u32).map(u32::to_be_bytes).collect::<Vec<_>>().iter()));
    assert!(
        (0..100)
            .all(|_| shards.random(Database::default()).is_some_and(|key| found.binary_search(key).is_ok()))
    );
}

#[test]
#[cfg(debug_assertions)]
fn lists_of_keys_skip_runs_of_tombstones() {
    let mut keys = Keyspace::new(Sharding::default());
    let (databases, later) = ([0, 3].map(|number| Database::new(number).unwrap()), keys.now + 60_000);
    let kept = [0, 1, 5, 10, 16, 23, 9_000, 9_001, 15_000_u32].map(u32::to_be_bytes);
    for (database, n) in databases.into_iter().flat_map(|it| (0..20_000_u32).map(move |n| (it, n))) {
        let key = database.key(&n.to_be_bytes()).into_owned();
        keys.increment(&key, 1).unwrap();
        if n != 9_000 {
            keys.write(&key, |entry| entry::expire(entry, later));
        }
        if !kept.contains(&n.to_be_bytes()) {
            keys.delete(&key);
        }
    }
    assert_eq!(keys.stored(), 40_000);
    for database in databases {
        let visits = rejoin::sim::visits();
        assert!(keys.iter(database, 0..1).map(|(key, _)| database::name_of(key)).eq(&kept));
        let (page, next) = keys.page(database, (0, None), kept.len());
        assert_eq!((page.len(), next), (kept.len(), None));
        assert!(rejoin::sim::visits() - visits < 5_000, "{}", rejoin::sim::visits() - visits);
    }
}

#[test]
#[cfg(debug_assertions)]
fn a_random_key_is_uniform_among_many_that_have_expired() {
    let (mut shards, database) = (shards(), Database::new(3).unwrap());
    let now = shards.now;
    for n in 0..4_000_u32 {
        let deadline = [NEVER, now + 60_000].get(n as usize % 400).map_or(now + 1, |deadline| *deadline);
        shards.set_string(&database.key(&n.to_be_bytes()), StringValue::new(&b"x"[..], deadline));
        shards.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], now + 60_000));
    }
    shards.now += 1;
    let (mut draws, visits) = (BTreeMap::<_, u32>::new(), rejoin::sim::visits());
    (0..2_000).for_each(|_| *draws.entry(shards.random(database).unwrap()).or_default() += 1);
    assert!(rejoin::sim::visits() - visits < 2_000 * 400);
    assert_eq!(draws.len(), 20);
    let is_fair = |(key, count): (&&Blob, &u32)| shards.has(key) && (45..170).contains(count);
    assert!(draws.iter().all(is_fair), "{draws:?}");
}

#[test]
fn a_dry_run_of_increments_has_their_results_and_their_errors() {
    let long = format!("0.{}{}", "9".repeat(17), "0".repeat(100));
    let short = "0 1 -1 0.5 1.0 -0 +5 007 1e308 -1e308 1e-20 9223372036854775807 1e19 1e21 -1e21 x";
    let numbers: Vec<_> = short.split(' ').chain([&*long]).map(str::as_bytes).collect();
    let (mut keys, mut random) = (shards(), fastrand::Rng::with_seed(1));
    for round in 0..2_000 {
        if round % 2 == 0 {
            keys.set_string(b"n", StringValue::new(*random.choice(&numbers).unwrap(), NEVER));
        }
        let mut copy = Number::of(keys.view(b"n").unwrap());
        for by in random.choose_multiple(&numbers, 3) {
            let result = match integer(by) {
                Some(by) => keys.increment(b"n", by).map(drop),
                None => keys.increment_float(b"n", by).map(drop),
            };
            assert_eq!(format!("{:?}", copy.add(by)), format!("{result:?}"), "round {round}");
            assert_eq!(Some(copy.read()), keys.text(b"n").unwrap(), "round {round}");
        }
    }
}
