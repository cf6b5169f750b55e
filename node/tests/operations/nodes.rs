//! Runs commands to their end, and prints the answers of clients as the tables of `docs/redis.md`
//! do.

use std::io::{Read, Write};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::common::{self, Data, Node};

/// Runs a command to its end. Returns its exit status and its output.
pub(crate) fn rejoin(args: &[&str]) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_rejoin")).args(args).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(printed).unwrap())
}

/// Runs a command that must succeed.
pub(crate) fn run(args: &[&str]) -> String {
    let (status, printed) = rejoin(args);
    assert_eq!(status, 0, "{args:?}: {printed}");
    printed
}

/// Returns the first result that a search finds within two minutes.
pub(crate) fn until<T>(mut find: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < Duration::from_secs(120), "a timeout");
        match find() {
            Some(found) => return found,
            None => sleep(Duration::from_millis(20)),
        }
    }
}

/// A client of the Redis protocol.
pub(crate) struct Redis(common::Redis);

impl Redis {
    pub(crate) fn connect(port: u16) -> Self {
        Redis(common::Redis::connect(port))
    }

    /// Sends commands that are separated by semicolons. Returns the last answer, as `redis-cli`
    /// would print it in one line.
    pub(crate) fn ask(&mut self, commands: &str) -> String {
        let answers = commands.split("; ").map(|command| {
            self.0.0.get_mut().write_all(format!("{command}\r\n").as_bytes()).unwrap();
            self.answer()
        });
        answers.last().unwrap()
    }

    fn answer(&mut self) -> String {
        let line = self.0.line();
        let (kind, rest) = line.split_at(1);
        match (kind, rest.parse::<usize>()) {
            ("$", Ok(len)) => {
                let mut text = vec![0; len + 2];
                self.0.0.read_exact(&mut text).unwrap();
                String::from_utf8_lossy(&text[..len]).into()
            }
            ("*", Ok(len)) => (0..len).map(|_| self.answer()).collect::<Vec<_>>().join(" "),
            ("$" | "*", Err(_)) => "nil".into(),
            _ => rest.into(),
        }
    }
}

pub(crate) fn with_redis(data: &Data, port: u16, redis: u16, others: &[u16]) -> (Node, Redis) {
    let (node, client) = common::with_redis(data, port, redis, others);
    (node, Redis(client))
}
