"""Compares three nodes with three of Garage, on one disk. `cargo xtask bench objects` calls this.

Both keep three copies, sync their files, encrypt the connections between nodes, and confirm a write once two nodes
have it. Both get the same small client, and contents that neither repeat nor compress. The run needs 35 GB of disk.
"""

import itertools
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent / "node/tests/s3"))
from store import KEY, REGION, SECRET, Client, eventually, free_port, nodes

MIB = 1 << 20
GIB = (1 << 30) // (8 if "--quick" in sys.argv else 1)
ROUNDS, PART_BYTES, CONNECTIONS = 3, 8 * MIB, 8
NOISE = memoryview(os.urandom(MIB - 16))
NAMES = (f"/bench/{n}" for n in itertools.count())


class Rejoin:
    name = "rejoin"

    def __init__(self, all):
        self.nodes = all
        Client(all[0].s3).ask("PUT", "/bench")

    @staticmethod
    @contextmanager
    def start():
        with nodes(3, "--s3-consistency", "quorum") as all:
            yield Rejoin(all)

    def files(self, node):
        return node.data / "objects"

    def empty(self, node):
        """Starts a node anew, without any data."""
        node.kill()
        shutil.rmtree(node.data)
        os.sync()
        begun = time.monotonic()
        node.start(self.nodes)
        return begun


class GarageNode:
    def __init__(self, directory):
        self.s3, rpc = free_port(), free_port()
        self.data, self.config = Path(directory, str(rpc), "data"), Path(directory, f"{rpc}.toml")
        self.config.write_text(f"""
            metadata_dir = "{self.data.with_name("meta")}"
            data_dir = "{self.data}"
            replication_factor = 3
            metadata_fsync = true
            data_fsync = true
            rpc_bind_addr = "127.0.0.1:{rpc}"
            rpc_public_addr = "127.0.0.1:{rpc}"
            rpc_secret = "{SECRET}"
            s3_api = {{ s3_region = "{REGION}", api_bind_addr = "127.0.0.1:{self.s3}" }}
        """)

    def start(self):
        command = ["garage", "-c", self.config, "server"]
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL, env={**os.environ, "RUST_LOG": "error"})
        self.run("status")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def run(self, line):
        def attempt():
            done = subprocess.run(["garage", "-c", self.config, *line.split()], capture_output=True, text=True)
            assert done.returncode == 0, done.stderr
            return done.stdout.strip()

        return eventually(attempt)


class Garage:
    name = "Garage"

    def __init__(self, all):
        self.nodes, ids = all, [node.run("node id -q") for node in all]
        for node, id in itertools.product(all, ids):
            if id != ids[all.index(node)]:
                node.run(f"node connect {id}")
        for id in ids:
            all[0].run(f"layout assign -z {id[:8]} -c 1T {id[:16]}")
        all[0].run("layout apply --version 1")
        for line in f"key import --yes {KEY} {SECRET}", "bucket create bench", f"bucket allow --read --write bench --key {KEY}":
            all[0].run(line)

    @staticmethod
    @contextmanager
    def start():
        with tempfile.TemporaryDirectory() as directory:
            all = [GarageNode(directory) for _ in range(3)]
            try:
                for node in all:
                    node.start()
                yield Garage(all)
            finally:
                for node in all:
                    node.kill()

    def files(self, node):
        return node.data

    def empty(self, node):
        """Replaces the disk of the blocks as Garage's manual says, with the fastest settings. The metadata stay."""
        node.kill()
        shutil.rmtree(node.data)
        node.data.with_name("meta").joinpath("data_layout").unlink()
        os.sync()
        node.start()
        for other in self.nodes:
            if other is not node:
                node.run(f"node connect {other.run('node id -q')}")
        for line in "worker set resync-worker-count 8", "worker set resync-tranquility 0":
            node.run(line)
        begun = time.monotonic()
        node.run("repair --yes blocks")
        return begun


