//! Published messages: subscriptions, and delivery to the clients of this node and to other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use smallvec::SmallVec;

use super::observing::monitor_line;
use super::{Call, Command, Flags, Outcome, matches, no_subcommand, other, subcommands};
use crate::api::redis::client::{Clients, Session};
use crate::api::redis::reply::Reply;
use crate::cluster::wire::{MAX_PAYLOAD_BYTES, Subscription};
use crate::db::Db;
use crate::db::budget::{FREE_BYTES, size_of_all};
use crate::db::pubsub::{Message, PubSub};
use crate::keyspace::entry::Blob;

/// The time for which an iteration delivers the messages that no request has caused, and more for each receiver. Each takes a
/// system call in each iteration, so short steps for thousands would take far longer in all.
const DELIVERY_TIME: Duration = Duration::from_millis(3);
const TIME_PER_RECEIVER: Duration = Duration::from_micros(5);
/// The time after which a backlog is delivered at once. The frames of other nodes must not wait for long while clients write.
const MAX_BACKLOG_MILLIS: u64 = 500;
/// The number of messages for which an empty queue keeps room.
const MAX_SPARE_MESSAGES: usize = 1_024;

const fn subscription(name: &'static str, arity: i32, run: fn(&mut Call<'_>) -> Outcome) -> Command {
    other(name, arity, run).with(Flags::LISTENER).with(Flags::SUBSCRIPTION)
}

pub(super) const COMMANDS: &[Command] = &[
    subscription("subscribe", -2, |call| subscribe(call, &EXACT)),
    subscription("psubscribe", -2, |call| subscribe(call, &PATTERNS)),
    subscription("ssubscribe", -2, |call| subscribe(call, &SHARDS)),
    subscription("unsubscribe", -1, |call| unsubscribe(call, &EXACT)),
    subscription("punsubscribe", -1, |call| unsubscribe(call, &PATTERNS)),
    subscription("sunsubscribe", -1, |call| unsubscribe(call, &SHARDS)),
    other("publish", 3, |call| publish(call, false)).with(Flags::PUBLISH),
    other("spublish", 3, |call| publish(call, true)).with(Flags::PUBLISH),
    other("pubsub", -2, pubsub).subcommands(subcommands::PUBSUB),
];

