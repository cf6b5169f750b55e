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
        self.publish_notifications();
        self.pubsub.messages.push_back(message);
    }

    /// Queues the pending keyspace notifications for their subscribers.
    pub(crate) fn publish_notifications(&mut self) {
        // Those of a draft go into the log, as its messages do.
        if let Role::Draft(_) = self.role {
            return;
        }
        for Notification { event, key, .. } in self.keys.take_notifications() {
            let (database, key) = (Database::of(&key), name_of(&key));
            // The letters K and E in the setting enable these two kinds of channels.
            let kinds =
                [(b'K', "keyspace", key, event.as_bytes()), (b'E', "keyevent", event.as_bytes(), key)];
            for (class, name, about, text) in kinds {
                if self.keys.notified_classes().contains(&class) {
                    let channel = [format!("__{name}@{database}__:").as_bytes(), about].concat().into();
                    self.pubsub.messages.push_back(Message { channel, text: text.into(), is_shard: false });
                }
            }
        }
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
