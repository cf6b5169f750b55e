//! The requests of applications, and the checker of what the store promises them about expiry,
//! counters and stock.
//!
//! The checker sees only requests and answers. A request for a session reads the key before and after
//! its write, in the same transaction. Some promises lapse if a write takes long to spread; the
//! checker knows that a write has spread once a *probe* that began after it has ended.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::sandbox::now;

pub(crate) const NEVER: Duration = Duration::MAX;
/// The most by which the time of a node may differ from the true one.
pub(crate) const MAX_SKEW: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pattern {
    /// A value that is prolonged, made permanent, deleted, and created again.
    Session(Session),
    /// `INCR`, and `EXPIRE` if that has created the key.
    Limiter,
    /// `INCR`, and now and then `GETDEL` or `DEL`.
    Counter,
    /// A bounded counter.
    Stock,
}

impl Pattern {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Pattern::Session(Session { access: Access::Quorum, .. }) => "sessions at quorum",
            Pattern::Session(Session { access: Access::Pinned(_), .. }) => "pinned sessions",
            Pattern::Session(Session { access: Access::Any, .. }) => "concurrent sessions",
            Pattern::Limiter => "limiters",
            Pattern::Counter => "counters",
            Pattern::Stock => "stock",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Session {
    pub(crate) is_hash: bool,
    pub(crate) access: Access,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// Any node at `quorum`. Each request sees the one before.
    Quorum,
    /// Always this node, at `one`. Each request sees the one before.
    Pinned(usize),
    /// Any node at `one`, so writes may be concurrent.
    Any,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) tag: usize,
    pub(crate) pattern: Pattern,
    pub(crate) number: u128,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Key { tag, pattern, number } = self;
        match pattern {
            Pattern::Session(Session { is_hash: true, access }) => {
                write!(f, "{{{tag}}}hash:{access:?}:{number}")
            }
            Pattern::Session(Session { access, .. }) => write!(f, "{{{tag}}}text:{access:?}:{number}"),
            _ => write!(f, "{{{tag}}}{pattern:?}:{number}"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    /// Sets a text, or a field of a hash. Without a time to live it keeps the deadline.
    Write {
        field: char,
        value: u32,
        ttl: Option<Duration>,
    },
    Expire(Duration),
    Persist,
    Delete,
    Add(i64),
    /// `GETDEL`.
    Drain,
    Sell(i64),
}

/// A key as a client reads it. A missing key has no fields, and the deadline [`NEVER`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) fields: BTreeMap<char, i64>,
    pub(crate) deadline: Duration,
}

impl Entry {
    /// The field that stands for a text or a number.
    pub(crate) const TEXT: char = '=';
    const MISSING: Entry = Entry { fields: BTreeMap::new(), deadline: NEVER };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Entry {
        before: Entry,
        after: Entry,
    },
    Number(i64),
    Stock {
        count: i64,
        here: i64,
    },
    /// Nothing was done.
    Refused(String),
    /// The request may take effect at any time, or never.
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) action: Action,
    /// The node, and the number of times that its data had been replaced.
    pub(crate) disk: (usize, usize),
    pub(crate) is_quorum: bool,
    pub(crate) time: Range<Duration>,
    pub(crate) answer: Answer,
}

impl Request {
    pub(crate) fn has_created(&self) -> bool {
        self.action == Action::Add(1) && self.answer == Answer::Number(1)
    }

    fn is_acknowledged(&self) -> bool {
        !matches!(self.answer, Answer::Refused(_) | Answer::Unknown)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    /// A value is gone, or partly gone, before its deadline.
    Lost,
    /// A value or its deadline is not the one that was written last.
    Changed,
    /// A value can be read after its deadline, or after its deletion.
    Revived,
    /// A new value has a field or the deadline of an earlier one.
    Inherited,
    /// A write has not left the value or the deadline that it asked for.
    WrongResult,
    /// The key of a rate limiter has lost its deadline.
    Immortal,
    IncrementsLost,
    IncrementsRevived,
    Oversold,
    /// The stock is not what was added less what was sold.
    WrongStock,
}

/// How far a key could be checked. All but the first are exceptions that the store states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    Full,
    UnknownOutcome,
    /// A prolongation may have been out of reach of a majority for the grace.
    Grace,
    /// A write that saw no deadline may have arrived after the retention.
    Retention,
    EngineLostData,
    /// The node of a pinned session has gone back to older data.
    DiskReplaced,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) requests: BTreeMap<Key, Vec<Request>>,
    pub(crate) probes: Vec<Range<Duration>>,
    /// The start of the first request, and the number of acknowledged ones.
    begun: Option<Duration>,
    acknowledged: u128,
}

