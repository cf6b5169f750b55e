//! The requests of a node's own clients that have no answer yet.

use std::collections::{BTreeMap, BTreeSet};

use crate::db::proposal::{Request, RequestId, Write};
use crate::db::waits::{Waits, Wake};
use crate::error::Error;
use crate::storage::strong::random_id;
use crate::ticket::Ticket;

/// The maximum size of one request, and of all that wait, in bytes.
const MAX_REQUEST_BYTES: usize = 16 << 20;
const MAX_WAITING_BYTES: usize = 128 << 20;
const MAX_WAITING: usize = 8_192;
/// The time after which a read is sent again, in milliseconds.
const READ_INTERVAL: u64 = 1_000;

pub(super) struct Requests {
    /// The id of the last request. Entries of an earlier start must not answer those of this one.
    last: RequestId,
    all: BTreeMap<u64, Pending>,
    unsent: BTreeSet<u64>,
    bytes: usize,
}

struct Pending {
    ticket: Ticket,
    request: Request,
    deadline: u64,
    /// The monotonic time at which it was sent in the present epoch.
    sent_at: Option<u64>,
    is_withdrawn: bool,
}

impl Pending {
    fn may_be_done(&self) -> bool {
        self.sent_at.is_some() && self.request.write.is_some()
    }
}

impl Requests {
    pub(super) fn new() -> Self {
        Requests { last: (random_id(), 0), all: BTreeMap::new(), unsent: BTreeSet::new(), bytes: 0 }
    }

    pub(super) fn add(&mut self, ticket: Ticket, write: Option<Write>, deadline: u64) -> Result<(), Error> {
        self.last.1 += 1;
        let request = Request { id: self.last, write };
        if request.size() > MAX_REQUEST_BYTES {
            return Err(Error::EntryTooLarge);
        }
        if self.all.len() >= MAX_WAITING || self.bytes + request.size() > MAX_WAITING_BYTES {
            return Err(Error::Busy);
        }
        self.bytes += request.size();
        self.all
            .insert(self.last.1, Pending { ticket, request, deadline, sent_at: None, is_withdrawn: false });
        self.unsent.insert(self.last.1);
        Ok(())
    }

    /// Takes a request that has its answer, if it is one of these.
    pub(super) fn remove(&mut self, (run, number): RequestId) -> Option<Ticket> {
        let pending = (run == self.last.0).then(|| self.all.remove(&number))??;
        self.unsent.remove(&number);
        self.bytes -= pending.request.size();
        Some(pending.ticket)
    }

    /// Returns the requests that were not sent in this epoch.
    pub(super) fn send(&mut self, now: u64) -> Vec<Request> {
        let send = |number| {
            let pending = self.all.get_mut(&number)?;
            pending.sent_at = Some(now);
            Some(pending.request.clone())
        };
        std::mem::take(&mut self.unsent).into_iter().filter_map(send).collect()
    }

    /// All entries of the earlier epochs are applied, so the requests that still wait were not done.
    pub(super) fn begin_epoch(&mut self, waits: &mut Waits) {
        self.resend(|_| true);
        self.drop_withdrawn(waits);
    }

    /// A snapshot has replaced entries that may have had answers.
    pub(super) fn skip_entries(&mut self, waits: &mut Waits) {
        self.fail(Pending::may_be_done, waits);
        self.resend(|_| true);
    }

    pub(super) fn withdraw(&mut self, ticket: Ticket) {
        let own = self.all.values_mut().filter(|pending| pending.ticket == ticket);
        own.for_each(|pending| pending.is_withdrawn = true);
    }

    pub(super) fn drop_withdrawn(&mut self, waits: &mut Waits) {
        if !self.unsent.is_empty() {
            self.fail(|pending| pending.is_withdrawn && pending.sent_at.is_none(), waits);
        }
    }

    pub(super) fn postpone(&mut self, millis: u64) {
        self.all.values_mut().for_each(|pending| pending.deadline = pending.deadline.saturating_add(millis));
    }

    pub(super) fn expire(&mut self, now: u64, waits: &mut Waits) {
        self.fail(|pending| pending.deadline <= now, waits);
        let is_late = |at: u64| at + READ_INTERVAL <= now;
        self.resend(|pending| pending.request.write.is_none() && pending.sent_at.is_some_and(is_late));
    }

    fn resend(&mut self, is_due: impl Fn(&Pending) -> bool) {
        for (number, pending) in self.all.iter_mut().filter(|(_, pending)| is_due(pending)) {
            pending.sent_at = None;
            self.unsent.insert(*number);
        }
    }

    fn fail(&mut self, is_over: impl Fn(&Pending) -> bool, waits: &mut Waits) {
        let over = self.all.values().filter(|pending| is_over(pending));
        for (id, may_be_done) in over.map(|it| (it.request.id, it.may_be_done())).collect::<Vec<_>>() {
            let error = if may_be_done { Error::Unknown } else { Error::NoLeader };
            self.remove(id)
                .into_iter()
                .for_each(|ticket| waits.wake(ticket, Wake::Decided(Err(error.clone()))));
        }
    }
}
