//! The token of what a client has read and written. The client sends it to other nodes, which wait
//! until they have as much.
//!
//! ```text
//! Rejoin-Token: base64url(shard, number of writers, (writer, its last event)..., shard, ...)
//! ```
//!
//! A node may lack events before the last one, if an engine has lost messages. The last event is
//! then preceded by a 0 and the number of missing events.
//!
//! The shards that were used last come first. A token has at most 1,024 characters, and drops the
//! shards that were not used for longest. Three nodes and 16 shards take 430.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponseParts, ResponseParts};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rejoin::{ReplicaId, Version};

use super::Problem;
use crate::serve::server::Server;
use crate::serve::sharding::CLUSTER;

pub(super) const TOKEN: HeaderName = HeaderName::from_static("rejoin-token");
/// The largest token in bytes: 1,024 characters.
const MOST: usize = 768;
/// The most writers of one shard in a token.
const MOST_WRITERS: usize = 64;

/// The last event of each writer, for the shards that a client has used, the latest shard first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen(Vec<(usize, Vec<Writer>)>);

/// The events of one writer that a client has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Writer {
    id: u32,
    last: u64,
    /// The number of events before the last one that were missing.
    missing: u64,
}

impl Seen {
    pub(super) fn read(headers: &HeaderMap) -> Result<Self, Problem> {
        let Some(token) = headers.get(TOKEN) else { return Ok(Seen::default()) };
        // A longer token is none of ours, and would only cost time to decode.
        let bytes = Some(token.as_bytes()).filter(|token| token.len() <= MOST * 4 / 3);
        let bytes = bytes.and_then(|token| URL_SAFE_NO_PAD.decode(token).ok());
        bytes.and_then(|bytes| Seen::decode(&bytes)).ok_or_else(|| {
            Problem::bad(
                "wrong_token",
                "this is no Rejoin-Token",
                "send the Rejoin-Token of an answer as it came, or none",
            )
        })
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut all = Vec::new();
        while !bytes.is_empty() {
            let shard = usize::try_from(number(&mut bytes)?).ok().filter(|shard| *shard < CLUSTER)?;
            let mut writers = Vec::new();
            for _ in 0..number(&mut bytes)? {
                let (id, rest) = bytes.split_first_chunk()?;
                bytes = rest;
                let (missing, last) = match number(&mut bytes)? {
                    0 => (number(&mut bytes)?, number(&mut bytes)?),
                    last => (0, last),
                };
                writers.push(Writer { id: u32::from_be_bytes(*id), last, missing });
            }
            all.push((shard, writers));
        }
        Some(Seen(all))
    }

    fn encode(&self) -> Vec<u8> {
        let mut all = Vec::new();
        for (shard, writers) in &self.0 {
            let len = writers.len().min(MOST_WRITERS);
            let mut bytes = Vec::new();
            put_number(&mut bytes, *shard as u64);
            put_number(&mut bytes, len as u64);
            for Writer { id, last, missing } in &writers[..len] {
                bytes.extend(id.to_be_bytes());
                if *missing > 0 {
                    put_number(&mut bytes, 0);
                    put_number(&mut bytes, *missing);
                }
                put_number(&mut bytes, *last);
            }
            if all.len() + bytes.len() > MOST {
                break;
            }
            all.extend(bytes);
        }
        all
    }

    /// Returns true if this node has everything that the client has seen.
    pub(super) fn is_met(&self, server: &Server) -> bool {
        self.0.iter().all(|(shard, writers)| {
            // The token may be that of a store with more shards.
            let Some(replica) = server.keys.all.get(*shard) else { return false };
            // The client may have used other shards before, which need not be open for this request.
            !server.has_open(*shard) || writers.iter().all(|writer| writer.is_in(replica.version()))
        })
    }

    /// Replaces the entries of some shards by their present versions. These cover what the client
    /// had seen there before.
    pub(super) fn touch(&mut self, server: &Server, shards: &[usize]) {
        for &shard in shards {
            let (replica, before) = (&server.keys.all[shard], self.remove(shard));
            let mut writers = last_events(replica.version());
            // Not all may fit. The client's own writes are those of this node, and of the nodes that
            // it has used before.
            let first = [short(replica.id())].into_iter().chain(before.iter().map(|writer| writer.id));
            if writers.len() > MOST_WRITERS {
                writers.sort_by_cached_key(|writer| {
                    first.clone().position(|id| id == writer.id).unwrap_or(usize::MAX)
                });
            }
            self.put(shard, writers);
        }
    }

    /// Takes over the entries of some shards from another token.
    pub(super) fn update(&mut self, mut other: Seen, shards: &[usize]) {
        for &shard in shards {
            self.remove(shard);
            self.put(shard, other.remove(shard));
        }
    }

