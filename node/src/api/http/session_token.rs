//! The token of what a client has read and written. The client sends it to other nodes, which wait
//! until they have as much.
//!
//! ```text
//! Rejoin-Token: base64url(shard, number of writers, (writer, its last event)..., shard, ...)
//! ```
//!
//! A token never drops anything, but each restart may add a writer to each shard. So a node whose
//! token would be too long stores its versions as *checkpoints* in the cluster's replica:
//!
//! ```text
//! ~id    a hash with a version for each shard. `id` is the node's writer of the cluster's replica
//! ```
//!
//! The token then names the last event of that writer, and only the writers that are ahead of the
//! checkpoint. Another node waits for this event, and then until it covers the checkpoint. A
//! checkpoint only grows, so a later one also serves for earlier tokens.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponseParts, ResponseParts};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rejoin::{Codec, ReplicaId, Version};
use smallvec::SmallVec;

use super::ApiError;
use crate::db::Db;
use crate::keyspace::entry::set_field;
use crate::keyspace::members::checkpoints_key;
use crate::keyspace::sharding::CLUSTER;

pub(super) const TOKEN: HeaderName = HeaderName::from_static("rejoin-token");
/// The size in bytes beyond which a token is shortened by checkpoints: 1,024 characters.
const MAX_PLAIN_BYTES: usize = 768;
/// The most bytes that a writer adds, with the number of its shard.
const MAX_WRITER_BYTES: usize = 20;
/// The longest token that is accepted. It names the checkpoints of hundreds of nodes.
const MAX_CHARACTERS: usize = 4_096;

/// For each shard that a client has used, and for [`CLUSTER`], the last event of each writer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SessionToken(SmallVec<Writer, 3>);

/// An entry of a token. They are sorted by their roots, and then by their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Writer {
    root: usize,
    id: u32,
    last: u64,
}

impl SessionToken {
    pub(super) fn read(headers: &HeaderMap) -> Result<Self, ApiError> {
        let Some(token) = headers.get(TOKEN) else { return Ok(SessionToken::default()) };
        let bytes = Some(token.as_bytes()).filter(|token| token.len() <= MAX_CHARACTERS);
        let bytes = bytes.and_then(|token| URL_SAFE_NO_PAD.decode(token).ok());
        bytes.and_then(|bytes| SessionToken::decode(&bytes)).ok_or_else(|| {
            ApiError::bad(
                "wrong_token",
                "this is no Rejoin-Token, or it is too long",
                "send the Rejoin-Token of an answer as it came, or none",
            )
        })
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut seen = SessionToken::default();
        while !bytes.is_empty() {
            let root = usize::try_from(number(&mut bytes)?).ok().filter(|root| *root <= CLUSTER)?;
            for _ in 0..number(&mut bytes).filter(|writers| *writers > 0)? {
                let (id, rest) = bytes.split_first_chunk()?;
                bytes = rest;
                seen.add(root, u32::from_be_bytes(*id), number(&mut bytes)?);
            }
        }
        Some(seen)
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        for writers in self.0.chunk_by(|one, other| one.root == other.root) {
            put_number(&mut bytes, writers[0].root as u64);
            put_number(&mut bytes, writers.len() as u64);
            for writer in writers {
                bytes.extend_from_slice(&writer.id.to_be_bytes());
                put_number(&mut bytes, writer.last);
            }
        }
        bytes
    }

    pub(super) fn header(&self) -> (HeaderName, HeaderValue) {
        (TOKEN, URL_SAFE_NO_PAD.encode(self.encode()).try_into().expect("base64 is a valid header"))
    }

