"""Measures nodes with three servers of NATS, all on this machine. `cargo xtask bench cluster` calls this."""

import contextlib
import itertools
import os
import random
import shutil
import signal
import statistics
import subprocess
import threading
import time

from node import OUT, ROOT, SCALE, Client, Server, benchmark, free_port, load, main, percentile, picture, rows, say, value

NAMES = itertools.count()


def until(condition):
    """Waits for a condition, and returns the seconds that it took."""
    begun = time.monotonic()
    while not condition():
        assert time.monotonic() - begun < 120, "the condition never held"
        time.sleep(0.005)
    return time.monotonic() - begun


def timed(client, *words):
    begun = time.monotonic()
    answer = client.ask(*words)
    return time.monotonic() - begun, answer


@contextlib.contextmanager
def stopped(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


class Cluster(contextlib.ExitStack):
    """Three servers of NATS, and the nodes that use them."""

    def __init__(self):
        super().__init__()
        ports, routes = [free_port() for _ in range(3)], [f"nats://127.0.0.1:{free_port()}" for _ in range(3)]
        self.urls, self.servers = ",".join(f"nats://127.0.0.1:{port}" for port in ports), []
        for port, route in zip(ports, routes):
            store = os.path.join(ROOT, f"nats-{port}")
            command = ["nats-server", "-js", "-sd", store, "-a", "127.0.0.1", "-p", str(port), "-n", f"n{port}"]
            command += ["--cluster_name", "bench", "--cluster", route, "--routes", ",".join(routes)]
            self.servers.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))
            self.callback(shutil.rmtree, store, ignore_errors=True)
            self.callback(self.servers[-1].kill)
        # The first node creates the stream, once the servers have a leader.
        first = self.node()
        until(lambda: Client(first.port).ask("EXISTS", "ready") == b":0")
        first.stop()

    def node(self, *options, name=None):
        node = Server("rejoin", name or str(next(NAMES)), free_port(), options=["--nats", self.urls, *options])
        self.callback(node.stop)
        return node


def published(node):
    return until(lambda: node.metric("unpublished_events") == 0)


def key(n):
    """Returns one of a million keys. Each thousand of them is in one shard."""
    return f"{{{n // 1_000}}}:{n:07}"


def fill(node, count):
    client = Client(node.port)
    for first in range(0, count, 1_000):
        answer = client.ask("MSET", *(word for n in range(first, first + 1_000) for word in (key(n), value(n))))
        assert answer == b"+OK", answer
    published(node)


def first_reads(node, count):
    """Reads keys of all shards. Returns the times of the reads that have opened a shard."""
    client, times, opened = Client(node.port), [], node.metric("shard_open_seconds_count")
    for n in range(0, count, 1_000):
        took, answer = timed(client, "GET", key(n))
        assert answer == value(n).encode(), answer
        before, opened = opened, node.metric("shard_open_seconds_count")
        times += [took] * (opened > before)
    return times


def report(name, times):
    rows[name] = percentile(times, 0.5), percentile(times, 0.99)
    say(f"  {name:42} p50 {rows[name][0]:7.2f} ms   p99 {rows[name][1]:7.2f} ms   ({len(times)} times)")


def opening():
    count = 1_024_000 // SCALE // 1_000 * 1_000
    say(f"\nThe first GET of a key in a shard of {count // 64:,} keys, on a new node")
    with Cluster() as cluster:
        writer = cluster.node("--nats-audit", "10")
        fill(writer, count)
        with stopped(writer.process):
            report("open a shard that is being written", first_reads(cluster.node(), count))
        # The second audit finds the shards idle, and writes their snapshots.
        time.sleep(22)
        report("open an idle shard", first_reads(cluster.node(), count))
        times = []
        for n in range(0, 10_000, 1_000):
            node = cluster.node()
            assert Client(node.port).ask("GET", key(n)) == value(n).encode()
            times.append(time.monotonic() - node.begun)
            node.stop()
        report("start a node, and read a key", times)


def throughput():
    say("\nSETs of 32 bytes by 50 clients, until the engine has all of them")
    with Cluster() as cluster:
        nodes = {"with the engine": cluster.node(), "alone": Server("rejoin")}
        cluster.callback(nodes["alone"].stop)
        for (pipeline, count), (name, node) in itertools.product(((1, 200_000), (16, 1_000_000)), nodes.items()):
            begun, count = time.monotonic(), count // SCALE
            _, cpu = benchmark(node, "set", pipeline, count, 32)
            if name != "alone":
                published(node)
            rate = rows[f"-P {pipeline}, {name}"] = count / (time.monotonic() - begun)
            say(f"  -P {pipeline:<3} {name:16} {rate:9.0f}/s   {cpu:5.2f} µs of the node's CPU time each")


def lag():
    say("\nFrom sending a SET until another node notifies of it, at 1,000 writes a second")
    with Cluster() as cluster:
        # Messages are purged after 10 seconds instead of 120, so that the run has purges as well.
        writer, reader = (Client(cluster.node("--nats-sync", "10").port) for _ in range(2))
        # This opens all shards.
        assert writer.ask("DBSIZE") == reader.ask("DBSIZE") == b":0"
        reader.ask("CONFIG", "SET", "notify-keyspace-events", "E$")
        reader.ask("SUBSCRIBE", "__keyevent@0__:set")
        sent, heard, count = {}, {}, 90_000 // SCALE

        def listen():
            while len(heard) < count and (message := reader.answer()):
                heard.setdefault(message[2], time.monotonic())

        listener = threading.Thread(target=listen, daemon=True)
        listener.start()
        begun = time.monotonic() + 1
        for n in range(count):
            time.sleep(max(0, begun + n / 1_000 - time.monotonic()))
            sent[b"%d" % n] = time.monotonic()
            writer.send("SET", n, value(n))
        listener.join(2)
        # A write that arrives in a snapshot causes no notification, and counts as the slowest.
        report("lag between two nodes", [heard.get(name, time.monotonic()) - sent[name] for name in sent])
        say(f"  {count - len(heard)} writes had no notification")