    fn remove(&mut self, shard: usize) -> Vec<Writer> {
        self.0.extract_if(.., |(other, _)| *other == shard).last().unwrap_or_default().1
    }

    fn put(&mut self, shard: usize, writers: Vec<Writer>) {
        self.0.insert(0, (shard, writers));
        // No token has room for more.
        self.0.truncate(MOST / 2);
    }
}

impl Writer {
    /// Returns true if a version has the last event, and lacks no more of the earlier ones.
    fn is_in(self, version: &Version) -> bool {
        let mut ids = version.replicas().filter(|id| short(*id) == self.id);
        ids.any(|id| version.last(id) >= self.last && missing(version, id, self.last) <= self.missing)
    }
}

/// Returns the number of events of a writer up to `last` that a version lacks.
fn missing(version: &Version, writer: ReplicaId, last: u64) -> u64 {
    let intervals = version.intervals().filter(|(id, first, _)| *id == writer && *first <= last);
    last - intervals.map(|(_, first, end)| end.min(last) - first + 1).sum::<u64>()
}

/// Returns the last event of each writer, the greatest first. If there are very many writers, those
/// in use are kept.
fn last_events(version: &Version) -> Vec<Writer> {
    let writer = |id| Writer {
        id: short(id),
        last: version.last(id),
        missing: missing(version, id, version.last(id)),
    };
    let mut all: Vec<_> = version.replicas().map(writer).collect();
    all.sort_unstable_by_key(|writer| (std::cmp::Reverse(writer.last), writer.id));
    all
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
impl IntoResponseParts for Seen {
    type Error = std::convert::Infallible;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Self::Error> {
        if let Ok(token) = HeaderValue::try_from(URL_SAFE_NO_PAD.encode(self.encode())) {
            parts.headers_mut().insert(TOKEN, token);
        }
        Ok(parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serve::server::Node;
    use crate::serve::sharding::Sharding;
    use crate::serve::shards::Shards;
    use crate::serve::value::{NEVER, Text, set};

    #[test]
    fn a_token_comes_back_and_is_short() {
        let writer = |id: u32| Writer { id: id << 20, last: (u64::from(id) << 18) + 200_000, missing: 0 };
        let writers = |count| (0..count).map(writer).collect();
        let three = Seen((0..16).map(|shard| (shard, writers(3))).collect());
        assert_eq!(Seen::decode(&three.encode()), Some(three.clone()));
        assert!(three.encode().len() * 4 / 3 <= 500, "{}", three.encode().len());

        let many = Seen((0..16).map(|shard| (shard, writers(40))).collect());
        let bytes = many.encode();
        let kept = Seen::decode(&bytes).unwrap();
        assert!(bytes.len() <= MOST && !kept.0.is_empty() && many.0.starts_with(&kept.0));
    }

    #[test]
    fn a_gap_before_the_last_event_is_noticed() {
        let mut writer = rejoin::Replica::<rejoin::Counter>::new();
        (0..3).for_each(|_| drop(writer.edit(|counter| counter.add(1))));
        let (whole, mut with_gap) = (writer.version(), Version::new());
        whole.dots().step_by(2).for_each(|dot| _ = with_gap.insert(dot));
        assert!(!last_events(whole)[0].is_in(&with_gap));
        let seen = last_events(&with_gap);
        assert!(seen[0].is_in(&with_gap) && seen[0].is_in(whole));
        let seen = Seen(vec![(9_999, seen)]);
        assert_eq!(Seen::decode(&seen.encode()), Some(seen));
    }

    #[test]
    fn a_token_has_the_writes_of_its_client_among_any_number_of_writers() {
        let new = || Server::new(Shards::new(Sharding::default()), Node::default());
        let write = |server: &mut Server| {
            server.keys.write(b"key", |entry| set(entry, Text::new(&b"x"[..], NEVER)));
        };
        let (mut servers, shard) = ([new(), new(), new()], Sharding::default().of(b"key"));
        for _ in 0..2 * MOST_WRITERS {
            let mut busy = new();
            (0..2).for_each(|_| write(&mut busy));
            servers.iter_mut().for_each(|to| _ = to.keys.all[shard].join_ref(busy.keys.all[shard].state()));
        }
        let [mut first, mut second, third] = servers;
        let mut seen = Seen::default();
        write(&mut first);
        second.keys.all[shard].join_ref(first.keys.all[shard].state());
        for server in [&first, &second] {
            seen.touch(server, &[shard]);
            seen = Seen::decode(&seen.encode()).unwrap();
            assert!(seen.is_met(server) && !seen.is_met(&third));
        }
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
            assert_eq!(Seen::decode(bytes), None, "{bytes:?}");
        }
        assert_eq!(Seen::decode(&[]), Some(Seen::default()));
    }
}