impl Ledger {
    pub(crate) fn record(&mut self, key: Key, request: Request) {
        self.begun.get_or_insert(request.time.start);
        self.acknowledged += u128::from(request.is_acknowledged());
        self.requests.entry(key).or_default().push(request);
    }

    /// Returns the acknowledged requests per second, from the first request until now.
    pub(crate) fn rate(&self) -> u128 {
        let elapsed = self.begun.map(|begun| now().saturating_sub(begun).as_millis());
        (1_000 * self.acknowledged).checked_div(elapsed.unwrap_or(0)).unwrap_or(0)
    }
}

pub(crate) struct Checker<'a> {
    pub(crate) grace: Duration,
    pub(crate) retention: Duration,
    pub(crate) probes: &'a [Range<Duration>],
    /// The times from a loss of data in the engine until the nodes had repaired it.
    pub(crate) losses: &'a [Range<Duration>],
}

impl Checker<'_> {
    /// Checks the requests for a key, and a last read on which all nodes agree.
    pub(crate) fn check(
        &self,
        pattern: Pattern,
        requests: &[Request],
        last: &Request,
    ) -> Result<Coverage, Violation> {
        let life = requests[0].time.start..self.spread(&requests[requests.len() - 1]);
        let has_loss = self.losses.iter().any(|loss| loss.start < life.end && life.start < loss.end);
        match (pattern, &last.answer) {
            (Pattern::Stock, Answer::Stock { count, .. }) => check_stock(requests, *count),
            (Pattern::Counter, Answer::Entry { after, .. }) => {
                check_counter(requests, after.fields.values().sum(), has_loss)
            }
            (Pattern::Session(session), _) => {
                requests.iter().try_for_each(|request| check_write(session, request))?;
                if has_loss {
                    Ok(Coverage::EngineLostData)
                } else {
                    self.check_session(session, requests, last)
                }
            }
            (Pattern::Limiter, Answer::Entry { after, .. }) => {
                let count =
                    |test: fn(&Request) -> bool| requests.iter().filter(|request| test(request)).count();
                let limited = count(|request| {
                    matches!((request.action, &request.answer), (Action::Expire(_), Answer::Number(1)))
                });
                if count(|request| request.answer == Answer::Unknown) > 0
                    || limited < count(Request::has_created)
                {
                    Ok(Coverage::UnknownOutcome)
                } else if has_loss {
                    Ok(Coverage::EngineLostData)
                } else if life.end > life.start + self.retention {
                    Ok(Coverage::Retention)
                } else if *after == Entry::MISSING {
                    Ok(Coverage::Full)
                } else {
                    Err(Violation::Immortal)
                }
            }
            _ => panic!("{last:?} is no read of {pattern:?}"),
        }
    }

    /// Returns a time by which a write had reached all nodes.
    fn spread(&self, request: &Request) -> Duration {
        self.probes.iter().find(|probe| probe.start >= request.time.end).map_or(NEVER, |probe| probe.end)
    }

    /// Checks that each request finds what the one before has left, until its deadline.
    fn check_session(
        &self,
        session: Session,
        requests: &[Request],
        last: &Request,
    ) -> Result<Coverage, Violation> {
        if session.access == Access::Any {
            return Ok(Coverage::Full);
        }
        let mut expected = &Entry::MISSING;
        for request in requests {
            let (before, after) = match &request.answer {
                Answer::Entry { before, after } => (before, after),
                Answer::Unknown if request.action != Action::Read => return Ok(Coverage::UnknownOutcome),
                _ => continue,
            };
            if session.access != Access::Quorum && request.disk != requests[0].disk {
                return Ok(Coverage::DiskReplaced);
            }
            check_read(expected, before, &request.time)?;
            let is_prolonged = after.deadline > before.deadline && *after != Entry::MISSING;
            let at_majority = if request.is_quorum { request.time.end } else { self.spread(request) };
            if is_prolonged && at_majority.saturating_add(MAX_SKEW) > before.deadline + self.grace {
                return Ok(Coverage::Grace);
            }
            // Close to its deadline, one node may hide a key that the next one still shows.
            if before != after {
                expected = after;
            }
        }
        let Answer::Entry { before, .. } = &last.answer else { panic!("{last:?} is no read") };
        check_read(expected, before, &last.time).map(|()| Coverage::Full)
    }
}

fn check_read(expected: &Entry, found: &Entry, time: &Range<Duration>) -> Result<(), Violation> {
    let may_be_over = expected.deadline <= time.end + MAX_SKEW;
    let is_over = *expected == Entry::MISSING || expected.deadline.saturating_add(MAX_SKEW) < time.start;
    match *found == Entry::MISSING {
        true if is_over || may_be_over => Ok(()),
        false if is_over => Err(Violation::Revived),
        _ if found == expected => Ok(()),
        _ if found.fields.len() < expected.fields.len() => Err(Violation::Lost),
        _ => Err(Violation::Changed),
    }
}