    fn search(&self, root: usize, id: u32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&(root, id), |writer| (writer.root, writer.id))
    }

    fn add(&mut self, root: usize, id: u32, last: u64) {
        match self.search(root, id) {
            Ok(at) => self.0[at].last = last.max(self.0[at].last),
            Err(at) => self.0.insert(at, Writer { root, id, last }),
        }
    }

    fn remove(&mut self, root: usize) {
        let [start, end] = [root, root + 1].map(|root| self.0.partition_point(|writer| writer.root < root));
        self.0.drain(start..end);
    }

    fn is_long(&self) -> bool {
        self.0.len() > MAX_PLAIN_BYTES / MAX_WRITER_BYTES && self.encode().len() > MAX_PLAIN_BYTES
    }

    /// Returns true if this node has everything that the client has seen, for a request that uses
    /// some shards.
    pub(super) fn is_met(&self, db: &Db, shards: &[usize]) -> bool {
        let keys = &db.keys;
        let covers_checkpoints = |id| {
            let covers =
                |shard: &usize| checkpoint(db, id, *shard).is_none_or(|at| keys.replica(*shard).has(&at));
            shards.iter().all(covers)
        };
        self.0.iter().all(|writer| match keys.shards().get(writer.root) {
            // The client may have used other shards before, which need not be open for this request.
            Some(_) if !db.has_open(writer.root) => true,
            Some(shard) => find(shard.version(), writer).is_some(),
            None if writer.root == CLUSTER => {
                find(keys.cluster().version(), writer).is_some_and(covers_checkpoints)
            }
            // The token is that of a store with more shards.
            None => false,
        })
    }

    /// Adds the present versions of some shards. The token must be [met](Self::is_met).
    pub(super) fn touch(&mut self, db: &mut Db, shards: &[usize]) {
        let (me, mut has_checkpoint, mut has_gap) = (db.keys.cluster().id(), false, false);
        for &shard in shards {
            let (version, stored) = (db.keys.replica(shard).version(), checkpoint(db, me, shard));
            has_checkpoint |= stored.is_some();
            self.remove(shard);
            for id in version.difference(&stored.unwrap_or_default()).replicas() {
                self.add(shard, short(id), version.last(id));
            }
            // An entry stands for all events up to the last one. Only a checkpoint can leave some out.
            let is_named = |id| self.search(shard, short(id)).is_ok();
            has_gap |= version.intervals().any(|(id, first, _)| first > 1 && is_named(id));
        }
        if has_checkpoint {
            self.name_checkpoints(db);
        }
        if (has_gap || self.is_long()) && db.may_write().is_ok() {
            self.store_checkpoints(db);
        }
    }

    /// Adds events of the cluster's replica.
    pub(super) fn add_of_cluster(&mut self, events: &Version) {
        events.replicas().for_each(|id| self.add(CLUSTER, short(id), events.last(id)));
    }

    /// Replaces the entries of the open shards by checkpoints.
    fn store_checkpoints(&mut self, db: &mut Db) {
        let mut open: Vec<usize> = self.0.iter().map(|writer| writer.root).collect();
        open.dedup();
        open.retain(|root| *root != CLUSTER && db.has_open(*root));
        // The writer must not change between its name in the key and the write.
        db.keys.replica_mut(CLUSTER).renew_identity();
        let me = db.keys.cluster().id();
        for shard in open {
            let version = db.keys.replica(shard).version().clone();
            if checkpoint(db, me, shard).as_ref() != Some(&version) {
                db.keys.edit_cluster(&checkpoints_key(me), |entry| {
                    entry.more.edit(|more| set_field(&mut more.hash, &field(shard), version.encode()));
                });
            }
            self.remove(shard);
            self.name_checkpoints(db);
        }
    }

    fn name_checkpoints(&mut self, db: &Db) {
        let cluster = db.keys.cluster();
        self.add(CLUSTER, short(cluster.id()), cluster.version().last(cluster.id()));
    }
}

/// Returns the full id of a writer, if a version has all of its events up to the last one.
fn find(version: &Version, writer: &Writer) -> Option<ReplicaId> {
    let mut intervals = version.intervals();
    intervals
        .find(|(id, first, end)| short(*id) == writer.id && *first == 1 && *end >= writer.last)
        .map(|(id, ..)| id)
}

fn checkpoint(db: &Db, writer: ReplicaId, shard: usize) -> Option<Version> {
    let hash = db.keys.cluster().get(&*checkpoints_key(writer))?.get().view().hash()?;
    Version::decode(&hash.get(&field(shard)[..])?.read()).ok()
}

fn field(shard: usize) -> [u8; 2] {
    (shard as u16).to_be_bytes()
}

