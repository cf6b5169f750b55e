//! Messages for clients: published ones, keyspace notifications, and the requests that monitors see.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::watchers::Watchers;
use super::{Db, Role};
pub(crate) use crate::cluster::wire::Message;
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
    /// The number of those that an iteration has had no time for. Until they are delivered, the work that would add many more
    /// waits: frames of other nodes, merges, eviction and the purge. So do the requests of subscribers, which must follow them.
    pub(crate) backlog: usize,
    /// The monotonic time at which the backlog began.
    pub(crate) backlog_since: u64,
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

    /// Returns the number of messages and notifications since the last delivery.
    pub(crate) fn new_messages(&self) -> usize {
        self.pubsub.messages.len() - self.pubsub.backlog + self.keys.notified_keys().len()
    }

    /// Takes the pending keyspace notifications, as messages.
    pub(crate) fn take_notifications(&mut self) -> impl Iterator<Item = Message> + use<> {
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
