#!/usr/bin/env python3
"""Breaks the rules for shards in JetStream, one at a time. The test of each rule must fail.

    .ci/planted.py            # all mistakes
    .ci/planted.py NAME ...   # some mistakes
    .ci/planted.py --check    # only checks that each can still be planted, a second

Prints for each mistake the number of tests that fail, and some of their names.
"""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading

ROOT = pathlib.Path(__file__).resolve().parent.parent
COPY = ROOT / "target" / "planted"

# The name, the file, the code, and the code that replaces it.
MISTAKES = [
    ("rule 1: a write is published before it is stored", "tasks.rs", "self.store.run_stored(", "self.store.run("),
    (
        "rule 1: unacknowledged events count as published",
        "shard_sync.rs",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await?",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await.unwrap_or(u64::MAX)",
    ),
    ("rule 2: closed shards are not audited", "tasks.rs", "is_held(session, shard, &version).await?", "true"),
    (
        "rule 2: only writers publish lost events",
        "shard_sync.rs",
        "replica.since(&held)",
        "replica.since(if replica.version().last(replica.id()) == 0 { replica.version() } else { &held })",
    ),
    (
        "rule 3: the pointer is not read after the tail",
        "shard_sync.rs",
        "self.read_pointer().await?;\n        messages",
        "messages",
    ),
    ("rule 4: the version in a pointer is ignored", "shard_sync.rs", "replica.has(&version)", "false"),
    ("rule 4: a pointer may cover later messages", "stream.rs", "covers < message.sequence", "true"),
    ("rule 5: followers ignore pointers", "shard_sync.rs", "sequence > self.latest", "false"),
    (
        "rule 5: deltas are applied before their snapshot",
        "shard_sync.rs",
        "self.session.stream.deltas(self.shard, self.cursor, pace).await?",
        "{ let all = self.session.stream.deltas(self.shard, self.cursor, pace).await?; self.apply(all.iter().map(|it| (it.sequence, it.payload.clone()))).await?; all }",
    ),
    (
        "rule 6: a snapshot is written without an audit",
        "shard_sync.rs",
        "if !self.publish().await? {",
        "if !self.publish().await? && self.save().await.is_err() {",
    ),
    (
        "rule 7: the last pointer wins",
        "shard_sync.rs",
        "stream.replace_pointer(shard, self.latest, pointer.encode()).await?",
        "stream.append(shard, Subject::Pointer, pointer.encode()).await.is_ok()",
    ),
    ("rule 7: the parts of a refused snapshot stay", "shard_sync.rs", "!parts.is_empty()", "false"),
    ("rule 8: a purge does not wait for the disks", "breaker.rs", "*time <= synced", "true"),
    ("rule 9: an idle shard keeps its tail", "shard_sync.rs", "self.is_idle && self.tail > 0", "false"),
    ("rule 10: there is no audit without a sign", "shard_sync.rs", "jittered(audit)", "jittered(audit * 1_000)"),
    ("rule 10: a new term is ignored", "breaker.rs", "info.term == before.term", "true"),
    ("rule 10: a lower last sequence number is ignored", "breaker.rs", "info.last >= before.last", "true"),
    ("rule 10: an acknowledgement at the cursor is ignored", "shard_sync.rs", "sequence <= self.cursor", "false"),
    (
        "rule 11: a node stays with a deleted stream",
        "breaker.rs",
        "session.stream.info().await",
        "session.stream.info().await.or_else(|_| Ok::<_, String>(before.clone()))",
    ),
    (
        "rule 12: a shard takes a new id at each opening",
        "opening.rs",
        "self.keys.load(shard, replica)",
        "{ self.keys.load(shard, replica); self.keys.all[shard].renew_at_next_write() }",
    ),
    ("rule 13: a shard is closed with unpublished writes", "opening.rs", "!self.is_clean(shard, loaded)", "false"),
    (
        "the breaker never opens",
        "breaker.rs",
        "self.state.send_replace(Some(Err(problem)))",
        "Some(Err::<Rc<Session<S>>, String>(problem))",
    ),
    ("an audit holds up the deltas", "shard_sync.rs", "else { due.notify_one() }", "else { return Ok(false) }"),
    ("garbage in a snapshot is not shown to others", "shard_sync.rs", "pointer.parts() > 0", "false"),
    ("any number of requests wait for shards", "opening.rs", "cache.waits.len() >= MAX_WAITING", "false"),
    ("all shards are opened at once", "opening.rs", "opening >= MAX_OPENING[usize::from(!is_short)]", "false"),
]


def mistakes():
    """Returns each mistake, with the path of its file in the repository."""
    for name, file, there, planted in MISTAKES:
        yield name, f"node/src/jetstream/{file}", there, planted


def tests():
    """Returns the tests that fail. Each rule has a test of its own, so the random ones are left out."""
    command = "cargo test --all-features -p rejoin-node --bin rejoin -- engine::tests --skip random".split()
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    run = subprocess.Popen(command, cwd=COPY, start_new_session=True, **pipes)
    failed, output = set(), []

    def give_up():
        failed.add("(it does not end)")
        os.killpg(run.pid, signal.SIGKILL)

    limit = threading.Timer(900, give_up)
    limit.start()
    for line in run.stdout:
        output.append(line)
        failed.update(re.findall(r"^test (\S+)(?: - should panic)? \.\.\. FAILED$", line))
    run.wait()
    limit.cancel()
    if not failed and not any("test result" in line for line in output):
        sys.exit("it does not build:\n" + "".join(output)[-3000:])
    return sorted(failed)


def unclear():
    """Returns the mistakes that cannot be planted, because the source has changed."""
    for name, file, there, _ in mistakes():
        path = ROOT / file
        if not path.exists() or path.read_text().count(there) != 1:
            yield f"{file} has changed, and where to plant “{name}” is not clear"


def main():
    if wrong := list(unclear()):
        sys.exit("\n".join([*wrong, "Change .ci/planted.py with the source."]))
    if sys.argv[1:] == ["--check"]:
        return
    shutil.rmtree(COPY / "src", ignore_errors=True)
    ignore = shutil.ignore_patterns("target", ".git")
    shutil.copytree(ROOT, COPY, dirs_exist_ok=True, ignore=ignore)
    unnoticed = 0
    for name, file, there, planted in mistakes():
        if sys.argv[1:] and name not in sys.argv[1:]:
            continue
        path = COPY / file
        source = path.read_text()
        path.write_text(source.replace(there, planted))
        failed = tests()
        path.write_text(source)
        unnoticed += not failed
        print(f"{'caught' if failed else 'MISSED'}  {name}: {len(failed)} tests", flush=True)
        for test in failed[:4]:
            print(f"        {test}", flush=True)
    if unnoticed:
        sys.exit(f"{unnoticed} not noticed")


if __name__ == "__main__":
    main()
