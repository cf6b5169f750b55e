"""Compares three nodes with three of etcd, on one disk, in interleaved runs. `cargo xtask bench strong` calls this.

etcd is asked over gRPC, as its own benchmarks do. Both stores get the same small client: one thread that keeps one
request open on each connection.
"""

import itertools
import json
import os
import selectors
import signal
import socket
import statistics
import struct
import subprocess
import time
import urllib.request

from node import ROOT, SCALE, TEXT, benchmark, cluster, encode, free_port, main, percentile, processes, rows, say

KEYS = (b"key:%d" % n for n in itertools.count())
VALUE = TEXT.encode()
ROUNDS = 5


def connect(port):
    stream = socket.create_connection(("127.0.0.1", port), timeout=30)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


class Resp:
    def __init__(self, port):
        self.stream = connect(port)

    def send(self, key, if_new):
        self.stream.sendall(encode("SET", key, VALUE, *["NX"] * if_new))

    def receive(self):
        """Returns whether the write has succeeded."""
        return self.stream.recv(1_000) == b"+OK\r\n"


def field(number, content):
    """Returns a field of Protocol Buffers with less than 128 bytes."""
    return bytes([number << 3 | 2, len(content)]) + content


class Grpc:
    """As much of HTTP/2 as one call at a time needs."""

    DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8

    def __init__(self, port):
        self.stream, self.id, self.input, self.has_data, self.fields = connect(port), -1, b"", False, {}
        window = self.frame(self.WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.stream.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(self.SETTINGS, 0, 0, b"") + window)

    @staticmethod
    def frame(kind, flags, stream, content):
        return struct.pack(">IBI", len(content) << 8 | kind, flags, stream) + content

    def header(self, name, value):
        """Returns a header in HPACK: by its index, once it has been sent."""
        if (name, value) in self.fields:
            return bytes([0x80 | 61 + len(self.fields) - self.fields[name, value]])
        self.fields[name, value] = len(self.fields)
        return bytes([0x40, len(name)]) + name + bytes([len(value)]) + value

    def send(self, key, if_new):
        method, message = b"Put", field(1, key) + field(2, VALUE)
        if if_new:
            # If the revision of the key's creation is 0, put it.
            method, message = b"Txn", field(1, b"\x10\x01" + field(3, key) + b"\x28\x00") + field(2, field(2, message))
        headers = [(b":path", b"/etcdserverpb.KV/" + method), (b":authority", b"etcd")]
        headers += [(b"content-type", b"application/grpc"), (b"te", b"trailers")]
        head = b"\x83\x86" + b"".join(self.header(*header) for header in headers)
        self.id, self.has_data = self.id + 2, False
        body = struct.pack(">BI", 0, len(message)) + message
        self.stream.sendall(self.frame(self.HEADERS, 4, self.id, head) + self.frame(self.DATA, 1, self.id, body))

    def receive(self):
        """Returns whether the call has succeeded; None until it has ended. An error has no message."""
        more = self.stream.recv(10_000)
        assert more, "etcd has closed the connection"
        self.input, outcome = self.input + more, None
        while len(self.input) >= 9 and len(self.input) >= (end := 9 + int.from_bytes(self.input[:3], "big")):
            (kind, flags), content, self.input = self.input[3:5], self.input[9:end], self.input[end:]
            if kind in (self.SETTINGS, self.PING) and not flags & 1:
                self.stream.sendall(self.frame(kind, 1, 0, content * (kind == self.PING)))
            self.has_data |= kind == self.DATA
            if kind == self.HEADERS and flags & 1:
                outcome = self.has_data
        return outcome


class Nodes:
    name = "rejoin"

    def __init__(self):
        self.servers = cluster(is_strong=True)

    def leader(self):
        return [server.metric("strong_is_leader") for server in self.servers].index(1)

    def client(self, at):
        return Resp(self.servers[at % 3].strong)

    def process(self, at):
        return self.servers[at].process

    def start(self, at):
        self.servers[at].start()


class Etcd:
    name = "etcd"

    def __init__(self):
        self.ports, self.peers = [free_port() for _ in range(3)], [f"http://127.0.0.1:{free_port()}" for _ in range(3)]
        self.processes = [None] * 3
        for at in range(3):
            self.start(at)

    def leader(self):
        def is_leader(port):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/v3/maintenance/status", b"{}", 5) as answer:
                status = json.load(answer)
            return status["header"]["member_id"] == status.get("leader")

        return [is_leader(port) for port in self.ports].index(True)

    def client(self, at):
        return Grpc(self.ports[at % 3])

    def process(self, at):
        return self.processes[at]

    def start(self, at):
        url, peer = f"http://127.0.0.1:{self.ports[at]}", self.peers[at]
        command = ["etcd", f"--name={at}", f"--data-dir={os.path.join(ROOT, f'etcd-{self.ports[at]}')}"]
        command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={peer}"]
        command += [f"--initial-advertise-peer-urls={peer}"]
        command += ["--initial-cluster=" + ",".join(f"{name}={peer}" for name, peer in enumerate(self.peers))]
        self.processes[at] = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        processes.append(self.processes[at])


