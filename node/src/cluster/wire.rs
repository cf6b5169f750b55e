//! The frames between nodes. The last byte of a frame is its tag, or the number of a link. Putting it
//! first would copy each frame of a link.

use rejoin::{Codec, ReplicaId, Version, element};

use super::digests::Probe;
use crate::keyspace::entry::Blob;
use crate::keyspace::members::NodeId;

const MESHED: u8 = 0xf3;
const STEPS: u8 = 0xf4;
const PROBE: u8 = 0xf5;
const FIRST_REPORT: u8 = 0xf6;
const PONG: u8 = 0xf7;
const PING: u8 = 0xf8;
const ROUND_ANSWER: u8 = 0xf9;
const ROUND: u8 = 0xfa;
const SWIM: u8 = 0xfb;
const RIGHTS: u8 = 0xfc;
const ANSWER: u8 = 0xfd;
const QUESTION: u8 = 0xfe;
const PUBLISHED: u8 = 0xff;
const SUBSCRIBERS: u8 = 0xf0;
const PAUSE: u8 = 0xf1;
const CREDIT: u8 = 0xf2;
const CEILINGS: u8 = 0xef;

/// The maximum number of a client's bytes in one broadcast. Other frames pass between two of them.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 60_000;

pub(crate) enum Frame<'a> {
    /// A frame of a shard's link. The link of the cluster's replica follows those of the shards.
    Link(u8, &'a [u8]),
    /// True if the sender gets the writes of all members directly: see [`relays`](super::relays).
    Meshed(bool),
    /// A digest of some keys: see [`digests`](super::digests).
    Probe(Probe),
    /// The version from which on the sender's reports count for [settling](super::stability).
    FirstReport(Question),
    /// The version of each shard beyond which the receiver must not settle, or none.
    Ceilings(Vec<Version>),
    /// A request for the system clock, with the sender's monotonic time.
    Ping(u64),
    /// The progress of the transfer that the sender receives: see [`backpressure`](super::backpressure).
    Steps(u64),
    /// The weight of all writes that the transfer of a node behind the sender has permitted; 0 at its end.
    Credit(u64),
    /// True while the sender is short of memory, and asks the writers to wait.
    Pause(bool),
    /// The reply to a `Ping`: its time, and the system clock.
    Pong(u64, u64),
    /// The question of a [round](super::expiry::rounds), and its answer with the sender's time.
    Round(Question),
    RoundAnswer(u64, Question),
    Swim(&'a [u8]),
    Rights(RightsRequest),
    /// The question of a [quorum](super::quorum), and its answer.
    Question(Question),
    Answer(Question),
    Published(Part),
    Subscribers(SubscriberCounts),
}

/// A report of [`subscribers`](super::subscribers): its sender, its number, the counts that have changed, and
/// the nodes that are asked for all of theirs.
pub(crate) type SubscriberCounts = (NodeId, u64, Vec<(u32, Topic)>, Vec<NodeId>);

pub(crate) type Topic = (Subscription, Blob);

element! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) enum Subscription {
        Channel = 0,
        Pattern = 1,
        ShardChannel = 2,
    }
}

element! {
    /// A request for [rights](super::escrow) to a bounded counter.
    pub(crate) struct RightsRequest {
        pub(crate) key: Blob,
        pub(crate) missing: u64,
        /// The holder that needs them, and the rights that it has received so far.
        pub(crate) holder: ReplicaId,
        pub(crate) received: u64,
        pub(crate) node: NodeId,
        pub(crate) address: String,
    }
}

/// A version of a shard that the receiver must cover before it answers. The answer has the same
/// number, and the receiver's version.
#[derive(Clone)]
pub(crate) struct Question {
    pub(crate) number: u64,
    pub(crate) shard: usize,
    pub(crate) version: Version,
}