/// One of the three kinds of subscriptions.
struct Subscriptions {
    kind: Subscription,
    /// The first words of the messages that confirm a beginning and an end.
    words: [&'static [u8]; 2],
    all: fn(&mut PubSub) -> &mut BTreeMap<Blob, BTreeSet<usize>>,
    own: fn(&mut Session) -> &mut BTreeSet<Blob>,
    count: fn(&Session) -> usize,
}

const EXACT: Subscriptions = Subscriptions {
    kind: Subscription::Channel,
    words: [b"subscribe", b"unsubscribe"],
    all: |channels| &mut channels.exact,
    own: |session| &mut session.channels,
    count: Session::subscriptions,
};
const PATTERNS: Subscriptions = Subscriptions {
    kind: Subscription::Pattern,
    words: [b"psubscribe", b"punsubscribe"],
    all: |channels| &mut channels.patterns,
    own: |session| &mut session.patterns,
    count: Session::subscriptions,
};
const SHARDS: Subscriptions = Subscriptions {
    kind: Subscription::ShardChannel,
    words: [b"ssubscribe", b"sunsubscribe"],
    all: |channels| &mut channels.shards,
    own: |session| &mut session.shard_channels,
    count: |session| session.shard_channels.len(),
};

fn subscribe(call: &mut Call<'_>, kind: &Subscriptions) -> Outcome {
    // With RESP2, messages would look like the answers of the transaction.
    if call.session.is_in_transaction && !call.reply.is_resp3 {
        return Err(format!("ERR '{}' command is not allowed in a transaction", call.word(0)).into());
    }
    // The leader would not learn of the subscriber, and `PUBLISH` would not count it.
    if call.db.is_strong() && call.args.iter().any(|name| name.len() > MAX_PAYLOAD_BYTES) {
        return Err(format!("ERR a channel on the strong port has at most {MAX_PAYLOAD_BYTES} bytes").into());
    }
    // A full node still accepts a few ordinary subscriptions.
    let size = size_of_all(call.args);
    if size.saturating_mul(1 + (kind.count)(call.session)) > FREE_BYTES {
        call.db.claim(|_| size)?;
    }
    // A new subscriber must not get earlier messages. The requests of others have waited for those.
    if call.db.pubsub.backlog > 0 {
        deliver_all(call.db, call.clients);
    }
    for channel in &call.args[1..] {
        let name = Blob::from(*channel);
        (kind.own)(call.session).insert(name.clone());
        let subscribers = (kind.all)(&mut call.db.pubsub).entry(name.clone()).or_default();
        subscribers.insert(call.session.slot);
        call.db.cluster.set_subscribers(kind.kind, &name, subscribers.len());
        confirm(call, kind.words[0], Some(channel), kind);
    }
    Ok(())
}

fn confirm(call: &mut Call<'_>, word: &[u8], channel: Option<&[u8]>, kind: &Subscriptions) {
    call.reply.push(3);
    call.reply.bulk(word);
    call.reply.maybe(channel);
    call.reply.number((kind.count)(call.session));
}

fn unsubscribe(call: &mut Call<'_>, kind: &Subscriptions) -> Outcome {
    let named: Vec<Blob> = match &call.args[1..] {
        [] => (kind.own)(call.session).iter().cloned().collect(),
        named => named.iter().map(|channel| (*channel).into()).collect(),
    };
    // As in Redis, there is at least one confirmation.
    if named.is_empty() {
        confirm(call, kind.words[1], None, kind);
    }
    for channel in &named {
        (kind.own)(call.session).remove(channel);
        leave(call.db, kind, channel, call.session.slot);
        confirm(call, kind.words[1], Some(channel), kind);
    }
    Ok(())
}

fn leave(db: &mut Db, kind: &Subscriptions, channel: &Blob, slot: usize) {
    let all = (kind.all)(&mut db.pubsub);
    if let Some(subscribers) = all.get_mut(channel) {
        subscribers.remove(&slot);
        db.cluster.set_subscribers(kind.kind, channel, subscribers.len());
        // `PUBSUB CHANNELS` lists only channels with subscribers.
        if subscribers.is_empty() {
            all.remove(channel);
        }
    }
}

fn publish(call: &mut Call<'_>, is_shard: bool) -> Outcome {
    let message = Message { channel: call.args[1].into(), text: call.args[2].into(), is_shard };
    // As in a cluster of Redis, the answer counts the receivers at this node. The strong port is one server.
    let others = if call.db.is_strong() { other_receivers(call.db, &message) } else { 0 };
    call.reply.number(call.db.pubsub.receivers(&message).count() + others);
    call.db.publish(message);
    Ok(())
}

/// Returns the number of clients that receive a message on the other nodes.
fn other_receivers(db: &Db, Message { channel, is_shard, .. }: &Message) -> usize {
    if *is_shard {
        return db.cluster.other_subscribers(Subscription::ShardChannel, channel);
    }
    let patterns =
        candidates(channel, |prefix| db.cluster.other_subscriptions(Subscription::Pattern, prefix));
    let matching = patterns.filter(|(pattern, _)| matches(pattern, channel)).map(|(_, count)| count);
    db.cluster.other_subscribers(Subscription::Channel, channel) + matching.sum::<usize>()
}

/// Returns each pattern that may match a channel once. `starting_with` finds the patterns with a prefix.
///
/// The bytes before the first wildcard of a pattern begin every channel that it matches. So this descends the sorted
/// patterns like a trie, and thousands such as `user:7:*` cost as much as one.
fn candidates<I: Iterator>(
    channel: &[u8],
    starting_with: impl Fn(Blob) -> I,
) -> impl Iterator<Item = I::Item> {
    const WILDCARDS: &[u8] = b"*?[\\";
    const MAX_DEPTH: usize = 128;
    /// The number of patterns that it is faster to match than to search.
    const FEW: usize = 16;

    let mut groups = SmallVec::<I, 1>::new();
    for len in 0..=channel.len() {
        let prefix = &channel[..len];
        let next = channel.get(len).filter(|next| len < MAX_DEPTH && !WILDCARDS.contains(next));
        if next.is_none() || starting_with(prefix.into()).nth(FEW).is_none() {
            groups.push(starting_with(prefix.into()));
            break;
        }
        groups.extend(WILDCARDS.iter().map(|wildcard| starting_with([prefix, &[*wildcard]].concat().into())));
    }
    groups.into_iter().flatten()
}

impl PubSub {
    fn patterns_starting_with(&self, prefix: Blob) -> impl Iterator<Item = (&Blob, &BTreeSet<usize>)> {
        self.patterns.range(prefix.clone()..).take_while(move |(pattern, _)| pattern.starts_with(&prefix))
    }