def leader_of(store):
    for _ in range(300):
        try:
            return store.leader()
        except (OSError, ValueError):
            time.sleep(0.1)
    raise TimeoutError(f"{store.name} has no leader")


def compare(names, measure, rounds=ROUNDS):
    """Measures both stores in turns, and prints the median of each figure."""
    stores = [Nodes(), Etcd()]
    figures = [[measure(store, leader_of(store)) for store in stores] for _ in range(rounds)]
    for at, name in enumerate(names):
        ours, theirs = rows[name] = [statistics.median(both[store][at] for both in figures) for store in (0, 1)]
        ratio = f"{ours / theirs:6.2f} times" if theirs else ""
        say(f"  {name:52} rejoin {ours:9.2f}   etcd {theirs:9.2f}   {ratio}")
    for store, at in itertools.product(stores, range(3)):
        store.process(at).kill()


def write(client, key, if_new=False):
    client.send(key, if_new)
    while (outcome := client.receive()) is None:
        pass
    return outcome


def latency():
    def measure(store, leader):
        figures = []
        for client in map(store.client, (leader, leader + 1)):
            times = []
            for key in itertools.islice(KEYS, 1_000 // SCALE):
                begun = time.perf_counter()
                assert write(client, key, if_new=True)
                times.append(time.perf_counter() - begun)
            figures += [percentile(times, 0.5), percentile(times, 0.99)]
        return figures

    compare([f"SET NX on {node}, {what}, ms" for node in ("the leader", "a follower") for what in ("median", "p99")], measure)


def throughput():
    def rate(store, keys, seconds=2):
        with selectors.DefaultSelector() as ready:
            for client in map(store.client, range(64)):
                ready.register(client.stream, selectors.EVENT_READ, client)
                client.send(next(keys), False)
            count, end = 0, time.monotonic() + seconds
            while time.monotonic() < end:
                for key, _ in ready.select():
                    if (outcome := key.data.receive()) is not None:
                        assert outcome
                        count += 1
                        key.data.send(next(keys), False)
        return count / seconds

    names = ["writes a second, 64 clients", "the same on one key"]
    compare(names, lambda store, _: [rate(store, KEYS), rate(store, itertools.repeat(b"hot"))])


def failover():
    def measure(store, leader):
        client = store.client(leader + 1)
        assert write(client, b"before")
        store.process(leader).kill()
        store.process(leader).wait()
        begun, errors = time.monotonic(), 0
        while not write(client, b"after"):
            errors += 1
        took = time.monotonic() - begun
        store.start(leader)
        time.sleep(2)
        return took, errors

    compare(["a write on a follower as the leader is killed, s", "the errors before it"], measure, rounds=3)


def eventual():
    """The rate of the eventual keys on a node, with and without a strong keyspace beside them."""
    plain, strong = cluster(durability="relaxed"), cluster(durability="relaxed", is_strong=True)

    def pause(servers, number):
        for server in servers:
            server.process.send_signal(number)

    for state in ("is idle", "has no majority"):
        rates, idle = ([], []), []
        for _ in range(3 * ROUNDS):
            # The other cluster must take no time from this one.
            for found, (servers, others) in zip(rates, ((plain, strong), (strong, plain))):
                pause(others, signal.SIGSTOP)
                pause(servers, signal.SIGCONT)
                time.sleep(0.2)
                found.append(benchmark(servers[0], "set", 1, 50_000 // SCALE)[0])
        for servers in (plain, strong):
            pause(servers, signal.SIGCONT)
            time.sleep(2)
            before = servers[0].cpu()
            time.sleep(3)
            idle.append((servers[0].cpu() - before) / 3)
        ratios = sorted(ours / theirs for theirs, ours in zip(*rates))
        rows[f"eventual while strong {state}"] = ratios
        say(
            f"  eventual SET while the strong keyspace {state}: {statistics.median(ratios):.1%} of its rate"
            f" (rounds: {ratios[0]:.0%} to {ratios[-1]:.0%}); an idle node takes {idle[1]:.1%} of a core, not {idle[0]:.1%}"
        )
        for server in plain[1:] + strong[1:]:
            server.stop(clean=False)
        plain, strong = plain[:1], strong[:1]


if __name__ == "__main__":
    main([latency, throughput, failover, eventual], lambda: None)