/// Checks that a write does to the key that it finds what it would do in Redis. This has no exceptions.
fn check_write(session: Session, request: &Request) -> Result<(), Violation> {
    let Answer::Entry { before, after } = &request.answer else { return Ok(()) };
    if before.deadline.saturating_add(MAX_SKEW) < request.time.start {
        return Err(Violation::Revived);
    }
    let (mut expected, is_new) = (before.clone(), *before == Entry::MISSING);
    let ttl = match request.action {
        Action::Write { field, value, ttl } => {
            expected.fields.insert(if session.is_hash { field } else { Entry::TEXT }, value.into());
            ttl
        }
        Action::Expire(ttl) if !is_new => Some(ttl),
        Action::Persist => {
            expected.deadline = NEVER;
            None
        }
        Action::Delete => {
            expected = Entry::MISSING;
            None
        }
        _ => None,
    };
    if let Some(ttl) = ttl {
        let earliest = (request.time.start + ttl).saturating_sub(MAX_SKEW);
        expected.deadline = after.deadline.clamp(earliest, request.time.end + ttl + MAX_SKEW);
    }
    match () {
        () if expected == *after => Ok(()),
        () if is_new && (ttl.is_none() || expected.fields != after.fields) => Err(Violation::Inherited),
        () => Err(Violation::WrongResult),
    }
}

/// Returns the least and the greatest possible sum of the amounts of some requests.
fn bounds(requests: &[Request], amount: fn(Action) -> Option<i64>) -> (i64, i64) {
    let sum = |test: fn(&Request) -> bool| {
        requests.iter().filter(|request| test(request)).filter_map(|request| amount(request.action)).sum()
    };
    (sum(Request::is_acknowledged), sum(|request| !matches!(request.answer, Answer::Refused(_))))
}

fn added(requests: &[Request]) -> (i64, i64) {
    bounds(requests, |action| if let Action::Add(amount) = action { Some(amount) } else { None })
}

/// Checks that each increment was taken by a reset or is left, and not both.
fn check_counter(requests: &[Request], left: i64, has_loss: bool) -> Result<Coverage, Violation> {
    let resets =
        || requests.iter().filter(|request| matches!(request.action, Action::Delete | Action::Drain));
    let taken = |reset: &Request| if let Answer::Number(count) = reset.answer { count } else { 0 };
    // Concurrent resets take the same increments, but those at `quorum` see each other.
    let in_turn: i64 = resets().filter(|reset| reset.is_quorum && !has_loss).map(taken).sum();
    let (least, most) = added(requests);
    if left < 0 || left + resets().map(taken).fold(in_turn, i64::max) > most {
        Err(Violation::IncrementsRevived)
    } else if resets().any(|reset| reset.answer == Answer::Unknown) {
        Ok(Coverage::UnknownOutcome)
    } else if left + resets().map(taken).sum::<i64>() < least {
        Err(Violation::IncrementsLost)
    } else {
        Ok(Coverage::Full)
    }
}

fn check_stock(requests: &[Request], left: i64) -> Result<Coverage, Violation> {
    let sold = |requests| {
        bounds(requests, |action| if let Action::Sell(units) = action { Some(units) } else { None })
    };
    // A later delivery must not hide that too much was sold.
    if (1..=requests.len()).any(|len| sold(&requests[..len]).0 > added(&requests[..len]).1) {
        return Err(Violation::Oversold);
    }
    let (added, sold) = (added(requests), sold(requests));
    let possible = (added.0 - sold.1).max(0)..=added.1 - sold.0;
    if possible.contains(&left) { Ok(Coverage::Full) } else { Err(Violation::WrongStock) }
}

mod tests {
    use super::Action::{Add, Delete, Drain, Expire, Persist, Read, Sell};
    use super::Answer::{Number, Unknown};
    use super::Coverage::{Full, Grace, Retention, UnknownOutcome};
    use super::Violation::*;
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns a hash whose fields have the value 1. The deadline 0 stands for none.
    fn entry((fields, deadline): (&str, u64)) -> Entry {
        let deadline = if deadline == 0 { NEVER } else { secs(deadline) };
        Entry { fields: fields.chars().map(|field| (field, 1)).collect(), deadline }
    }

    fn saw(before: (&str, u64), after: (&str, u64)) -> Answer {
        Answer::Entry { before: entry(before), after: entry(after) }
    }

    fn read(found: (&str, u64)) -> (Action, Answer) {
        (Read, saw(found, found))
    }

    fn write(field: char, ttl: Option<u64>) -> Action {
        Action::Write { field, value: 1, ttl: ttl.map(secs) }
    }

    fn hash(access: Access) -> Pattern {
        Pattern::Session(Session { is_hash: true, access })
    }

