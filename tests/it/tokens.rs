//! Writes with tokens: they replace only what the client has read.

use proptest::prelude::*;
use rejoin::kernel::Newtype;
use rejoin::kernel::{DotStore, Handle};
use rejoin::*;

record! {
    #[derive(Debug, PartialEq)]
    struct Shop {
        tags: OrSet<u8>,
        prices: LwwMap<u8, u8>,
        rooms: Map<u8, Map<u8, MvRegister<u8>>>,
        open: EwFlag,
        visits: Counter,
        banned: RwSet<u8>,
        shared: DwFlag,
        notes: Text,
        pages: Map<u8, Text>,
    }
}

fn over<S: DotStore>(edit: &mut Edit<'_, S>, token: Option<&Version>, write: impl FnOnce(&mut Edit<'_, S>)) {
    match token {
        Some(token) => edit.replacing(token, write),
        None => write(edit),
    }
}

/// Carries out one act on one field, with a token if there is one.
fn write(shop: &mut Handle<'_, Shop>, token: Option<&Version>, [what, key, n]: [u8; 3]) {
    let key = key % 3;
    match what % 26 {
        0 | 1 => over(&mut shop.tags, token, |tags| _ = tags.insert(key)),
        2 => over(&mut shop.tags, token, |tags| _ = tags.remove(&key)),
        3 => over(&mut shop.tags, token, |tags| tags.clear()),
        4 => over(&mut shop.tags, token, |tags| tags.retain(|tag| *tag != key)),
        5 | 6 => over(&mut shop.prices, token, |prices| _ = prices.insert(key, n)),
        7 => over(&mut shop.prices, token, |prices| _ = prices.remove(&key)),
        8 => over(&mut shop.prices, token, |prices| prices.clear()),
        9..=11 => over(&mut shop.rooms, token, |rooms| rooms.entry(key).entry(n % 2).set(n)),
        12 => over(&mut shop.rooms, token, |rooms| _ = rooms.entry(key).remove(&(n % 2))),
        13 => over(&mut shop.rooms, token, |rooms| _ = rooms.remove(&key)),
        14 => over(&mut shop.rooms, token, |rooms| rooms.clear()),
        15 => over(&mut shop.open, token, |open| open.enable()),
        16 => over(&mut shop.open, token, |open| open.disable()),
        17 => over(&mut shop.visits, token, |visits| visits.add(n.into())),
        18 => over(&mut shop.visits, token, |visits| visits.reset()),
        19 => over(&mut shop.banned, token, |banned| _ = banned.insert(key)),
        20 => over(&mut shop.banned, token, |banned| _ = banned.remove(key)),
        21 => over(&mut shop.banned, token, |banned| banned.reset()),
        22 => over(&mut shop.shared, token, |shared| shared.enable()),
        23 => over(&mut shop.shared, token, |shared| shared.disable()),
        24 => over(&mut shop.notes, token, |notes| notes.clear()),
        _ => over(&mut shop.pages, token, |pages| _ = pages.remove(&key)),
    }
}

/// Edits texts. The positions depend on the present state.
fn write_text(shop: &mut Handle<'_, Shop>, [what, key, n]: [u8; 3]) {
    match what % 4 {
        0 => shop.notes.insert(usize::from(n) % (shop.notes.len() + 1), "some words"),
        1 => shop.pages.entry(key % 3).push("a page"),
        _ => {}
    }
}

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

proptest! {
    #![proptest_config(crate::random(256))]

    /// Two replicas write and exchange their writes. Then a third one writes with the token of an
    /// earlier version, as a client at that version would.
    #[test]
    fn a_write_with_a_token_equals_one_at_the_version_of_the_token(
        steps in prop::collection::vec((0..2_usize, any::<bool>(), any::<[u8; 3]>()), 0..40),
        writes in prop::collection::vec(any::<[u8; 3]>(), 1..5),
        at in any::<prop::sample::Index>(),
    ) {
        let mut replicas = [1, 3].map(|n| Replica::<Shop>::with_id(id(n)));
        let mut states = vec![Causal::<Shop>::default()];
        for ((who, meets, what), now) in steps.into_iter().zip(1..) {
            if meets {
                let other = replicas[1 - who].state().clone();
                replicas[who].join(other);
            }
            replicas[who].edit_at(now, |shop| write(shop, None, what));
            replicas[who].edit_at(now, |shop| write_text(shop, what));
            states.push(replicas[who].state().clone());
        }
        let old = at.get(&states).clone();
        let token = old.version().clone();
        let [mut client, mut server] = [(); 2].map(|()| Replica::<Shop>::with_id(id(2)));
        client.join(old);
        replicas.iter().for_each(|replica| _ = server.join_ref(replica.state()));
        let before = server.state().clone();

        let failed = server.try_edit_at(1_000, |shop| {
            writes.iter().for_each(|what| write(shop, Some(&token), *what));
            Err::<(), _>(())
        });
        prop_assert_eq!(failed.map(|_| ()), Err(EditError::Failed(())));
        prop_assert_eq!(server.state(), &before);

        client.edit_at(1_000, |shop| writes.iter().for_each(|what| write(shop, None, *what)));
        client.join_ref(&before);
        let committed = server.try_edit_at(1_000, |shop| {
            writes.iter().for_each(|what| write(shop, Some(&token), *what));
            Ok::<_, ()>(())
        });
        match committed {
            Ok(commit) => {
                prop_assert_eq!(&**server.state(), &**client.state());
                let mut other = before;
                other.apply(commit.delta);
                prop_assert_eq!(server.state(), &other);
            }
            Err(error) => {
                prop_assert_eq!(error, EditError::Stale);
                prop_assert!(writes.iter().any(|[what, ..]| (18..24).contains(&(what % 26))), "only types that settle refuse");
                prop_assert_eq!(server.state(), &before);
            }
        }
    }
}

