//! Counters that never fall below zero, whatever nodes do concurrently.
//!
//! Each unit comes with the right to take it, and a node takes units only with rights that it
//! holds, as in [`BoundedCounter`](rejoin::BoundedCounter). A node with too few rights asks the
//! others, which transfer a part of theirs:
//!
//! ```text
//! north has 5, south has 2      south: take 3  ->  refused, and south asks for 1 more
//!                               north gives 2 (half of its rights, or as many as are missing)
//! north has 3, south has 4      south: take 3  ->  done
//! ```
//!
//! A counter is a hash. Each field is an account, and only the first holder in its name writes to
//! it. Each node has one holder at a time: see [`heirs`].
//!
//! ```text
//! north, north    the units that north has added
//! north, south    the rights that north has transferred to south
//! north, nobody   the units that north has taken
//! ```

mod heirs;

use std::collections::BTreeMap;

use rejoin::{ReplicaId, Version};

pub(super) use self::heirs::Claim;
use super::wire::{Frame, RightsRequest};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::set_field;

const NOBODY: ReplicaId = ReplicaId::from_u128(0);

/// The state of a counter, according to the events that this node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stock {
    /// The units of all nodes.
    pub(crate) count: i128,
    /// The units that this node may take.
    pub(crate) here: i128,
}

/// Returns the name of an account in the hash.
fn account(holders: [ReplicaId; 2]) -> Vec<u8> {
    holders.map(|holder| holder.as_u128().to_be_bytes()).concat()
}

// The prefix separates counters from the list of nodes, which is in the same replica.
fn place(key: &[u8]) -> Vec<u8> {
    [b"=", key].concat()
}

impl Keyspace {
    /// Returns the accounts of a counter, with their totals.
    fn accounts(&self, key: &[u8]) -> BTreeMap<[ReplicaId; 2], i64> {
        let hash = self.cluster().get(&*place(key)).and_then(|entry| entry.get().view().hash());
        let fields = hash.into_iter().flat_map(rejoin::kernel::DotMap::iter).filter_map(|(name, total)| {
            let ([from, to, ..], _) = name.as_chunks() else { return None };
            Some((
                [*from, *to].map(|id| ReplicaId::from_u128(u128::from_be_bytes(id))),
                integer(&total.read())?,
            ))
        });
        // A restored account has several fields. Totals only grow, so the greatest is the latest.
        fields.fold(BTreeMap::new(), |mut accounts, (holders, total)| {
            accounts.entry(holders).and_modify(|most| *most = total.max(*most)).or_insert(total);
            accounts
        })
    }

    /// Returns the rights that others have ever transferred to a holder.
    fn received(&self, key: &[u8], holder: ReplicaId) -> u64 {
        let transfers = self.accounts(key).into_iter().filter(|([from, to], _)| from != to && *to == holder);
        transfers.fold(0, |sum: u64, (_, total)| sum.saturating_add_signed(total))
    }

    pub(crate) fn has_counters(&self) -> bool {
        self.cluster().iter().next().is_some_and(|(name, _)| name.starts_with(&place(b"")))
    }

    /// Returns the events that a reader of a counter sees.
    pub(crate) fn token_of_counter(&self, key: &[u8]) -> Version {
        self.cluster().token(|keys| keys.get(&*place(key)))
    }

    fn set_total(&mut self, key: &[u8], field: &[u8], total: i64) {
        self.edit_cluster(&place(key), |entry| {
            entry.more.edit(|more| set_field(&mut more.hash, field, total.to_string().into_bytes()));
        });
    }

    /// Copies the counters from the cluster's replica of a backup, without its list of members.
    pub(crate) fn restore_counters(&mut self, backup: &Keyspace) {
        for key in backup.cluster().iter().filter_map(|(name, _)| name.strip_prefix(b"=")) {
            for (holders, total) in backup.accounts(key) {
                // The usual field would replace a later total if this node joined the old store.
                self.set_total(key, &[&account(holders), &total.to_be_bytes()[..]].concat(), total);
            }
        }
        self.restore_holders(backup);
    }
}

impl Cluster {
    pub(crate) fn stock(&self, keys: &mut Keyspace, key: &[u8]) -> Stock {
        keys.merge_cluster_key(&place(key));
        let (own, mut count, mut here) = (self.own_holders(keys), 0, 0);
        for ([from, to], total) in keys.accounts(key) {
            let total = i128::from(total);
            count += if from == to { total } else { 0 };
            count -= if to == NOBODY { total } else { 0 };
            here += if own.contains(&to) { total } else { 0 };
            here -= if own.contains(&from) && from != to { total } else { 0 };
        }
        // Sales of a holder that arrive after its rights were passed on leave a debt.
        let count = count.max(0);
        Stock { count, here: here.clamp(0, count) }
    }

    /// Adds to an account of this node. Each account has one writer, so the latest total is always
    /// right.
    fn book(&mut self, keys: &mut Keyspace, key: &[u8], to: ReplicaId, n: u64) -> Result<(), Error> {
        let holders = [self.begin_booking(keys), to];
        keys.merge_cluster_key(&place(key));
        let before = keys.accounts(key).get(&holders).copied().unwrap_or(0);
        let total = i64::try_from(n).ok().and_then(|n| before.checked_add(n));
        keys.set_total(key, &account(holders), total.ok_or(Error::Overflow)?);
        Ok(())
    }