    /// Returns the clients that receive a message. Those that subscribe to a pattern come with it.
    fn receivers<'a>(&'a self, message: &'a Message) -> impl Iterator<Item = (usize, Option<&'a Blob>)> {
        let exact = if message.is_shard { &self.shards } else { &self.exact };
        let exact = exact.get(&message.channel).into_iter().flatten().map(|slot| (*slot, None));
        // As in Redis, patterns do not apply to shard channels.
        let patterns = candidates(&message.channel, |prefix| self.patterns_starting_with(prefix))
            .filter(|(pattern, _)| !message.is_shard && matches(pattern, &message.channel));
        exact
            .chain(patterns.flat_map(|(pattern, slots)| slots.iter().map(move |slot| (*slot, Some(pattern)))))
    }
}

/// Delivers the requests that monitors see, and as many messages as were queued since the last call. The client whose
/// request is being executed is taken out of the others, so its slot and its reply come separately.
pub(in crate::api::redis) fn deliver(db: &mut Db, clients: &mut Clients, own: Option<(usize, &mut Reply)>) {
    let backlog = db.pubsub.backlog;
    deliver_until(db, clients, own, |left, _| left <= backlog);
}

/// Delivers messages for some time, and leaves the others as the [backlog](PubSub::backlog). One that exists gets shorter.
pub(in crate::api::redis) fn deliver_some(db: &mut Db, clients: &mut Clients) {
    let (backlog, now, mut begun) = (db.pubsub.backlog, db.cluster.uptime(), None);
    if backlog == 0 {
        db.pubsub.backlog_since = now;
    } else if now > db.pubsub.backlog_since + MAX_BACKLOG_MILLIS {
        return deliver_all(db, clients);
    }
    deliver_until(db, clients, None, |left, receivers| {
        let time = DELIVERY_TIME + TIME_PER_RECEIVER * receivers as u32;
        (backlog == 0 || left < backlog) && begun.get_or_insert_with(Instant::now).elapsed() > time
    });
}

fn deliver_all(db: &mut Db, clients: &mut Clients) {
    deliver_until(db, clients, None, |_, _| false);
}

/// Delivers messages in their order. `may_stop` gets the number of those that are left, and that of the clients with something to send.
#[inline]
fn deliver_until(
    db: &mut Db,
    clients: &mut Clients,
    mut own: Option<(usize, &mut Reply)>,
    mut may_stop: impl FnMut(usize, usize) -> bool,
) {
    let mut send = |clients: &mut Clients, slot: usize, write: &dyn Fn(&mut Reply)| match &mut own {
        Some((own, reply)) if *own == slot => write(reply),
        _ => clients.reply(slot).into_iter().for_each(write),
    };
    while let Some((client, words)) = db.pubsub.observed.pop_front() {
        let line = monitor_line(&client, &words);
        db.pubsub.monitors.iter().for_each(|slot| send(clients, *slot, &|reply| reply.put(&line)));
    }
    if db.pubsub.messages.is_empty() && !db.keys.has_notifications() {
        return;
    }
    // A script may have left millions of notifications, so each becomes a message only when another one leaves.
    let mut notifications = db.take_notifications();
    let pubsub = &mut db.pubsub;
    pubsub.messages.extend(notifications.next());
    while !may_stop(pubsub.messages.len(), clients.replied.len())
        && let Some(message) = pubsub.messages.pop_front()
    {
        for (slot, pattern) in pubsub.receivers(&message) {
            send(clients, slot, &|reply| reply.message(&message, pattern));
        }
        pubsub.messages.extend(notifications.next());
    }
    pubsub.messages.extend(notifications);
    pubsub.backlog = pubsub.messages.len();
    if pubsub.backlog == 0 {
        pubsub.messages.shrink_to(MAX_SPARE_MESSAGES);
    }
}

