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
//! A counter is a hash. Each field is an account, and only the first node in its name writes to it:
//!
//! ```text
//! north, north    the units that north has added
//! north, south    the rights that north has transferred to south
//! north, nobody   the units that north has taken
//! ```

use rejoin::{Rare, ReplicaId};

use super::server::Server;
use super::value::{Blob, decimal::integer, set_field};

/// A request for rights, as it is sent to the other nodes: the counter, the number of missing
/// rights, and the node that needs them.
pub(crate) type Wish = (Blob, u64, ReplicaId);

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
fn account(from: ReplicaId, to: ReplicaId) -> Blob {
    [from.as_u128().to_be_bytes(), to.as_u128().to_be_bytes()].concat().into()
}

// The prefix separates counters from the list of nodes, which is in the same replica.
fn place(key: &[u8]) -> Vec<u8> {
    [b"=", key].concat()
}

impl Server {
    /// Returns the accounts of a counter, with their balances.
    fn accounts(&self, key: &[u8]) -> impl Iterator<Item = ([u128; 2], i64)> {
        let hash =
            self.keys.cluster.get(&*place(key)).and_then(Rare::get).and_then(|entry| entry.view().hash());
        hash.into_iter().flat_map(rejoin::Keyed::iter).filter_map(|(name, total)| {
            let (from, to) = name.split_first_chunk()?;
            let ids = [*from, to.try_into().ok()?].map(u128::from_be_bytes);
            Some((ids, integer(&total.read())?))
        })
    }

    pub(crate) fn stock(&self, key: &[u8]) -> Stock {
        let (me, mut stock) = (self.keys.cluster.id().as_u128(), Stock::default());
        for ([from, to], total) in self.accounts(key) {
            let total = i128::from(total);
            stock.count += if from == to { total } else { 0 };
            stock.count -= if to == NOBODY.as_u128() { total } else { 0 };
            stock.here += if to == me { total } else { 0 };
            stock.here -= if from == me && to != me { total } else { 0 };
        }
        stock
    }

    /// Adds to an account of this node. Each account has one writer, so the latest total is always
    /// right.
    fn book(&mut self, key: &[u8], to: ReplicaId, n: u64) -> Result<(), &'static str> {
        let me = self.keys.cluster.id();
        let ids = [me, to].map(|id| id.as_u128());
        let before = self.accounts(key).find(|(account, _)| *account == ids).map_or(0, |(_, total)| total);
        let total = i64::try_from(n).ok().and_then(|n| before.checked_add(n));
        let total = total.ok_or("ERR increment or decrement would overflow")?;
        let (field, total) = (account(me, to), total.to_string().into_bytes());
        self.edit_cluster(&place(key), |entry| {
            entry.more.edit(|more| set_field(&mut more.hash, &field, total));
        });
        Ok(())
    }

    /// Adds units to a counter.
    pub(crate) fn put(&mut self, key: &[u8], n: u64) -> Result<Stock, &'static str> {
        self.book(key, self.keys.cluster.id(), n)?;
        Ok(self.stock(key))
    }

    /// Takes units. With too few rights, nothing is taken, and the other nodes are asked for more.
    pub(crate) fn take(&mut self, key: &[u8], n: u64) -> Result<Stock, String> {
        let Stock { count, here } = self.stock(key);
        let missing = i128::from(n) - here;
        if missing <= 0 {
            self.book(key, NOBODY, n)?;
            return Ok(self.stock(key));
        }
        // Otherwise no node has more rights, and asking would be in vain.
        if count > here {
            self.wishes.push((key.into(), u64::try_from(missing).unwrap_or(n), self.keys.cluster.id()));
        }
        Err(format!("NOTENOUGH {count} are left, and this node may take {here} of them"))
    }

    /// Transfers a part of this node's rights to another one.
    pub(crate) fn grant(&mut self, (key, missing, to): Wish) {
        let here = u64::try_from(self.stock(&key).here).unwrap_or_default();
        // Half of the rights, so that a node with many customers does not ask for each unit.
        let n = missing.max(here / 2).min(here);
        if n > 0 && to != self.keys.cluster.id() && to != NOBODY && self.may_write().is_ok() {
            // This fails only if the total would exceed an `i64`. Then nothing is transferred.
            _ = self.book(&key, to, n);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serve::server::Node;
    use crate::serve::sharding::Sharding;
    use crate::serve::shards::Shards;

    fn server() -> Server {
        Server::new(Shards::new(Sharding::default()), Node::default())
    }

    fn meet(servers: &mut [Server; 2]) {
        let [north, south] = servers;
        north.keys.cluster.join_ref(south.keys.cluster.state());
        south.keys.cluster.join_ref(north.keys.cluster.state());
    }

    #[test]
    fn a_node_takes_what_it_has_rights_for_and_gets_more() {
        let mut servers = [(); 2].map(|()| server());
        assert_eq!(servers[0].put(b"tea", 10), Ok(Stock { count: 10, here: 10 }));
        meet(&mut servers);
        let refused = servers[1].take(b"tea", 3).unwrap_err();
        assert_eq!(refused, "NOTENOUGH 10 are left, and this node may take 0 of them");
        let wish = servers[1].wishes.pop().unwrap();
        servers[0].grant(wish);
        meet(&mut servers);
        assert_eq!(servers[1].take(b"tea", 3), Ok(Stock { count: 7, here: 2 }));
        assert_eq!(servers[0].take(b"tea", 5), Ok(Stock { count: 5, here: 0 }));
        meet(&mut servers);
        assert_eq!(servers[0].stock(b"tea"), Stock { count: 2, here: 0 });
    }

    #[test]
    fn nobody_is_asked_for_units_that_do_not_exist() {
        let mut server = server();
        assert!(server.take(b"tea", 1).is_err() && server.wishes.is_empty());
        server.put(b"tea", 1).unwrap();
        assert!(server.take(b"tea", 2).is_err() && server.wishes.is_empty());
        assert!(server.put(b"tea", u64::MAX).is_err());
        assert_eq!(server.stock(b"tea"), Stock { count: 1, here: 1 });
    }
}