/// Returns a short name of a writer. The writers of a shard are few, and their ids are random, so
/// that two of them hardly share one.
fn short(id: ReplicaId) -> u32 {
    let bits = id.as_u128();
    (bits ^ bits >> 32 ^ bits >> 64 ^ bits >> 96) as u32
}

fn put_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    // The bytes come from a client, so their number is bounded.
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte >> 7 == 0 {
            return Some(number);
        }
    }
    None
}

/// Adds the token to the headers of an answer.
impl IntoResponseParts for SessionToken {
    type Error = !;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Self::Error> {
        let (name, value) = self.header();
        parts.headers_mut().insert(name, value);
        Ok(parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::keyspace::Keyspace;
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::sharding::Sharding;

    fn db() -> Db {
        Db::in_memory(Keyspace::new(Sharding::SIXTEEN), Settings::default())
    }

    fn write(db: &mut Db, key: u8) {
        db.keys.set_string(&[key], StringValue::new(fastrand::u64(..).to_string().into_bytes(), NEVER));
    }

    fn send(from: &mut Db, to: &mut Db, roots: impl IntoIterator<Item = usize>) {
        roots
            .into_iter()
            .for_each(|root| _ = to.keys.replica_mut(root).join_ref(from.keys.replica(root).state()));
    }

    #[test]
    fn a_token_stays_short_and_forgets_nothing_among_any_number_of_writers() {
        let (mut here, mut there, all) = (db(), db(), Sharding::SIXTEEN.all());
        for _ in 0..30 {
            all.clone().for_each(|shard| here.keys.replica_mut(shard).renew_at_next_write());
            (0..40).for_each(|key| write(&mut here, key));
        }
        send(&mut here, &mut there, all.clone());
        let (mut seen, own) = (SessionToken::default(), here.keys.of(&[0]));
        for _ in 0..3 {
            write(&mut here, 0);
            for shard in [own].into_iter().chain(all.clone()) {
                assert!(seen.is_met(&here, &[shard]));
                seen.touch(&mut here, &[shard]);
                assert!(seen.encode().len() <= MAX_PLAIN_BYTES);
                seen = SessionToken::decode(&seen.encode()).unwrap();
                assert!(!seen.is_met(&there, &[own]));
            }
            send(&mut here, &mut there, [CLUSTER]);
            assert!(!seen.is_met(&there, &[own]));
            send(&mut here, &mut there, [own]);
            assert!(all.clone().all(|shard| seen.is_met(&there, &[shard])));
        }
        let before = here.keys.writes();
        write(&mut here, 0);
        seen.touch(&mut here, &[own]);
        assert_eq!(here.keys.writes(), before + 1, "the checkpoints still serve");
    }

    #[test]
    fn a_token_is_exact_about_gaps() {
        let (mut writer, shard) = (db(), Sharding::SIXTEEN.of(&[0]));
        let deltas = [0, 1, 2].map(|_| {
            let before = writer.keys.replica(shard).version().clone();
            writer.keys.keep_logs();
            write(&mut writer, 0);
            writer.keys.replica(shard).since(&before).unwrap()
        });
        let [mut one, mut other] = [[0, 2], [1, 2]].map(|have| {
            let mut db = db();
            have.into_iter().for_each(|at| _ = db.keys.replica_mut(shard).apply(deltas[at].clone()));
            db
        });
        let mut seen = SessionToken::default();
        seen.touch(&mut one, &[shard]);
        send(&mut one, &mut other, [CLUSTER]);
        send(&mut one, &mut writer, [CLUSTER]);
        assert_eq!([&one, &other, &writer].map(|db| seen.is_met(db, &[shard])), [true, false, true]);
    }

    #[test]
    fn forged_tokens_are_refused() {
        for bytes in [
            &[0x80, 0x80, 1, 0][..],
            &[0],
            &[0, 1, 2],
            &[0, 1, 0, 0, 0, 0, 0x80],
            &[[0, 1, 0, 0].as_slice(), &[0xff; 20]].concat(),
        ] {
            assert_eq!(SessionToken::decode(bytes), None, "{bytes:?}");
        }
        assert_eq!(SessionToken::decode(&[]), Some(SessionToken::default()));
    }
}
