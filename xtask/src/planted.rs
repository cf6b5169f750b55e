//! Breaks the rules for shards in JetStream, one at a time. The test of each rule must fail.

use std::fs;

use crate::Result;
use crate::shell::{Run, command, empty_directory, logged, read, report, root, target};

const DIRECTORY: &str = "node/src/jetstream";

/// The name, the file, the code, and the code that replaces it.
const MISTAKES: &[(&str, &str, &str, &str)] = &[
    (
        "rule 1: a write is published before it is stored",
        "../peers/jetstream.rs",
        "self.handle.run_stored(",
        "self.handle.run(",
    ),
    (
        "rule 1: unacknowledged events count as published",
        "shard_sync.rs",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await?",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await.unwrap_or(u64::MAX)",
    ),
    (
        "rule 2: closed shards are not audited",
        "../peers/jetstream.rs",
        "is_held(session, shard, &version).await?",
        "true",
    ),
    (
        "rule 2: only writers publish lost events",
        "shard_sync.rs",
        "|replica| begin_copy(replica, &held)",
        "|replica| begin_copy(replica, if replica.version().last(replica.id()) == 0 { replica.version() } else { &held })",
    ),
    (
        "rule 3: the pointer is not read after the tail",
        "shard_sync.rs",
        "self.read_pointer().await?;\n            messages",
        "messages",
    ),
    ("rule 4: the version in a pointer is ignored", "local.rs", "replica.has(&version)", "false"),
    ("rule 4: a pointer may cover later messages", "stream.rs", "covers < message.sequence", "true"),
    ("rule 5: followers ignore pointers", "shard_sync.rs", "sequence > self.latest", "false"),
    (
        "rule 5: deltas are applied before their snapshot",
        "shard_sync.rs",
        "// Rule 3:",
        "self.apply(messages.iter().map(|it| (it.sequence, it.payload.clone()))).await?; //",
    ),
    (
        "rule 6: a snapshot is written without an audit",
        "shard_sync.rs",
        "if !self.publish().await? {",
        "if !self.publish().await? && self.save().await.is_err() {",
    ),
    (
        "rule 7: the last pointer wins",
        "shard_sync/saving.rs",
        "stream.replace_pointer(shard, self.latest, pointer.encode()).await?",
        "stream.append(shard, Subject::Pointer, pointer.encode()).await.is_ok()",
    ),
    ("rule 7: the parts of a refused snapshot stay", "shard_sync/saving.rs", "&& has_parts", "&& false"),
    ("rule 8: a purge does not wait for the disks", "breaker.rs", "*time <= synced", "true"),
    ("rule 9: an idle shard keeps its tail", "shard_sync.rs", "self.is_idle && self.tail > 0", "false"),
    (
        "rule 10: there is no audit without a sign",
        "shard_sync.rs",
        "jittered(audit)",
        "jittered(audit * 1_000)",
    ),
    ("rule 10: a new term is ignored", "breaker.rs", "info.term == before.term", "true"),
    ("rule 10: a lower last sequence number is ignored", "breaker.rs", "info.last >= before.last", "true"),
    (
        "rule 10: an acknowledgement at the cursor is ignored",
        "shard_sync.rs",
        "if sequence <= self.cursor",
        "if false",
    ),
    (
        "rule 11: a node stays with a deleted stream",
        "breaker.rs",
        "session.stream.info().await",
        "session.stream.info().await.or_else(|_| Ok::<_, super::stream::StreamError>(before.clone()))",
    ),
    (
        "rule 12: a shard takes a new id at each opening",
        "opening.rs",
        "self.keys.open(shard, replica)",
        "{ self.keys.open(shard, replica); self.keys.replica_mut(shard).renew_at_next_write() }",
    ),
    (
        "rule 13: a shard is closed with unpublished writes",
        "opening.rs",
        "!self.is_clean(shard, loaded)",
        "false",
    ),
    (
        "rule 14: a snapshot covers half of a delta",
        "shard_sync/saving.rs",
        "self.cursor.min(first - 1)",
        "self.cursor",
    ),
    (
        "rule 14: a writer ignores snapshots among its fragments",
        "shard_sync.rs",
        "it.sequence > first",
        "false",
    ),
    ("rule 14: a void delta counts", "fragments.rs", "(first..sequence).contains(&pointer)", "false"),
    ("rule 14: the tail is older than the pointer", "shard_sync.rs", "!sync.fragments.is_empty()", "false"),
    ("rule 15: any copy replaces a damaged snapshot", "shard_sync.rs", "!self.damaged.is_empty()", "false"),
    ("rule 15: any copy replaces garbage", "breaker.rs", "|pointer| pointer.version", "|_| Version::new()"),
    ("rule 16: a writer's earlier parts stay", "breaker.rs", "is_written_by(snapshot, writer)", "false"),
    ("rule 16: the parts of a live writer are removed", "breaker.rs", "time + UPLOAD_TIMEOUT", "0"),
    ("rule 16: the parts of a loser stay", "breaker.rs", "replaced_pointer(snapshot) < latest", "false"),
    ("rule 16: a full stream is not swept", "shard_sync.rs", "breaker.refused.notify_one()", "()"),
    (
        "rule 16: parts are not counted",
        "shard_sync/saving.rs",
        "== pointer.parts() as usize",
        "!= usize::MAX",
    ),
    ("rule 17: deltas are applied after a gap", "shard_sync.rs", "replica.has(&after)", "true"),
    (
        "rule 17: a snapshot covers withheld deltas",
        "shard_sync/saving.rs",
        "if self.gap.is_open() { self.pointer",
        "if false { self.pointer",
    ),
    ("rule 17: a request for an audit is ignored", "shard_sync.rs", "self.gap.request > request", "false"),
    (
        "rule 17: only the first loss has a request",
        "gap.rs",
        "self.missing.union(&missing)",
        "self.missing.union(&missing) && self.found_at == 0",
    ),
    ("rule 17: withheld deltas are not read again", "gap.rs", "self.missing.intersects(held)", "false"),
    ("rule 17: a lost write is never given up", "gap.rs", "since.elapsed() >= self.timeout", "false"),
    ("rule 18: reservations are ignored", "shard_sync/saving.rs", "!self.known.covers(events)", "false"),
    ("rule 18: a reservation never expires", "reservation.rs", "time.abs_diff(now) < LEASE", "true"),
    ("rule 18: a node that hangs renews", "reservation.rs", "local.stored(|_| ()).await.is_ok()", "true"),
    ("rule 18: a failing snapshot stays reserved", "shard_sync.rs", "reservation.cancel()", "()"),
    ("rule 19: routine snapshots need no permit", "breaker.rs", "Semaphore::new(1)", "Semaphore::new(99)"),
    ("rule 19: the wait for a permit has no end", "shard_sync.rs", "Instant::now() < end", "true"),
    ("rule 19: idle shards compete with busy ones", "shard_sync.rs", "if self.is_idle {", "if false {"),
    ("rule 19: other snapshots need no permit", "breaker.rs", "new(MAX_OTHER_SNAPSHOTS)", "new(99)"),
    (
        "the breaker never opens",
        "breaker.rs",
        "self.state.send_replace(Some(Err(problem)))",
        "Some(Err::<Rc<Session<S>>, _>(problem))",
    ),
    (
        "an audit holds up the deltas",
        "shard_sync.rs",
        "else { due.notify_one() }",
        "else { return Ok(false) }",
    ),
    ("garbage in a snapshot is not shown to others", "shard_sync.rs", "pointer.parts() > 0", "false"),
    ("any number of requests wait for shards", "opening.rs", "self.waits.len() >= MAX_WAITING", "false"),
    (
        "all shards are opened at once",
        "opening.rs",
        "opening >= MAX_OPENING[usize::from(!is_short)]",
        "false",
    ),
];