    /// Adds units to a counter.
    pub(crate) fn put(&mut self, keys: &mut Keyspace, key: &[u8], n: u64) -> Result<Stock, Error> {
        let holder = self.holder(keys);
        self.book(keys, key, holder, n)?;
        Ok(self.stock(keys, key))
    }

    /// Takes units. With too few rights, nothing is taken, and the other nodes are asked for more.
    pub(crate) fn take(&mut self, keys: &mut Keyspace, key: &[u8], n: u64) -> Result<Stock, Error> {
        // The rights are those of the holder that will write.
        let holder = self.holder(keys);
        let Stock { count, here } = self.stock(keys, key);
        let missing = i128::from(n) - here;
        if missing <= 0 {
            self.book(keys, key, NOBODY, n)?;
            return Ok(self.stock(keys, key));
        }
        // Otherwise no node has more rights, and asking would be in vain.
        if count > here {
            let missing = u64::try_from(missing).unwrap_or(n);
            let (received, node, address) = (keys.received(key, holder), self.id(), self.name.clone());
            let request = RightsRequest { key: key.into(), missing, holder, received, node, address };
            self.broadcasts.push(Frame::Rights(request));
        }
        let [count, here] = [count, here].map(|units| u64::try_from(units).unwrap_or(u64::MAX));
        Err(Error::NotEnough { count, here })
    }

    /// Transfers a part of this node's rights to another one.
    pub(super) fn grant(&mut self, keys: &mut Keyspace, request: RightsRequest) {
        let RightsRequest { key, missing, holder: to, received, node, address } = request;
        keys.merge_cluster_key(&place(&key));
        // Each request of a burst asks, before the first transfer has arrived.
        let missing = missing.saturating_sub(keys.received(&key, to).saturating_sub(received));
        let holder = self.holder(keys);
        let here = u64::try_from(self.stock(keys, &key).here).unwrap_or_default();
        // Half of the rights, so that a node with many customers does not ask for each unit.
        let n = missing.max(here / 2).min(here);
        if missing > 0 && n > 0 && to != holder && to != NOBODY && self.may_write(keys).is_ok() {
            Self::record_owner(keys, to, node, &address);
            // This fails only if the total would exceed an `i64`. Then nothing is transferred.
            _ = self.book(keys, &key, to, n);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::cluster::membership::MemberState;
    use crate::db::Db;
    use crate::keyspace::members::NodeId;
    use crate::keyspace::sharding::{CLUSTER, Sharding};

    /// Returns one of `count` nodes that name each other in their options.
    fn db(number: usize, count: usize) -> Db {
        let seeds = (0..count).filter(|other| *other != number).map(|other| other.to_string()).collect();
        let mut settings = Settings { name: number.to_string(), seeds, ..Settings::default() };
        settings.identity.id = NodeId(u64::MAX - number as u64);
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), settings);
        tick(&mut db);
        db
    }

    fn tick(db: &mut Db) {
        db.cluster.read_list(&db.keys);
        db.cluster.register(&mut db.keys);
        db.cluster.pass_on_rights(&mut db.keys, None);
    }

    /// Delivers the last request for rights of a node, if it has one.
    fn request_rights(nodes: &mut [Db], from: usize, to: usize) {
        let request = nodes[from].cluster.broadcasts.pop();
        let Db { cluster, keys, .. } = &mut nodes[to];
        request.into_iter().for_each(|request| cluster.handle_broadcast(keys, request));
    }

    fn send(nodes: &mut [Db], from: usize, to: usize) {
        let state = nodes[from].keys.cluster().state().clone();
        nodes[to].keys.replica_mut(CLUSTER).join(state);
        tick(&mut nodes[to]);
    }

    fn retire(db: &mut Db, nodes: &[(NodeId, String)]) {
        for (id, address) in nodes {
            db.keys.release_address(address);
            db.cluster.set_member_state(&mut db.keys, *id, MemberState::Retired);
        }
    }

    fn meet(nodes: &mut [Db]) {
        let count = nodes.len();
        (0..6 * count * count).for_each(|n| send(nodes, n % count, n / count % count));
    }

