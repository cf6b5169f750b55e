//! Submits the work of a handler to the [pipeline](crate::db::request).

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, Uri};

use super::request::Request;
use super::request_parts::RequestParts;
use super::session_token::SessionToken;
use super::{ApiError, Node};
use crate::db::Db;
use crate::db::request::{self, Operation};
use crate::db::waits::Condition;
use crate::error::Error;
use crate::jetstream::ShardPin;
use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::Blob;

/// The shortest wait for shards. Even open ones take an iteration of the event loop.
const MIN_LOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// The work of a handler, and then its outcome.
struct Work<F, R> {
    run: Option<F>,
    outcome: Option<Result<R, ApiError>>,
    token: SessionToken,
    requests: Arc<[Request]>,
    key: Option<Blob>,
    is_write: bool,
    /// The method and the path for monitors, unless an earlier part of the request has shown them.
    line: Option<(Method, Uri)>,
}

impl<F: FnOnce(&mut Db) -> Result<R, ApiError>, R> Operation for Work<F, R> {
    fn would_reset(&self, db: &Db) -> bool {
        self.requests.iter().any(|request| request.would_reset(db))
    }

    fn missing_context(&self, db: &Db, shards: &[usize]) -> Option<Condition> {
        if self.token.is_met(db, shards) {
            return None;
        }
        let (token, shards) = (self.token.clone(), shards.to_vec());
        Some(Box::new(move |db| token.is_met(db, &shards)))
    }

    fn keys(&self) -> Option<Vec<Blob>> {
        let keys: Vec<Blob> =
            self.requests.iter().map(|request| request.key().into()).chain(self.key.clone()).collect();
        (!keys.is_empty()).then_some(keys)
    }

    fn expired_target(&self, keys: &Keyspace) -> Option<&[u8]> {
        // Any request of a batch may make all of it fail.
        let [request] = &*self.requests else { return None };
        Some(request.key()).filter(|key| request.creates_key() && keys.has_large_expired_value(key))
    }

    fn is_write(&self) -> bool {
        self.is_write
    }

    fn run(&mut self, db: &mut Db, shards: &[usize]) -> bool {
        let writes = db.keys.writes();
        self.outcome = self.run.take().map(|run| run(db));
        let is_ok = matches!(self.outcome, Some(Ok(_)));
        if let Some((method, uri)) = &self.line {
            db.observe(Database::default(), "http", &[method.as_str().as_bytes(), uri.path().as_bytes()]);
        }
        // The token must include the events that were just added.
        self.token.touch(db, shards);
        // A write that has changed nothing may repeat one that only this node has. An error confirms
        // nothing, except that of a batch which was executed and has too long an answer.
        self.is_write && (is_ok || db.keys.writes() != writes)
    }

    fn handle_removed(&mut self, db: &mut Db, shards: &[usize]) {
        self.token.touch(db, shards);
    }
}

impl Node {
    /// Runs `work` on the data, at the level that the client asks for. The returned token includes what
    /// the client has seen now in the given shards.
    pub(super) async fn run<R: Send + 'static>(
        &self,
        parts: &RequestParts,
        shards: &[usize],
        work: impl FnOnce(&mut Db) -> Result<R, ApiError> + Send + 'static,
    ) -> Result<(R, SessionToken), ApiError> {
        if self.is_strong {
            // Only reads come this way. Any later state of the keys is as good as that of their entry.
            self.handle().decide(None, parts.max_wait).await?;
            return Ok((self.handle().run(work).await??, parts.token.clone()));
        }
        let work = Work {
            run: Some(work),
            outcome: None,
            token: parts.token.clone(),
            requests: parts.requests.clone(),
            key: parts.key.clone(),
            is_write: !parts.method.is_safe(),
            line: parts.observed.set(()).ok().map(|()| (parts.method.clone(), parts.uri.clone())),
        };
        let mut request =
            request::Request::new(shards.into(), parts.level, parts.max_wait.as_millis() as u64);
        request.load_timeout = load_timeout(parts);
        request.hold_timeout = parts.params.timeout_ms;
        let work = self.handle().submit(request, work).await?;
        match work.outcome.ok_or(Error::Stopped)? {
            Ok(value) => Ok((value, work.token)),
            // It may tell the client something about the data.
            Err(error) => Err(error.with_header(work.token.header())),
        }
    }

    /// Opens shards for several calls of [`run`](Self::run).
    pub(super) async fn open(&self, parts: &RequestParts, shards: &[usize]) -> Result<ShardPin, ApiError> {
        Ok(self.handle().open(shards, load_timeout(parts)).await?)
    }
}

fn load_timeout(parts: &RequestParts) -> Option<Duration> {
    parts.params.timeout_ms.map(|_| parts.max_wait.max(MIN_LOAD_TIMEOUT))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::keyspace::Keyspace;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn a_refused_write_has_no_write_quorum() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let mut confirms = |run: fn(&mut Db) -> Result<(), ApiError>| {
            let (run, outcome, (token, requests)) = (Some(run), None, Default::default());
            Work { run, outcome, token, requests, key: None, is_write: true, line: None }.run(&mut db, &[])
        };
        assert!(confirms(|_| Ok(())));
        assert!(!confirms(|_| Err(ApiError::too_long())));
        assert!(confirms(|db| {
            db.keys.increment(b"written before the error", 1)?;
            Err(ApiError::too_long())
        }));
    }
}