def put(client, path, size, query={}):
    content = (piece for _ in range(size // MIB) for piece in (os.urandom(16), NOISE))
    answer = client.send("PUT", path, content, query, {"content-length": str(size)})
    assert answer.status == 200, answer.read()
    return answer.read(), answer.headers["etag"]


def get(client, path, size, headers={}):
    answer, buffer = client.send("GET", path, headers=headers), bytearray(MIB)
    assert sum(iter(lambda: answer.readinto(buffer), 0)) == size


def at_once(port, work, items):
    """Returns the results of `work(client, item)`, from several connections."""
    own = threading.local()
    with ThreadPoolExecutor(CONNECTIONS, initializer=lambda: setattr(own, "client", Client(port))) as threads:
        return list(threads.map(lambda item: work(own.client, item), items))


def put_parts(port, path, size):
    upload = {"uploadId": re.search("<UploadId>(.*?)<", Client(port).ask("POST", path, query={"uploads": ""}).decode())[1]}

    def part(client, number):
        _, etag = put(client, path, PART_BYTES, {"partNumber": number, **upload})
        return f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"

    parts = "".join(at_once(port, part, range(1, size // PART_BYTES + 1)))
    Client(port).ask("POST", path, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>", upload)


def get_ranges(port, path, size):
    def part(client, start):
        get(client, path, PART_BYTES, {"range": f"bytes={start}-{start + PART_BYTES - 1}"})

    at_once(port, part, range(0, size, PART_BYTES))


def await_copies(store, size, only=None):
    """Waits until each node has some bytes. Work in the background would slow down the next measurement."""
    deadline = time.monotonic() + 900
    for node in [only] if only else store.nodes:
        while int(subprocess.run(["du", "-sb", store.files(node)], capture_output=True).stdout.split(b"\t")[0] or 0) < size:
            assert time.monotonic() < deadline, f"a node of {store.name} has not got its copy"
            time.sleep(0.5)


def seconds(work, *arguments):
    begun = time.monotonic()
    work(*arguments)
    return time.monotonic() - begun


def show(figures):
    for name, by_store in figures.items():
        medians = [statistics.median(values) for values in by_store.values()]
        cells = [f"{store} {median:,.1f}" for store, median in zip(by_store, medians)]
        print(f"{name:<58} {cells[0]:>18} {cells[1]:>18}   ratio {medians[0] / medians[1]:.2f}", flush=True)


def compare(measure, rounds):
    """Runs `measure` on both stores in turn. It yields names and figures."""
    figures = {}
    for _, kind in itertools.product(range(rounds), [Rejoin, Garage]):
        with kind.start() as store:
            for name, figure in measure(store):
                figures.setdefault(name, {}).setdefault(store.name, []).append(figure)
        os.sync()
    show(figures)


def large(store):
    port, whole, in_parts = store.nodes[0].s3, next(NAMES), next(NAMES)
    yield "put 1 GiB in one request, MB/s", GIB / 1e6 / seconds(put, Client(port), whole, GIB)
    await_copies(store, GIB)
    yield "get it, MB/s", GIB / 1e6 / seconds(get, Client(port), whole, GIB)
    yield f"put 1 GiB in parts of 8 MiB, {CONNECTIONS} at a time, MB/s", GIB / 1e6 / seconds(put_parts, port, in_parts, GIB)
    await_copies(store, 2 * GIB)
    yield "get it in such ranges, MB/s", GIB / 1e6 / seconds(get_ranges, port, in_parts, GIB)


def small(store):
    def put_one(client, path):
        assert client.ask("PUT", path, os.urandom(4_096)) is not None

    paths = list(itertools.islice(NAMES, 2_000))
    yield f"puts of 4 KiB a second, {CONNECTIONS} at a time", len(paths) / seconds(at_once, store.nodes[0].s3, put_one, paths)


def join(store):
    def memory(field):
        return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{store.nodes[0].process.pid}/status").read_text())[1]) / 1e3

    port, path, at_rest = store.nodes[0].s3, next(NAMES), memory("VmRSS")
    put_parts(port, path, 5 * GIB)
    get_ranges(port, path, 5 * GIB)
    yield "peak memory while 5 GiB are put and read, MB more than at rest", memory("VmHWM") - at_rest
    put_parts(port, next(NAMES), 5 * GIB)
    await_copies(store, 10 * GIB)
    begun = store.empty(store.nodes[2])
    await_copies(store, 10 * GIB, store.nodes[2])
    yield "an empty node gets 10 GiB, seconds", time.monotonic() - begun


def latency():
    """The control is a redis-server that has no part in the transfers, and only shares the cores and the disk."""

    def p99(port, command):
        line = f"redis-benchmark -p {port} -t {command} -c 4 -n {60_000 if command == 'get' else 4_000} --csv"
        return float(subprocess.run(line.split(), capture_output=True, text=True, check=True).stdout.split('","')[-2])

    def transfer():
        # A real client has a machine of its own.
        os.nice(10)
        while not done.is_set():
            put(Client(node.s3), "/bench/busy", GIB // 4)
            get(Client(node.s3), "/bench/busy", GIB // 4)

    figures, control = {}, free_port()
    with Rejoin.start() as store, tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        node = store.nodes[0]
        options = f"--port {control} --appendonly yes --appendfsync always --dir".split()
        redis = stack.enter_context(subprocess.Popen(["redis-server", *options, directory], stdout=subprocess.DEVNULL))
        stack.callback(redis.kill)
        # A p99 varies more than a rate.
        for _, state in itertools.product(range(3 * ROUNDS), ["meanwhile", "alone"]):
            done, thread = threading.Event(), threading.Thread(target=transfer if state == "meanwhile" else None)
            thread.start()
            for command, (server, port) in itertools.product(["get", "set"], [("rejoin", node.redis), ("control", control)]):
                row = figures.setdefault(f"p99 of {command.upper()} in µs, {server}", {})
                row.setdefault(state, []).append(p99(port, command) * 1_000)
            done.set()
            thread.join()
            time.sleep(2)
    show(figures)


PARTS = {"large": lambda: compare(large, ROUNDS), "small": lambda: compare(small, ROUNDS), "join": lambda: compare(join, 1), "latency": latency}
for part in [name for name in sys.argv[1:] if name != "--quick"] or PARTS:
    PARTS[part]()
