//! Judges whether a history is linearizable. It knows the sequential meaning of each operation, and what the
//! clients saw; nothing of the nodes.
//!
//! The input has a line of JSON for each [`Request`]. The exit status is 0 if there is a legal order for each
//! key, 1 if there is none for some key, and 2 if the search took too long.

#[path = "../../../node/tests/cluster/strong/request.rs"]
mod request;

use std::collections::{BTreeMap, VecDeque};
use std::process::ExitCode;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};

use self::request::{Action, LEASE, Request};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The value of a key. Each key is used as one of these.
#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
struct Key {
    number: i64,
    /// The owner of a lock, and the time before which it must not expire.
    lock: Option<(i64, i64)>,
    queue: VecDeque<i64>,
}

impl Key {
    /// Executes a request, and returns its answer. Where several are legal, it follows the one that was seen.
    fn execute(&mut self, request: &Request) -> Option<i64> {
        let was_refused = request.end.is_some() && request.answer.is_none();
        // A lock may expire at any time after its lease, so the answers decide when it has.
        let may_be_over = |(_, until): &mut (i64, i64)| request.end.is_none_or(|end| end >= *until);
        match request.action {
            Action::Get => Some(self.number),
            // A transaction may always abort.
            Action::Swap(old, _) if was_refused || old != self.number => None,
            Action::Set(new) | Action::Swap(_, new) => {
                self.number = new;
                Some(new)
            }
            Action::Increment => {
                self.number += 1;
                Some(self.number)
            }
            Action::Lock(owner) => {
                self.lock.take_if(|lock| !was_refused && may_be_over(lock));
                let is_free = self.lock.is_none();
                self.lock.get_or_insert((owner, request.start + LEASE));
                is_free.then_some(owner)
            }
            Action::Unlock(owner) => {
                self.lock.take_if(|lock| was_refused && lock.0 == owner && may_be_over(lock));
                self.lock.take_if(|lock| lock.0 == owner).map(|_| owner)
            }
            Action::Owner => {
                self.lock.take_if(|lock| was_refused && may_be_over(lock));
                self.lock.map(|(owner, _)| owner)
            }
            Action::Push(item) => {
                self.queue.push_back(item);
                self.queue.len().try_into().ok()
            }
            Action::Pop => self.queue.pop_front(),
            Action::Length => self.queue.len().try_into().ok(),
        }
    }
}

impl Model for Key {
    type State = Key;
    type Op = Request;
    type Metadata = ();

    fn init() -> Key {
        Key::default()
    }

    fn step(before: &Key, request: &Request) -> (bool, Key) {
        let mut key = before.clone();
        let answer = key.execute(request);
        (request.end.is_none() || answer == request.answer, key)
    }
}

fn main() -> ExitCode {
    let mut keys = BTreeMap::<String, Vec<Operation<Key>>>::new();
    for line in std::io::stdin().lines() {
        let request: Request =
            serde_json::from_str(&line.expect("the input is text")).expect("a line is a request");
        // A request without an answer may take effect at any later time, also after all others.
        let (call_time, return_time) = (request.start, request.end.unwrap_or(i64::MAX));
        let history = keys.entry(request.key.clone()).or_default();
        history.push(Operation { client_id: None, call_time, return_time, op: request, metadata: None });
    }
    let mut status = 0;
    for (key, history) in &keys {
        match check_operations_timeout(history, TIMEOUT) {
            CheckResult::Ok => {}
            CheckResult::Illegal => {
                println!("{key} is not linearizable");
                return ExitCode::from(1);
            }
            CheckResult::Unknown => {
                println!("{key} is undecided after {TIMEOUT:?}");
                status = 2;
            }
        }
    }
    ExitCode::from(status)
}