    #[test]
    fn copies_and_concurrent_retirements_neither_lose_nor_double_a_unit() {
        for seed in 0..30 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut nodes: Vec<Db> = (0..4).map(|number| db(number, 4)).collect();
            meet(&mut nodes);
            nodes.iter_mut().for_each(|db| _ = db.put(b"tea", 25));
            let mut copies: Vec<_> = nodes.iter().map(|db| db.keys.cluster().state().clone()).collect();
            let (mut left, mut lost) = (100, Vec::new());
            for _ in 0..150 {
                let (at, other) = (rng.usize(..nodes.len()), rng.usize(..nodes.len()));
                match rng.u8(..30) {
                    0 => copies[at] = nodes[at].keys.cluster().state().clone(),
                    // Sales that no other node has would be lost with the disk.
                    1 if at != other => {
                        send(&mut nodes, at, other);
                        nodes[other].keys.cluster().state().clone_into(&mut copies[other]);
                        nodes[at] = db(at, 4);
                        nodes[at].keys.replica_mut(CLUSTER).join_ref(&copies[at]);
                        tick(&mut nodes[at]);
                    }
                    2 if nodes.len() > 2 => {
                        let (gone, kept) = (nodes.len() - 1, other % (nodes.len() - 1));
                        send(&mut nodes, gone, kept);
                        nodes[kept].keys.cluster().state().clone_into(&mut copies[kept]);
                        lost.extend(nodes.pop().map(|db| (db.cluster.id(), db.cluster.name)));
                    }
                    3..6 => retire(&mut nodes[at], &lost),
                    6..10 => {
                        let n = rng.u64(1..9);
                        left -= nodes[at].take(b"tea", n).map_or(0, |_| i128::from(n));
                        request_rights(&mut nodes, at, other);
                    }
                    _ => send(&mut nodes, at, other),
                }
                let rights: i128 = nodes.iter_mut().map(|db| db.stock(b"tea").here).sum();
                assert!(rights <= left, "seed {seed}: {rights} rights for {left} units");
            }
            retire(&mut nodes[0], &lost);
            meet(&mut nodes);
            let rights: i128 = nodes.iter_mut().map(|db| db.stock(b"tea").here).sum();
            assert_eq!((rights, nodes[0].stock(b"tea").count), (left, left), "seed {seed}");
        }
    }

    #[test]
    fn a_restored_node_takes_nothing_from_the_store_that_it_joins() {
        let mut nodes = [db(0, 1), db(1, 1)];
        let [old, restored] = &mut nodes;
        old.put(b"tea", 10).and(old.take(b"tea", 1)).unwrap();
        restored.cluster.seeds.clear();
        restored.keys = Keyspace::new(Sharding::default());
        restored.keys.set_now(old.keys.now() + 1_000);
        restored.keys.restore_counters(&old.keys);
        tick(restored);
        assert_eq!(restored.stock(b"tea"), Stock { count: 9, here: 9 });
        old.take(b"tea", 3).unwrap();
        restored.cluster.seeds.push("0".into());
        tick(restored);
        meet(&mut nodes);
        assert_eq!(nodes.map(|mut db| db.stock(b"tea")), [6, 0].map(|here| Stock { count: 6, here }));
    }

    #[test]
    fn a_node_takes_what_it_has_rights_for_and_gets_more() {
        let mut nodes = [0, 1].map(|number| db(number, 2));
        assert_eq!(nodes[0].put(b"tea", 10), Ok(Stock { count: 10, here: 10 }));
        meet(&mut nodes);
        let refused = nodes[1].take(b"tea", 3).unwrap_err();
        assert_eq!(refused, Error::NotEnough { count: 10, here: 0 });
        request_rights(&mut nodes, 1, 0);
        meet(&mut nodes);
        assert_eq!(nodes[1].take(b"tea", 3), Ok(Stock { count: 7, here: 2 }));
        assert_eq!(nodes[0].take(b"tea", 5), Ok(Stock { count: 5, here: 0 }));
        meet(&mut nodes);
        assert_eq!(nodes[0].stock(b"tea"), Stock { count: 2, here: 0 });
    }

    #[test]
    fn a_burst_of_requests_is_granted_once() {
        let mut nodes = [0, 1].map(|number| db(number, 2));
        nodes[0].put(b"tea", 1_000).unwrap();
        for left in [500, 250] {
            meet(&mut nodes);
            let here = nodes[1].stock(b"tea").here;
            nodes[1].take(b"tea", here.try_into().unwrap()).unwrap();
            assert!((0..50).all(|_| nodes[1].take(b"tea", 1).is_err()));
            (0..50).for_each(|_| request_rights(&mut nodes, 1, 0));
            assert_eq!(nodes[0].stock(b"tea").here, left);
        }
    }

    #[test]
    fn rights_in_a_cycle_of_heirs_are_inherited() {
        let mut db = db(0, 1);
        db.put(b"tea", 10).unwrap();
        let (own, clone) = (db.keys.cluster().id(), ReplicaId::random());
        db.keys.edit_members(&|members| {
            members.holders.clear();
            members.heirs.extend([(own, clone), (clone, own)]);
        });
        assert_eq!(db.take(b"tea", 3), Ok(Stock { count: 7, here: 7 }));
        assert_eq!(db.keys.members().heirs.len(), 2);
    }

    #[test]
    fn nobody_is_asked_for_units_that_do_not_exist() {
        let mut db = db(0, 1);
        assert!(db.take(b"tea", 1).is_err() && db.cluster.broadcasts.is_empty());
        db.put(b"tea", 1).unwrap();
        assert!(db.take(b"tea", 2).is_err() && db.cluster.broadcasts.is_empty());
        assert!(db.put(b"tea", u64::MAX).is_err());
        assert_eq!(db.stock(b"tea"), Stock { count: 1, here: 1 });
    }
}
