//! The requests of a pipeline share their quorums (group commit).
//!
//! ```text
//! SET a   GET b   SET c   PING
//! ^ read quorum         ^ write quorum, then the three answers
//! ```
//!
//! A read quorum counts for each request that had arrived when it began. The answers stay in the reply
//! until one write quorum has confirmed all writes among them. With shards, each request has its own quorums.

use std::ops::Range;

use smallvec::SmallVec;

use super::client::{Session, Silence, Step};
use super::commands::{Args, Command, find};
use super::error::ErrorReply;
use super::reply::Reply;
use crate::cluster::quorum::{Consistency, Outcome};
use crate::db::Db;
use crate::error::Error;

impl Session {
    /// Returns true if a request shares its quorums with its neighbours. Earlier answers must not wait for one that blocks.
    pub(super) fn shares_quorums(&self, db: &Db, args: Args<'_>) -> bool {
        // A request for a bounded counter uses no shard, and has no quorums.
        let has_quorums =
            |it: &Command| it.accepts(args) && !it.shards_of(db.keys.sharding(), args).is_empty();
        self.level != Consistency::One
            && db.keys.has_one_log()
            && self.transaction.is_none()
            && self.silence == Silence::Off
            && (args.first().and_then(|name| find(name)))
                .is_some_and(|it| it.uses_keys() && !it.may_block() && has_quorums(it))
    }

    /// Begins the write quorum for the answers that wait, unless the last request is still running.
    pub(super) fn confirm_pipeline(&mut self, db: &mut Db) {
        if !self.unconfirmed.is_empty() && self.step.is_none() {
            db.confirm(self.ticket(), &mut self.request(SmallVec::from([0])));
            self.step = Some(Step::Confirm);
        }
    }

    /// Releases the answers. If too few nodes have the writes, an error replaces the answer of each.
    pub(super) fn handle_confirmation(&mut self, outcome: Outcome, reply: &mut Reply) {
        let writes = std::mem::take(&mut self.unconfirmed);
        let Some(shortfall) = outcome.shortfall else { return };
        let (error, answers) =
            (ErrorReply::from(Error::Unconfirmed(shortfall)), std::mem::take(&mut reply.bytes));
        let mut at = 0;
        for Range { start, end } in writes {
            reply.bytes.extend(&answers[at..start]);
            reply.error(&error);
            at = end;
        }
        reply.bytes.extend(&answers[at..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Shortfall;

    #[test]
    fn without_a_quorum_only_the_answers_of_writes_become_errors() {
        let mut session = Session { unconfirmed: vec![4..9, 13..17], ..Session::default() };
        let mut reply = Reply { bytes: b":0\r\n+OK\r\n:1\r\n:2\r\n:3\r\n".into(), ..Reply::default() };
        let shortfall = Some(Box::new(Shortfall::EngineTimeout));
        session.handle_confirmation(Outcome { answered: 0, shortfall }, &mut reply);
        let answers = str::from_utf8(&reply.bytes).unwrap().lines().filter_map(|line| line.split(' ').next());
        assert!(answers.eq([":0", "-NOQUORUM", ":1", "-NOQUORUM", ":3"]) && session.unconfirmed.is_empty());
    }
}