def healing():
    count = 100_000 // SCALE
    say(f"\nThe time until another node has {count:,} writes that it has missed")
    with Cluster() as cluster:
        writer, reader = cluster.node(), cluster.node(name="away")
        has = lambda node, count: Client(node.port).ask("DBSIZE") == b":%d" % count
        write = lambda name: load(writer.port, (("SET", f"{name}:{n}", value(n)) for n in range(count)))
        assert has(writer, 0) and has(reader, 0)
        reader.stop(clean=False)
        write("first")
        published(writer)
        reader = cluster.node(name="away")
        times = {"the node was killed": reader.ready + until(lambda: has(reader, count))}
        with stopped(reader.process):
            write("second")
            published(writer)
        times["the node hung"] = until(lambda: has(reader, 2 * count))
        with stopped(*cluster.servers):
            write("third")
        times["the engine hung"] = until(lambda: has(reader, 3 * count))
    rows["healing"] = times
    for name, seconds in times.items():
        say(f"  {name:22} {seconds:5.2f} s")


def budget():
    count = 1_000_000 // SCALE
    with Cluster() as cluster:
        small = cluster.node()
        fill(small, count // 10)
        limit = small.memory()
        small.stop()
        say(f"\n{count:,} keys on a node with --memory {limit / 1e6:.0f} MB, which is what {count // 10:,} keys take")
        node, begun = cluster.node("--memory", str(limit)), time.monotonic()
        fill(node, count)
        say(f"  written by MSETs of 1,000 keys with a common tag: {count / (time.monotonic() - begun):.0f} keys/s")
        client, sizes = Client(node.port), []
        for name, among in (("GET within two shards", 2_000), ("GET of any key", count)):
            times = []
            for n in random.sample(range(among), 1_000):
                took, answer = timed(client, "GET", key(n))
                assert answer == value(n).encode(), answer
                times.append(took)
                sizes.append(node.memory())
            report(name, times)
        report("SET of any key", [timed(client, "SET", key(n), value(n))[0] for n in random.sample(range(count), 300)])
        took, answer = timed(client, "DBSIZE")
        assert answer == b":%d" % count, answer
        with open(f"/proc/{node.process.pid}/status") as status:
            peak = next(int(line.split()[1]) * 1_024 for line in status if line.startswith("VmHWM"))
        say(f"  DBSIZE takes {took:.2f} s; {node.metric('open_shards'):.0f} of 64 shards are open")
        say(f"  memory: median {statistics.median(sizes) / 1e6:.0f} MB, peak {peak / 1e6:.0f} MB")


@contextlib.contextmanager
def demanding(node, level):
    """Runs ten clients that need other nodes or the engine, each with ten requests a second."""
    is_over = threading.Event()

    def demand():
        client = Client(node.port)
        client.ask("REJOIN.CONSISTENCY", level)
        while not is_over.wait(0.1):
            client.ask("INCR", "demanding")

    for _ in range(10):
        threading.Thread(target=demand, daemon=True).start()
    yield
    is_over.set()
    time.sleep(3)


def hanging():
    say("\nRequests a second at the level `one`, while other clients need the part that hangs: medians of three")

    def compare(name, node, level, processes, is_well):
        runs = {command: ([], []) for command in ("set", "get")}
        with demanding(node, level):
            for hangs in (False, True) * 3:
                until(is_well)
                with stopped(*processes * hangs):
                    for command, both in runs.items():
                        both[hangs].append(benchmark(node, command, 16, 1_000_000 // SCALE, 32))
        for command, both in runs.items():
            (well, well_cpu), (hung, hung_cpu) = (map(statistics.median, zip(*side)) for side in both)
            rows.setdefault("hanging", {})[f"{command}, {name}"] = well, hung
            # Stopped processes leave their share of the cores to the node, which flatters the rate.
            say(
                f"  {command}, {name:18} {hung:9.0f}/s, undisturbed {well:9.0f}/s: {hung / well:4.0%};"
                f" requests per CPU second of the node: {well_cpu / hung_cpu:4.0%}"
            )

    with Cluster() as cluster:
        node = cluster.node()
        is_well = lambda: node.metric("unpublished_events") == node.metric("engine_failed") == 0
        compare("the engine hangs", node, "quorum", cluster.servers, is_well)
    ports = [free_port() for _ in range(3)]
    peers = [f"http://localhost:{port}" for port in ports]
    nodes = [Server("rejoin", str(next(NAMES)), free_port(), peers=peers, http=port) for port in ports]
    is_well = lambda: nodes[0].metric("peers") == 2 and Client(nodes[0].port).ask("WAIT", 2, 1_000) == b":2"
    compare("a peer hangs", nodes[0], "all", [nodes[2].process], is_well)


def pictures():
    if times := [(name, *row) for name, row in rows.items() if isinstance(row, tuple)]:
        picture(os.path.join(OUT, "latency.svg"), "Latency with three servers of NATS", times, "ms", ("median", "p99"))
    if rates := [(name, hung / 1e6, well / 1e6) for name, (well, hung) in rows.get("hanging", {}).items()]:
        picture(os.path.join(OUT, "hanging.svg"), "Requests a second", rates, "million", ("hanging", "undisturbed"))


main([opening, throughput, lag, healing, budget, hanging], pictures)