/// Checks that each mistake can still be planted.
pub(crate) fn check(_: &[&str]) -> Result {
    let mut problems = Vec::new();
    for (name, file, code, _) in MISTAKES {
        if !read(format!("{DIRECTORY}/{file}")).is_ok_and(|source| source.matches(code).count() == 1) {
            problems.push(format!("{file} has changed: update \"{name}\" in {}", file!()));
        }
    }
    report(&problems)
}

/// Plants each mistake, or those with one of the names, in a copy of the repository.
pub(crate) fn run(names: &[&str]) -> Result {
    check(&[])?;
    if let Some(name) = names.iter().find(|name| MISTAKES.iter().all(|mistake| mistake.0 != **name)) {
        return Err(format!("there is no mistake \"{name}\" in {}", file!()).into());
    }
    let copy = empty_directory("planted/source")?;
    let files = command("git ls-files -z --cached --others --exclude-standard").read()?;
    for file in files.split('\0').filter(|file| root().join(file).is_file()) {
        fs::create_dir_all(copy.join(file).with_file_name(""))?;
        fs::copy(root().join(file), copy.join(file))?;
    }
    let cargo = |line: &str| {
        let mut cargo = command(line);
        cargo.current_dir(&copy).env("CARGO_TARGET_DIR", target("planted/target"));
        cargo
    };
    let tests = "cargo test --all-features --package rejoin-node --bin rejoin";

    let mut problems = Vec::new();
    for (name, file, code, planted) in MISTAKES.iter().filter(|it| names.is_empty() || names.contains(&it.0))
    {
        let path = copy.join(DIRECTORY).join(file);
        let source = read(&path)?;
        fs::write(&path, source.replace(code, planted))?;
        cargo(&format!("{tests} --quiet --no-run")).env("RUSTFLAGS", "-A warnings").read()?;
        // Each rule has a test of its own, so the random ones are left out. A test that hangs fails.
        let mut run = cargo(&format!("timeout 900 {tests} -- jetstream::tests --skip random"));
        let (is_missed, output) = logged(run.env("RUSTFLAGS", "-A warnings"), &target("planted/tests.log"))?;
        fs::write(&path, source)?;

        let failed: Vec<&str> =
            output.lines().filter_map(|line| line.strip_circumfix("test ", " ... FAILED")).collect();
        println!("{}  {name}: {} tests", if is_missed { "MISSED" } else { "caught" }, failed.len());
        failed.iter().take(4).for_each(|test| println!("        {test}"));
        if is_missed {
            problems.push(format!("no test notices \"{name}\""));
        }
    }
    report(&problems)
}