impl Reply {
    fn message(&mut self, message: &Message, pattern: Option<&Blob>) {
        self.push(3 + usize::from(pattern.is_some()));
        self.bulk(match (message.is_shard, pattern) {
            (true, _) => b"smessage",
            (false, None) => b"message",
            (false, Some(_)) => b"pmessage",
        });
        pattern.into_iter().chain([&message.channel, &message.text]).for_each(|bytes| self.bulk(bytes));
    }
}

impl Session {
    /// Ends the subscriptions and the waits of the client.
    pub(in crate::api::redis) fn forget(&mut self, db: &mut Db) {
        // A later client may get the same slot, and must not receive these messages.
        for kind in [&EXACT, &PATTERNS, &SHARDS] {
            for channel in std::mem::take((kind.own)(self)) {
                leave(db, kind, &channel, self.slot);
            }
        }
        db.pubsub.monitors.remove(&self.slot);
        self.unblock(db);
        if self.step.is_some() {
            db.cancel(self.ticket());
        }
    }
}

/// Returns the channels or patterns that have subscribers on any node.
fn subscribed<'a>(db: &'a mut Db, kind: &Subscriptions) -> BTreeSet<&'a Blob> {
    let others = db.cluster.other_subscriptions(kind.kind, Blob::EMPTY).map(|(name, _)| name);
    (kind.all)(&mut db.pubsub).keys().chain(others).collect()
}

fn pubsub(call: &mut Call<'_>) -> Outcome {
    let what = call.word(1);
    let kind = if what.starts_with("shard") { &SHARDS } else { &EXACT };
    match (what.as_str(), &call.args[2..]) {
        ("channels" | "shardchannels", patterns @ ([] | [_])) => {
            let pattern = patterns.first().copied().unwrap_or(b"*");
            let found = subscribed(call.db, kind).into_iter().filter(|channel| matches(pattern, channel));
            call.reply.bulks(&found.collect::<Vec<_>>());
        }
        ("numsub" | "shardnumsub", named) => {
            call.reply.list(named.len() * 2);
            for channel in named {
                let own = (kind.all)(&mut call.db.pubsub).get(*channel).map_or(0, BTreeSet::len);
                call.reply.bulk(channel);
                call.reply.number(own + call.db.cluster.other_subscribers(kind.kind, channel));
            }
        }
        ("numpat", []) => call.reply.number(call.db.pubsub.patterns.len() + call.db.cluster.other_patterns()),
        _ => return no_subcommand(call),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_patterns(patterns: impl Iterator<Item = Vec<u8>>) -> PubSub {
        PubSub { patterns: patterns.map(|it| (it.into(), [0].into())).collect(), ..PubSub::default() }
    }

    #[test]
    fn a_message_reaches_each_matching_pattern_once() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut text =
            || (0..random.usize(..7)).map(|_| b"aaabbb*?[]\\"[random.usize(..11)]).collect::<Vec<_>>();
        let pubsub = with_patterns((0..3_000).map(|_| text()));
        for _ in 0..300 {
            let message = Message { channel: text().into(), text: Blob::EMPTY, is_shard: false };
            let mut found: Vec<_> = pubsub.receivers(&message).filter_map(|(_, pattern)| pattern).collect();
            found.sort_unstable();
            assert!(found.into_iter().eq(pubsub.patterns.keys().filter(|it| matches(it, &message.channel))));
        }
    }

    #[test]
    fn patterns_with_other_prefixes_are_not_matched() {
        let pubsub = with_patterns((0..10_000).map(|n| format!("user:{n}:*").into()));
        assert_eq!(candidates(b"user:77:mail", |prefix| pubsub.patterns_starting_with(prefix)).count(), 1);
    }
}
