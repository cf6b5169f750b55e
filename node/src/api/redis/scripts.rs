//! The scripts that clients have sent, by their SHA1, and the time that scripts may take. The cache
//! belongs to one node and is not stored: clients send a script again after `NOSCRIPT`.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use super::error::ErrorReply;
use super::lua::{Compiled, Deadline, Interpreter, Limits, sha1};
use crate::db::budget::{Lease, as_script};
use crate::keyspace::entry::Blob;

/// The memory of the compiled scripts, beyond which half of it is freed.
const MAX_CACHE_BYTES: usize = 32 << 20;
/// The amount of garbage that is left to the incremental collector.
const MAX_GARBAGE_BYTES: usize = 4 << 20;
/// The time for scripts after which further ones wait for the next iteration, so that peers are served.
const TIME_SLICE: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Scripts {
    /// The first script starts it.
    interpreter: Option<Interpreter>,
    all: HashMap<String, Script>,
    /// The memory of all scripts.
    bytes: usize,
    /// The number of uses of any script.
    uses: u64,
    /// The time that scripts have taken in this iteration.
    spent: Duration,
    /// The deadline of the last script.
    deadline: Option<Deadline>,
    /// The texts that came with a request of another node, by their hashes.
    pub(super) offered: BTreeMap<String, Blob>,
}

pub(super) struct Script {
    pub(super) compiled: Compiled,
    /// The text, for the leader of the strong keyspace.
    source: Blob,
    /// The flags of its first line, if that is `#!lua`.
    pub(super) shebang: Option<Shebang>,
    /// True after `SCRIPT LOAD`. Its client may rely on the script in a pipeline, so it is evicted last.
    is_loaded: bool,
    last_use: u64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Shebang {
    pub(super) no_writes: bool,
    pub(super) allow_oom: bool,
}

impl Scripts {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.interpreter.as_ref().map_or(0, Interpreter::used_bytes)
    }

    pub(super) fn contains(&self, hash: &str) -> bool {
        self.all.contains_key(hash)
    }

    pub(super) fn flush(&mut self) {
        *self = Scripts { spent: self.spent, deadline: self.deadline.take(), ..Scripts::default() };
    }

    /// Returns true if the scripts of this iteration have had their time.
    pub(super) fn must_yield(&self) -> bool {
        self.spent > TIME_SLICE
    }

    pub(super) fn spent(&self) -> Duration {
        self.spent
    }

    pub(super) fn begin_iteration(&mut self) {
        self.spent = Duration::ZERO;
    }

    /// Calls `work` with the limits of the next script, and then frees its garbage. `is_queued` is true in a transaction.
    pub(super) fn limited<R>(
        &mut self,
        timeout: Duration,
        is_queued: bool,
        work: impl FnOnce(&mut Self, Limits<'_>) -> R,
    ) -> R {
        let begun = Instant::now();
        let deadline = match self.deadline.take().filter(|_| self.must_yield()) {
            None => Deadline::after(timeout),
            // The scripts of a transaction share the timeout.
            Some(shared) if is_queued => shared,
            // Only `SCRIPT LOAD` on the strong port does not wait for the next iteration.
            Some(_) => Deadline::after(timeout.saturating_sub(self.spent).max(TIME_SLICE)),
        };
        // The other half is for the answers of its commands, and its own.
        let result =
            as_script(|| work(self, Limits { deadline: &deadline, bytes: Lease::default().limit() / 2 }));
        self.deadline = Some(deadline);
        self.interpreter
            .iter()
            .for_each(|interpreter| interpreter.shrink(2 * self.bytes + MAX_GARBAGE_BYTES));
        self.spent += begun.elapsed();
        result
    }

    /// Compiles a script unless it is known, and returns its SHA1.
    pub(super) fn add(
        &mut self,
        source: &[u8],
        is_loaded: bool,
        limits: Limits<'_>,
    ) -> Result<String, ErrorReply> {
        let hash = sha1(source);
        if let Some(script) = self.all.get_mut(&hash) {
            script.is_loaded |= is_loaded;
            return Ok(hash);
        }
        let (shebang, body) = split_shebang(source)?;
        if self.bytes > MAX_CACHE_BYTES {
            self.evict();
        }
        let interpreter = match &mut self.interpreter {
            Some(interpreter) => interpreter,
            none => none.insert(Interpreter::new().map_err(|error| format!("ERR {error}"))?),
        };
        let limits = Limits { bytes: limits.bytes.min(MAX_CACHE_BYTES), ..limits };
        let compiled = interpreter.compile(body, &hash, limits)?;
        self.bytes += compiled.bytes + source.len();
        self.all.insert(
            hash.clone(),
            Script { compiled, source: source.into(), shebang, is_loaded, last_use: self.uses },
        );
        Ok(hash)
    }

    /// Compiles a script if it is unknown, and was offered. Returns its SHA1.
    pub(super) fn add_offered(&mut self, hash: String, limits: Limits<'_>) -> Result<String, ErrorReply> {
        match self.offered.get(&hash).filter(|_| !self.contains(&hash)).cloned() {
            Some(source) => self.add(&source, false, limits),
            None => Ok(hash),
        }
    }

    /// Returns a script that is about to run.
    pub(super) fn get(&mut self, hash: &str) -> Option<(&Interpreter, &Script)> {
        let script = self.all.get_mut(hash)?;
        self.uses += 1;
        script.last_use = self.uses;
        Some((self.interpreter.as_ref()?, script))
    }

    /// Returns the text of a script that is about to run on another node.
    pub(super) fn source(&mut self, hash: &str) -> Option<Blob> {
        self.get(hash).map(|(_, script)| script.source.clone())
    }

    /// Drops the least recently used scripts. A client that puts its values into the text sends no end of
    /// them.
    fn evict(&mut self) {
        let mut all: Vec<_> = self.all.drain().collect();
        all.sort_unstable_by_key(|(_, script)| std::cmp::Reverse((script.is_loaded, script.last_use)));
        while self.bytes > MAX_CACHE_BYTES / 2
            && let Some((_, script)) = all.pop()
        {
            self.bytes -= script.compiled.bytes + script.source.len();
        }
        self.all.extend(all);
    }
}

/// Splits a first line such as `#!lua flags=no-writes` off a script.
fn split_shebang(source: &[u8]) -> Result<(Option<Shebang>, &[u8]), ErrorReply> {
    if !source.starts_with(b"#!") {
        return Ok((None, source));
    }
    // The line break stays, so that errors have the right line numbers.
    let end = source.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?;
    let line = String::from_utf8_lossy(&source[..end]);
    let (mut words, mut shebang) = (line.split_ascii_whitespace(), Shebang::default());
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine:.128}").into());
    }
    for word in words {
        let flags = word.strip_prefix("flags=");
        for flag in flags.ok_or_else(|| format!("ERR Unknown lua shebang option: {word:.128}"))?.split(',') {
            match flag {
                "no-writes" => shebang.no_writes = true,
                "allow-oom" => shebang.allow_oom = true,
                // These concern replicas and the cluster mode of Redis.
                "" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(format!("ERR Unexpected flag in script shebang: {flag:.128}").into()),
            }
        }
    }
    Ok((Some(shebang), &source[end..]))
}