element! {
    /// A message for the subscribers of a channel.
    #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
    pub(crate) struct Message {
        pub(crate) channel: Blob,
        pub(crate) text: Blob,
        /// True if the message is for the subscribers of shard channels.
        pub(crate) is_shard: bool,
    }

    /// A part of a batch of [messages](super::messages).
    pub(crate) struct Part {
        pub(crate) sender: NodeId,
        /// One more than that of the sender's part before.
        pub(crate) number: u64,
        pub(crate) is_first: bool,
        pub(crate) is_last: bool,
        pub(crate) bytes: Blob,
    }
}

/// Returns the frame with a tag, or with the number of a link.
pub(super) fn tagged(tag: u8, mut content: Vec<u8>) -> Vec<u8> {
    content.reserve_exact(1);
    content.push(tag);
    content
}

impl<'a> Frame<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let fields = |question: &Question| (question.number, question.shard as u16, question.version.clone());
        match self {
            Frame::Link(link, bytes) => tagged(*link, bytes.to_vec()),
            Frame::Meshed(is_meshed) => tagged(MESHED, is_meshed.encode()),
            Frame::Probe(probe) => tagged(PROBE, probe.encode()),
            Frame::FirstReport(report) => tagged(FIRST_REPORT, fields(report).encode()),
            Frame::Ceilings(versions) => tagged(CEILINGS, versions.encode()),
            Frame::Steps(steps) => tagged(STEPS, steps.encode()),
            Frame::Credit(weight) => tagged(CREDIT, weight.encode()),
            Frame::Pause(is_on) => tagged(PAUSE, is_on.encode()),
            Frame::Ping(sent) => tagged(PING, sent.encode()),
            Frame::Pong(sent, time) => tagged(PONG, (*sent, *time).encode()),
            Frame::Round(question) => tagged(ROUND, fields(question).encode()),
            Frame::RoundAnswer(time, answer) => tagged(ROUND_ANSWER, (*time, fields(answer)).encode()),
            Frame::Swim(packet) => tagged(SWIM, packet.to_vec()),
            Frame::Rights(request) => tagged(RIGHTS, request.encode()),
            Frame::Question(question) => tagged(QUESTION, fields(question).encode()),
            Frame::Answer(answer) => tagged(ANSWER, fields(answer).encode()),
            Frame::Subscribers(report) => tagged(SUBSCRIBERS, report.encode()),
            Frame::Published(part) => tagged(PUBLISHED, part.encode()),
        }
    }

    /// Decodes a frame for a node with some shards. Returns `None` if it is malformed.
    pub(crate) fn decode(bytes: &'a [u8], shards: usize) -> Option<Self> {
        let (&tag, content) = bytes.split_last()?;
        // The shard comes from another program, and is used as an index.
        let checked = |(number, shard, version): (u64, u16, Version)| {
            Some(Question { number, shard: shard.into(), version }).filter(|question| question.shard < shards)
        };
        let question = || checked(Codec::decode(content).ok()?);
        Some(match tag {
            SUBSCRIBERS => Frame::Subscribers(Codec::decode(content).ok()?),
            PAUSE => Frame::Pause(Codec::decode(content).ok()?),
            CREDIT => Frame::Credit(Codec::decode(content).ok()?),
            CEILINGS => Frame::Ceilings(Codec::decode(content).ok()?),
            ..CEILINGS => Frame::Link(tag, content),
            MESHED => Frame::Meshed(Codec::decode(content).ok()?),
            STEPS => Frame::Steps(Codec::decode(content).ok()?),
            PROBE => Frame::Probe(Codec::decode(content).ok()?),
            FIRST_REPORT => Frame::FirstReport(question()?),
            PING => Frame::Ping(Codec::decode(content).ok()?),
            PONG => Codec::decode(content).map(|(sent, time)| Frame::Pong(sent, time)).ok()?,
            ROUND => Frame::Round(question()?),
            ROUND_ANSWER => {
                let (time, answer) = Codec::decode(content).ok()?;
                Frame::RoundAnswer(time, checked(answer)?)
            }
            SWIM => Frame::Swim(content),
            RIGHTS => Frame::Rights(Codec::decode(content).ok()?),
            QUESTION => Frame::Question(question()?),
            ANSWER => Frame::Answer(question()?),
            PUBLISHED => Frame::Published(Codec::decode(content).ok()?),
        })
    }
}
