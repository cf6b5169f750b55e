#!/usr/bin/env python3
"""Plants small mistakes in the sources, one at a time. The quick tests must find each of them.

    .ci/planted.py            # all mistakes, an hour
    .ci/planted.py sync       # the mistakes in replication
    .ci/planted.py engine     # the mistakes in the rules for shards in an engine
    .ci/planted.py expiry     # the mistakes in the rules for expiry and older copies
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
    ("a merge drops the kills of facts that have not arrived", "store/context.rs", "        self.ahead.union(ahead);\n", ""),
    (
        "a merge ignores the early kills of the other side",
        "store/context.rs",
        "self.knows(&self.seen_there, self.ahead_there, tag)",
        "self.knows(&self.seen_there, None, tag)",
    ),
    (
        "the delta of a write lacks its kills",
        "store/dots.rs",
        "let kills = killed.iter().map(|(tag, _)| pen.names().dot(*tag)).collect();",
        "let kills = SmallVec::new();",
    ),
    (
        "a write does not kill the facts that it has seen",
        "store/dots.rs",
        "let mut killed = core::mem::take(&mut self.facts);",
        "let mut killed = if add.is_some() { Blocks::default() } else { core::mem::take(&mut self.facts) };",
    ),
    (
        "the union of two overlapping runs has the end of the later one",
        "causality/version/runs.rs",
        "self.last = self.last.max(other.last);",
        "self.last = other.last;",
    ),
    (
        "a group drops the kills of the delta that joins it",
        "store/change.rs",
        "other.events.into_few().into_iter().for_each(|event| self.insert(event));",
        "other.events.into_few().into_iter().for_each(|event| self.insert(Event { kills: SmallVec::new(), ..event }));",
    ),
    (
        "a fact that was killed before it arrived is inserted",
        "store/dots.rs",
        "                && !applying.context.ahead.contains(event.dot)\n",
        "",
    ),
    (
        "facts are ordered by the names of their replicas, not by their ids",
        "store/dots.rs",
        "names.id(a.slot()).cmp(&names.id(b.slot()))",
        "{ let _ = names; a.slot().cmp(&b.slot()) }",
    ),
    ("`apply` drops the kills of facts that have not arrived", "store/context.rs", "self.ahead.extend(killed.drain(..));", "killed.clear();"),
    (
        "the last removed fact counts as present",
        "store/change.rs",
        "self.events.last().is_some_and(|event| event.add.is_some())",
        "self.events.last().is_some()",
    ),
    (
        "keys that the other side lacks are kept with all facts",
        "store/keyed.rs",
        "break mine.merge(Cow::Borrowed(&nothing), merging, &mut dead);",
        "break;",
    ),
    (
        "a transaction claims its first event only",
        "store/transaction.rs",
        "seen.insert_run(author.replica(), first, last);",
        "{ let _ = last; seen.insert_run(author.replica(), first, first); }",
    ),
    (
        "a state with more events counts as one with all events",
        "store/causal.rs",
        "if other.context.seen.covers(&self.context.seen)\n",
        "if other.context.seen.dot_count() > self.context.seen.dot_count()\n",
    ),
    (
        "known events are applied again",
        "store/causal.rs",
        "fresh.subtract(&self.context.seen);\n        if fresh.is_empty() {",
        "if self.context.seen.covers(&fresh) {",
    ),
    (
        "increments are combined with those of earlier transactions",
        "store/edit.rs",
        "tag.slot() == self.slot && tag.counter() >= self.first",
        "tag.slot() == self.slot",
    ),
    (
        "with equal times the first write wins, not that of the greater id",
        "types/lww_register.rs",
        "self.writes.values().max_by_key(|(time, _)| *time)",
        "self.writes.values().reduce(|first, write| if write.0 > first.0 { write } else { first })",
    ),
    (
        "one insertion wins over all concurrent removals",
        "types/rw_set.rs",
        "operations.values().all(|inserts| *inserts)",
        "operations.values().any(|inserts| *inserts)",
    ),
]

# The same for replication.
SYNC = [
    (
        "the version of a peer from before its restart counts as the present one",
        "sync/link.rs",
        "        self.begin_outdated();\n        self.phase = Phase::Calling { has_told: false };\n",
        "        self.begin_outdated();\n",
    ),
    (
        "a report that lacks events acknowledges the others",
        "sync/link.rs",
        "            && open.known.is_understood()\n",
        "",
    ),
    (
        "a replica that has skipped newer data accepts later events",
        "sync/link/open.rs",
        "            Message::Events(_) | Message::Beyond if here.outdated.is_some() => {}\n",
        "",
    ),
    (
        "an early frame is handled as if it were the next one",
        "sync/stream/incoming.rs",
        "if number != self.expected {",
        "if number != self.expected && number != self.expected + 1 {",
    ),
    ("the log counts as complete", "sync/replica/logged.rs", "        missing.is_empty()\n", "        missing.is_empty() || true\n"),
    ("dropped entries count as part of the log", "sync/log.rs", "        self.events.subtract(&entry.events);\n", ""),
    (
        "a link continues in a log that was trimmed past its cursor",
        "sync/link/push.rs",
        "self.jumps == replica.jumps() && self.cursor >= replica.log().span().0",
        "self.jumps == replica.jumps()",
    ),
    (
        "links do not detect a joined state",
        "sync/replica.rs",
        "            self.replica.jumps += 1;\n",
        "",
    ),
    (
        "a solution does not name removed facts",
        "sync/compare/asking.rs",
        "Message::Solved(Solved { gone, sum: others, facts: news })",
        "Message::Solved(Solved { gone: Vec::new(), sum: others, facts: news })",
    ),
    (
        "a comparison drops the removals of the other side",
        "sync/compare/asking.rs",
        "self.rest.gone = self.scan.gone(events(&only_mine)?);",
        "self.rest.gone = Version::new();",
    ),
    (
        "the sent state is numbered as it was during the scan",
        "sync/compare.rs",
        "            shown.scan = scan;\n",
        "            let _ = (shown, scan);\n",
    ),
    (
        "a solution with a wrong sum is accepted",
        "sync/compare/asking.rs",
        "!= self.sum {",
        "!= self.sum && self.sum == 0 {",
    ),
    (
        "a cell is decoded to an item with another checksum",
        "sync/sketch.rs",
        "check(hash) != expected || !table.places(hash).contains(&at)",
        "!table.places(hash).contains(&at)",
    ),
    (
        "a cell is decoded to an item of another cell",
        "sync/sketch.rs",
        "check(hash) != expected || !table.places(hash).contains(&at)",
        "check(hash) != expected",
    ),
    (
        "the same items are found again and again",
        "sync/sketch.rs",
        "if self.found.len() >= cells {",
        "if self.found.len() >= usize::MAX / 2 {",
    ),
    (
        "an estimator may have any number of buckets",
        "sync/compare/estimate.rs",
        "(len.is_power_of_two() && (Self::FEWEST..=Self::MOST).contains(&len))",
        "len.is_power_of_two()",
    ),
    ("facts of a comparison may do more than add", "sync/compare.rs", "if !facts.only_adds() {", "if !facts.only_adds() && seen.is_empty() {"),
    (
        "a stalled task does not time out",
        "sync/link/exchange.rs",
        "is_running.then(|| self.since",
        "(is_running && self.since == u64::MAX).then(|| self.since",
    ),
    ("all links pull at once", "sync/turn.rs", "let is_free = self.holder.strong_count() == 0 ||", "let is_free = true ||"),
    (
        "the acknowledgement of one message counts for the next",
        "sync/stream/window.rs",
        "acknowledged.saturating_sub(self.first)",
        "(acknowledged + 1).saturating_sub(self.first)",
    ),
    (
        "a number that was dropped by mistake stays dropped",
        "sync/stream.rs",
        "let is_anew = self.is_lost(now, config) && self.revive",
        "let is_anew = self.is_lost(now, config) && self.mine == 0 && self.revive",
    ),
    (
        "events are sent in the wrong order",
        "sync/link/push.rs",
        "(self.look, self.jumps, self.cursor) = (Look::On, replica.jumps(), first);",
        "(self.look, self.jumps, self.cursor) = (Look::On, replica.jumps(), first + 1);",
    ),
    (
        "a backup is restored with its old identity",
        "sim/world/nodes.rs",
        "let replica = Replica::<W::Data>::with_ids(saved.state, ids(&self.ids, self.seed));",
        "let replica = Replica::<W::Data>::resume_with_ids(saved.identity, saved.state, ids(&self.ids, self.seed));",
    ),
    (
        "the version of a member counts as stable although its writes have not arrived",
        "sync/heard.rs",
        ".all(|(id, first, last)| seen.has_run(id, first, last))",
        ".all(|(id, first, last)| seen.has_run(id, first, last) || true)",
    ),
    (
        "the events of retired members need not be acknowledged",
        "sync/heard.rs",
        "id == *member || members.binary_search(&id).is_err()",
        "id == *member",
    ),
    (
        "events are settled before all members know the retired ones",
        "sync/heard.rs",
        "if !said.sound.covers(leaves) {",
        "if !said.sound.covers(leaves) && leaves.is_empty() {",
    ),
    (
        "the versions of retired members are never dropped",
        "sync/heard.rs",
        "        self.by.retain(|id, _| members.binary_search(id).is_ok());\n",
        "",
    ),
    (
        "a retired replica is still a member",
        "sync/membership.rs",
        "    if !(rules.departures)(state, id).is_empty() {\n        Membership::Left\n    } else if",
        "    if",
    ),
    (
        "a retired replica accepts settled facts",
        "sync/peer.rs",
        "            (Membership::Left, _) => return Ok(Take::Ignore),\n",
        "            (Membership::Left, _) => {}\n",
    ),
    (
        "members acknowledge events that they have not stored",
        "sync/storing.rs",
        "            Stored::UpTo(mark) => mark.moment.changes(),",
        "            Stored::UpTo(_) => u64::MAX,",
    ),
    (
        "a fork sends events that its parent has not stored",
        "sync/storing.rs",
        "        if self.limit() < changes {\n            waits_for",
        "        if changes == u64::MAX {\n            waits_for",
    ),
    ("a write is sent before it is durable", "sim/world.rs", "        self.save(at);\n        self.pump(at);\n        true\n", "        self.pump(at);\n        true\n"),
]

ENGINE = [
    ("rule 1: a write is published before it is stored", "tasks.rs", "self.store.run_stored(", "self.store.run("),
    (
        "rule 1: unacknowledged events count as published",
        "keeper.rs",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await?",
        "self.session.stream.append(self.shard, Subject::Delta, payload).await.unwrap_or(u64::MAX)",
    ),
    ("rule 2: closed shards are not audited", "tasks.rs", "is_held(session, shard, &version).await?", "true"),
    (
        "rule 2: only writers publish lost events",
        "keeper.rs",
        "replica.since(&held)",
        "replica.since(if replica.version().last(replica.id()) == 0 { replica.version() } else { &held })",
    ),
    (
        "rule 3: the pointer is not read after the tail",
        "keeper.rs",
        "self.read_pointer().await?;\n        messages",
        "messages",
    ),
    ("rule 4: the version in a pointer is ignored", "keeper.rs", "replica.has(&version)", "false"),
    ("rule 4: a pointer may cover later messages", "stream.rs", "covers < message.sequence", "true"),
    ("rule 5: followers ignore pointers", "keeper.rs", "sequence > self.latest", "false"),
    (
        "rule 5: deltas are applied before their snapshot",
        "keeper.rs",
        "self.session.stream.deltas(self.shard, self.cursor, pace).await?",
        "{ let all = self.session.stream.deltas(self.shard, self.cursor, pace).await?; self.take_in(all.iter().map(|it| (it.sequence, it.payload.clone()))).await?; all }",
    ),
    (
        "rule 6: a snapshot is written without an audit",
        "keeper.rs",
        "if !self.publish().await? {",
        "if !self.publish().await? && self.save().await.is_err() {",
    ),
    (
        "rule 7: the last pointer wins",
        "keeper.rs",
        "stream.replace_pointer(shard, self.latest, pointer.encode()).await?",
        "stream.append(shard, Subject::Pointer, pointer.encode()).await.is_ok()",
    ),
    ("rule 7: the parts of a refused snapshot stay", "keeper.rs", "!parts.is_empty()", "false"),
    ("rule 8: a purge does not wait for the disks", "breaker.rs", "*time <= synced", "true"),
    ("rule 9: an idle shard keeps its tail", "keeper.rs", "self.is_idle && self.tail > 0", "false"),
    ("rule 10: there is no audit without a sign", "keeper.rs", "jittered(audit)", "jittered(audit * 1_000)"),
    ("rule 10: a new term is ignored", "breaker.rs", "info.term == before.term", "true"),
    ("rule 10: a lower last sequence number is ignored", "breaker.rs", "info.last >= before.last", "true"),
    ("rule 10: an acknowledgement at the cursor is ignored", "keeper.rs", "sequence <= self.cursor", "false"),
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
    ("an audit holds up the deltas", "keeper.rs", "else { due.notify_one() }", "else { return Ok(false) }"),
    ("garbage in a snapshot is not shown to others", "keeper.rs", "pointer.parts() > 0", "false"),
    ("any number of requests wait for shards", "opening.rs", "places.waits.len() >= MOST_WAITING", "false"),
    ("all shards are opened at once", "opening.rs", "opening >= MOST_OPENING[usize::from(!is_short)]", "false"),
]


EXPIRY = [
    ("an answer counts before its version is here", "expiry/rounds.rs", "version.covers(theirs);", "version.covers(theirs) || true;"),
    ("entries that were written after the question are purged", "shards.rs", "permit.version.covers(&self.token(key))", "true"),
    ("the grace continues without a majority", "expiry/rounds.rs", "self.majority_at + MAX_GAP < now", "self.majority_at + MAX_GAP < 1"),
    ("a minority purges", "expiry.rs", "count >= members.len().div_ceil(2)", "true"),
    ("a majority counts as all members", "expiry.rs", "count == members.len()", "count >= members.len().div_ceil(2)"),
    ("DEL removes the deadline", "shards.rs", "keys.entry(key.into()).edit(delete)", "keys.entry(key.into()).edit(clear)"),
    ("a new value has no time of creation", "shards.rs", "Some(_) if is_new =>", "Some(_) if false =>"),
    ("a node follows its own clock", "expiry/clock.rs", "members.max(readings.len()) / 2 + 1", "members.min(1)"),
    ("an older copy does not fetch the events in the replies", "catch_up/roll_call.rs", " && has_all_events;", " && (has_all_events || true);"),
    ("an older copy calls only once", "catch_up/roll_call.rs", "runs == before", "true"),
    ("a member that is connected to the predecessor counts", "catch_up/roll_call.rs", "(!is_connected || ", "(true || !is_connected || "),
    ("the reports of an older copy count", "links.rs", "!server.is_older_copy() && ", ""),
]


def mistakes():
    """Returns each mistake with its group, and with the path of its file in the repository."""
    for name, file, there, planted in MISTAKES + SYNC:
        yield "sync" if file.startswith(("sync/", "sim/")) else None, name, f"src/{file}", there, planted
    for name, file, there, planted in ENGINE:
        yield "engine", name, f"node/src/serve/engine/{file}", there, planted
    for name, file, there, planted in EXPIRY:
        yield "expiry", name, f"node/src/serve/{file}", there, planted


def tests(group):
    if group == "expiry":
        return tests_of(["-p", "rejoin-node", "--bin", "rejoin", "--", "expiry::", "links::"])
    if group == "engine":
        # Each rule has a test of its own, so the random ones are left out.
        return tests_of(["-p", "rejoin-node", "--bin", "rejoin", "--", "engine::tests", "--skip", "random"])
    if group != "sync":
        steps = [["--lib"], ["--test", "laws"], ["--test", "it"]]
        return next(filter(None, map(tests_of, steps)), [])
    # The quick tests come first. One failure is enough, since other tests may never end with the mistake.
    units = [["--lib", "--", "sync::", "--skip", "hostile"], ["--lib", "--", "sync::hostile"]]
    steps = [*units, ["--test", "it", "sync::"], ["--test", "worlds"]]
    return next(filter(None, (tests_of(step, most=1) for step in steps)), [])


def tests_of(step, most=None):
    """Returns the tests that fail, at most `most`."""
    env = {**os.environ, "REJOIN_SEEDS": "150"}
    command = ["cargo", "test", "--all-features", "--no-fail-fast", *step]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    run = subprocess.Popen(command, cwd=COPY, env=env, start_new_session=True, **pipes)
    failed, output = set(), []

    def give_up():
        failed.add("(it does not end)")
        os.killpg(run.pid, signal.SIGKILL)

    limit = threading.Timer(120 if "--lib" in step else 900, give_up)
    limit.start()
    for line in run.stdout:
        output.append(line)
        failed.update(re.findall(r"^test (\S+)(?: - should panic)? \.\.\. FAILED$", line))
        if len(failed) == most:
            os.killpg(run.pid, signal.SIGKILL)
            break
    run.wait()
    limit.cancel()
    if not failed and not any("test result" in line for line in output):
        sys.exit("it does not build:\n" + "".join(output)[-3000:])
    return sorted(failed)


def unclear():
    """Returns the mistakes that cannot be planted, because the source has changed."""
    for _, name, file, there, _ in mistakes():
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
    for group, name, file, there, planted in mistakes():
        if sys.argv[1:] and name not in sys.argv[1:] and group not in sys.argv[1:]:
            continue
        path = COPY / file
        source = path.read_text()
        path.write_text(source.replace(there, planted))
        failed = tests(group)
        path.write_text(source)
        unnoticed += not failed
        print(f"{'caught' if failed else 'MISSED'}  {name}: {len(failed)} tests", flush=True)
        for test in failed[:4]:
            print(f"        {test}", flush=True)
    if unnoticed:
        sys.exit(f"{unnoticed} not noticed")


if __name__ == "__main__":
    main()