/// Several places are written in one transaction, each with a token of its own.
#[test]
fn each_place_may_have_a_token_of_its_own() {
    let mut a = Replica::<LwwMap<&str, u8>>::with_id(id(1));
    let mut b = Replica::<LwwMap<&str, u8>>::with_id(id(2));
    a.edit_at(1, |prices| prices.extend([("tea", 1), ("milk", 1)]));
    let [tea, milk] = ["tea", "milk"].map(|key| a.token(|prices| prices.inner().get(key)));
    b.edit_at(9, |prices| prices.extend([("tea", 2), ("milk", 2)]));
    a.join_ref(b.state());
    let before = a.state().clone();
    let write = |prices: &mut Handle<'_, LwwMap<&'static str, u8>>| {
        prices.replacing(&tea, |prices| prices.remove("tea"));
        prices.replacing(&milk, |prices| prices.insert("milk", 3));
        prices.replacing(&Version::new(), |prices| prices.remove("milk"));
        prices.remove("tea");
    };
    let failed = a.try_edit_at(10, |prices| {
        write(prices);
        Err::<(), ()>(())
    });
    assert!(failed.is_err());
    assert_eq!(a.state(), &before);
    a.edit_at(10, write);
    assert_eq!((a.get("tea"), a.get("milk")), (None, Some(&2)));
    let writes = |state: &Causal<LwwMap<&'static str, u8>>| {
        state.facts(|prices| prices.inner().get("milk").map(Newtype::inner)).count()
    };
    assert_eq!(
        writes(a.state()),
        1,
        "the last removal has seen what the transaction itself has written, and no more"
    );
}

/// The write of the other replica stays, whatever the clocks say: a write is later only than the
/// one that it replaces.
#[test]
fn the_clock_follows_what_is_replaced() {
    let mut a = Replica::<LwwRegister<u8>>::with_id(id(1));
    let mut b = Replica::<LwwRegister<u8>>::with_id(id(2));
    a.edit_at(10, |price| price.set(1));
    let token = a.token(|price| Some(price));
    b.edit_at(1_000, |price| price.set(2));
    a.join_ref(b.state());
    a.edit_at(20, |price| price.replacing(&token, |price| price.set(3)));
    assert_eq!(a.get(), Some(&2));
    a.edit_at(30, |price| price.set(4));
    assert_eq!(a.get(), Some(&4));
}

#[test]
fn a_write_with_a_token_does_not_replace_a_part_of_settled_facts() {
    let mut a = Replica::<Counter>::with_id(id(1));
    let token = a.edit(|visits| visits.add(5)).events().clone();
    a.edit(|visits| visits.add(7));
    let before = a.state().clone();
    let reset = |visits: &mut Handle<'_, Counter>| visits.replacing(&token, |visits| visits.reset());
    let refused = a.try_edit(|visits| {
        reset(visits);
        Ok::<_, ()>(())
    });
    assert_eq!(refused, Err(EditError::Stale));
    assert_eq!(a.state(), &before);
    a.edit(|visits| visits.replacing(&token, |visits| visits.add(1)));
    assert_eq!(a.get(), 13);
    let token = a.token(|visits| Some(visits));
    a.edit(|visits| visits.replacing(&token, |visits| visits.reset()));
    assert_eq!(a.get(), 0);

    // The other replicas may have dropped the removal already. Then a concurrent insertion would be
    // present there, and absent here.
    let mut a = Replica::<RwSet<u8>>::with_id(id(1));
    a.edit(|banned| banned.remove(7));
    let insert =
        |banned: &mut Handle<'_, RwSet<u8>>| banned.replacing(&Version::new(), |banned| banned.insert(7));
    assert_eq!(a.try_edit(|banned| Ok::<_, ()>(insert(banned))).unwrap_err(), EditError::Stale);
    let all = a.version().clone();
    a.settle(&all);
    a.edit(insert);
    assert!(a.contains(&7));
}

/// A token must be short enough for an `ETag`.
#[test]
fn a_token_is_short() {
    let mut a = Replica::<Map<u8, MvRegister<u8>>>::over(Causal::default());
    for n in (0..7).cycle().take(1_000) {
        a.edit(|map| map.entry(1).set(n));
    }
    let token = a.token(|map| map.get(&1));
    assert_eq!(token.dot_count(), 1);
    assert!(token.encode().len() <= 27, "{}", token.encode().len());
    assert!(a.token(|map| map.get(&2)).is_empty());
}
