//! Messages for clients: published ones, keyspace notifications, and the requests that monitors see.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::watchers::Watchers;
use super::{Db, Role};
pub(crate) use crate::cluster::wire::Message;
use crate::cluster::wire::Subscription;
use crate::keyspace::database::{Database, name_of};
use crate::keyspace::entry::Blob;
use crate::keyspace::events::Notification;

/// The subscribers, by the slots of their connections, and the messages that are not delivered yet.
#[derive(Default)]
pub(crate) struct PubSub {
    pub(crate) exact: BTreeMap<Blob, BTreeSet<usize>>,
    pub(crate) patterns: BTreeMap<Blob, BTreeSet<usize>>,
    pub(crate) shards: BTreeMap<Blob, BTreeSet<usize>>,
    pub(crate) messages: VecDeque<Message>,
    /// True if messages were skipped. The present subscribers are disconnected then, so that they notice.
    pub(crate) has_gap: bool,
    /// The clients that receive all requests.
    pub(crate) monitors: BTreeSet<usize>,
    /// The requests for them: the database and the client of each, and its words.
    pub(crate) observed: VecDeque<(String, Vec<Blob>)>,
    pub(crate) watchers: Watchers,
}

impl Db {
    /// Queues a message for its subscribers, here and on the other nodes.
    pub(crate) fn publish(&mut self, message: Message) {
        if let Role::Draft(messages) = &mut self.role {
            return messages.push(message);
        }
        self.cluster.broadcast(&message);
        self.deliver(message);
    }

    /// Queues a message for its subscribers on this node, after the notifications of earlier writes.
    pub(super) fn deliver(&mut self, message: Message) {
        let notifications = self.take_notifications();
        self.pubsub.messages.extend(notifications.chain([message]));
    }

    /// Takes the queued messages, and then the pending keyspace notifications. A script may have left millions of
    /// these, so each becomes a message only when it is delivered.
    pub(crate) fn take_messages(&mut self) -> impl Iterator<Item = Message> + use<> {
        std::mem::take(&mut self.pubsub.messages).into_iter().chain(self.take_notifications())
    }

    fn take_notifications(&mut self) -> impl Iterator<Item = Message> + use<> {
        // Those of a draft go into the log, as its messages do.
        let pending =
            if let Role::Draft(_) = self.role { Vec::new() } else { self.keys.take_notifications() };
        // The letters K and E in the setting enable the two kinds of channels.
        let [by_key, by_event] = b"KE".map(|class| self.keys.notified_classes().contains(&class));
        pending.into_iter().flat_map(move |Notification { event, key, .. }| {
            let (database, key, event) = (Database::of(&key), name_of(&key), event.as_bytes());
            let message = |kind: &str, about: &[u8], text: &[u8]| {
                let channel = [format!("__{kind}@{database}__:").as_bytes(), about].concat().into();
                Message { channel, text: text.into(), is_shard: false }
            };
            let keyspace = by_key.then(|| message("keyspace", key, event));
            keyspace.into_iter().chain(by_event.then(|| message("keyevent", event, key)))
        })
    }

    /// Estimates the number of clients that receive the notifications for all keys, on this node and on the others.
    pub(super) fn notified_clients(&self) -> usize {
        const MAX_NAMES: usize = 64;

        let count = |kind, own: &BTreeMap<Blob, BTreeSet<usize>>, prefix: &[u8]| {
            let own = own.range(Blob::from(prefix)..).take_while(|(name, _)| name.starts_with(prefix));
            let own = own.take(MAX_NAMES).map(|(_, slots)| slots.len());
            let others = self.cluster.other_subscriptions(kind, prefix.into());
            own.chain(others.take(MAX_NAMES).map(|(_, count)| count)).fold(0, usize::saturating_add)
        };
        let patterns = |prefix| count(Subscription::Pattern, &self.pubsub.patterns, prefix);
        count(Subscription::Channel, &self.pubsub.exact, b"__keyevent@") + patterns(b"__key") + patterns(b"*")
    }

    /// Queues a request that was executed for the monitors, if there are any.
    pub(crate) fn observe(&mut self, database: Database, client: &str, words: &[&[u8]]) {
        if !self.pubsub.monitors.is_empty() {
            self.pubsub.observed.push_back((
                format!("{database} {client}"),
                words.iter().map(|word| (*word).into()).collect(),
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::keyspace::Keyspace;
    use crate::keyspace::entry::StringValue;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn a_purge_takes_shorter_steps_for_many_subscribers() {
        for (channel, longest) in [("chat", 1_000), ("__keyevent@0__:expired", 25)] {
            let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
            db.pubsub.exact.insert(channel.as_bytes().into(), (0..2_000).collect());
            let deadline = db.keys.now() + 1;
            for n in 0..1_200_u32 {
                db.keys.set_string(n.to_string().as_bytes(), StringValue::new(&b"x"[..], deadline));
            }
            db.resume();
            db.set_time(10, deadline + 10);
            let steps: Vec<_> = (10..80)
                .map(|uptime| {
                    let before = db.keys.stored();
                    db.tick(deadline + uptime, [uptime; 2]);
                    db.resume();
                    before - db.keys.stored()
                })
                .collect();
            assert_eq!((steps.iter().max(), db.keys.stored()), (Some(&longest), 0), "{channel}");
        }
    }
}