    /// Checks a request in each second from 0 on, whose writes have spread at a given time.
    fn check(pattern: Pattern, spread: u64, rows: &[(Action, Answer)]) -> Result<Coverage, Violation> {
        let request = |(at, (action, answer)): (u64, (Action, Answer))| Request {
            is_quorum: pattern == hash(Access::Quorum) || action == Drain,
            action,
            disk: (0, 0),
            time: secs(at)..secs(at),
            answer,
        };
        let requests: Vec<_> = (0..).zip(rows.iter().cloned()).map(request).collect();
        let (last, requests) = requests.split_last().unwrap();
        let probe = secs(spread)..secs(spread);
        Checker { grace: secs(10), retention: secs(20), probes: &[probe], losses: &[] }
            .check(pattern, requests, last)
    }

    const NONE: (&str, u64) = ("", 0);

    #[test]
    fn a_prolonged_session_stays_unless_it_was_out_of_reach_for_the_grace() {
        let check = |access, spread, found| {
            let created = (write('a', Some(2)), saw(NONE, ("a", 2)));
            check(hash(access), spread, &[created, (Persist, saw(("a", 2), ("a", 0))), read(found)])
        };
        assert_eq!(check(Access::Quorum, 99, ("a", 0)), Ok(Full));
        assert_eq!(check(Access::Quorum, 99, ("a", 2)), Err(Changed));
        assert_eq!(check(Access::Quorum, 99, NONE), Err(Lost));
        assert_eq!(check(Access::Pinned(0), 11, NONE), Err(Lost));
        assert_eq!(check(Access::Pinned(0), 12, NONE), Ok(Grace));
    }

    #[test]
    fn a_session_ends_with_its_deadline() {
        let check = |deadline, second, found| {
            let created = (write('a', Some(deadline)), saw(NONE, ("a", deadline)));
            check(hash(Access::Quorum), 9, &[created, second, read(found)])
        };
        assert_eq!(check(1, read(NONE), NONE), Ok(Full));
        assert_eq!(check(1, read(("a", 1)), ("a", 1)), Err(Revived));
        assert_eq!(check(5, (Delete, saw(("a", 5), NONE)), ("a", 5)), Err(Revived));
        assert_eq!(check(5, (Delete, Unknown), NONE), Ok(UnknownOutcome));
        assert_eq!(check(5, (Read, Unknown), NONE), Err(Lost));
    }

    #[test]
    fn a_new_value_starts_empty_and_is_dated_by_the_true_time() {
        let check =
            |ttl, after| check(hash(Access::Any), 9, &[(write('a', ttl), saw(NONE, after)), read(NONE)]);
        assert_eq!(check(None, ("a", 0)), Ok(Full));
        assert_eq!(check(None, ("a", 7)), Err(Inherited));
        assert_eq!(check(Some(7), ("ab", 7)), Err(Inherited));
        assert_eq!(check(Some(7), ("a", 607)), Err(WrongResult));
    }

    #[test]
    fn a_limiter_expires_if_it_got_its_deadline() {
        let check = |spread, expired, found| {
            let rows = [(Add(1), Number(1)), (Expire(secs(1)), expired), (Add(1), Number(2)), read(found)];
            check(Pattern::Limiter, spread, &rows)
        };
        assert_eq!(check(9, Number(1), NONE), Ok(Full));
        assert_eq!(check(9, Number(1), ("=", 0)), Err(Immortal));
        assert_eq!(check(21, Number(1), ("=", 0)), Ok(Retention));
        assert_eq!(check(9, Unknown, ("=", 0)), Ok(UnknownOutcome));
    }

    #[test]
    fn an_increment_is_taken_or_left() {
        let check = |reset, taken| {
            let rows = [(Add(5), Number(5)), (reset, Number(2)), (reset, Number(taken)), read(("=", 0))];
            check(Pattern::Counter, 9, &rows)
        };
        assert_eq!(
            [1, 2, 3].map(|taken| check(Drain, taken)),
            [Err(IncrementsLost), Ok(Full), Err(IncrementsRevived)]
        );
        assert_eq!([4, 5].map(|taken| check(Delete, taken)), [Ok(Full), Err(IncrementsRevived)]);
    }

    #[test]
    fn stock_is_sold_once() {
        let stock = |count| Answer::Stock { count, here: 0 };
        let check = |sold, left| {
            let rows = [(Add(2), stock(2)), (Sell(sold), stock(0)), (Add(2), Unknown), (Read, stock(left))];
            check(Pattern::Stock, 9, &rows)
        };
        assert_eq!(
            [0, 1, 3, 4].map(|left| check(1, left)),
            [Err(WrongStock), Ok(Full), Ok(Full), Err(WrongStock)]
        );
        assert_eq!(check(3, 1), Err(Oversold));
    }
}
