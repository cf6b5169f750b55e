"""Compares the node with Redis and Valkey, on the same cores in the same run.

    node.py REJOIN PICTURES [PART]... [--quick]

`cargo xtask bench node` builds the node and calls this. If PICTURES is docs/node, the parts replace their
tables in docs/node.md.

Rates depend on the machine and its load, so the tables have the CPU time of the servers instead.
"""

import collections
import hashlib
import itertools
import json
import os
import random
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

REJOIN, OUT = sys.argv[1:3]
PAGE = os.path.normpath(OUT) + ".md"
QUICK = "--quick" in sys.argv
SCALE = 10 if QUICK else 1
ROOT = tempfile.mkdtemp(prefix="rejoin-bench-")


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


KINDS = ("rejoin", "redis", "valkey")
KEYS = 1_000_000 // SCALE
TEXT = "v" * 32
rows, tables, processes = {}, {}, []


def say(text):
    print(text, flush=True)


class Server:
    """A process, its port, and the CPU time and memory that it takes."""

    def __init__(self, kind, name="one", port=None, durability="always", peers=(), http=None, options=()):
        self.port = port or free_port()
        self.dir = os.path.join(ROOT, f"{kind}-{name}")
        os.makedirs(self.dir, exist_ok=True)
        if kind != "rejoin":
            stored = {
                "always": ["--appendonly", "yes", "--appendfsync", "always"],
                "relaxed": ["--appendonly", "yes", "--appendfsync", "everysec"],
                "none": ["--appendonly", "no"],
            }[durability]
            command = [f"{kind}-server", "--port", str(self.port), "--save", "", "--dir", self.dir, *stored]
            command += ["--bind", "127.0.0.1", "--repl-diskless-sync-delay", "0", *options]
        else:
            self.http = http or free_port()
            command = [REJOIN, "serve", str(self.http), *peers, "--redis", str(self.port)]
            command += ["--durability", durability, "--data", self.dir, *options]
            self.strong = int(options[options.index("--strong") + 1]) if "--strong" in options else None
        self.command = command
        self.start()

    def start(self):
        command, self.begun = self.command, time.monotonic()
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        processes.append(self.process)
        while True:
            try:
                Client(self.port).ask("PING")
                break
            except OSError:
                assert self.process.poll() is None, f"{command[0]} has ended"
                time.sleep(0.005)
        self.ready = time.monotonic() - self.begun

    def cpu(self):
        """Returns the seconds of all threads, and of the children that have ended."""
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
        # The clock of a process on Linux. It has nanoseconds, while the file has hundredths of a second.
        clock = ~self.process.pid << 3 | 2
        return time.clock_gettime(clock) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def memory(self):
        with open(f"/proc/{self.process.pid}/statm") as statm:
            return int(statm.read().split()[1]) * 4096

    def peak(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) * 1024

    def stored(self):
        total = 0
        for path, _, files in os.walk(self.dir):
            total += sum(os.path.getsize(os.path.join(path, file)) for file in files)
        return total

    def metric(self, name):
        with urllib.request.urlopen(f"http://localhost:{self.http}/metrics") as answer:
            return float(re.search(rf"^rejoin_{name} (\S+)", answer.read().decode(), re.M)[1])

    def sent(self):
        """The bytes that a node has sent to others."""
        return self.metric("peer_sent_bytes_total")

    def stop(self, clean=True):
        self.process.send_signal(signal.SIGTERM if clean else signal.SIGKILL)
        self.process.wait()
        if clean:
            shutil.rmtree(self.dir, ignore_errors=True)


def encode(*words):
    parts = [str(word).encode() if not isinstance(word, bytes) else word for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)


class Client:
    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.stream.makefile("rb")

    def send(self, *words):
        self.stream.sendall(encode(*words))

    def pipe(self, requests):
        """Sends encoded requests at once, and skips their answers. Fails if one of them is an error."""
        sender = threading.Thread(target=self.stream.sendall, args=(requests + encode("ECHO", "piped"),))
        sender.start()
        answers = b"\n"
        while not answers.endswith(b"piped\r\n"):
            more = self.stream.recv(1 << 20)
            answers = answers[-10:] + more
            assert more and not re.search(rb"\n-[A-Z]", answers), answers[:200]
        sender.join()

    def answer(self):
        line = self.file.readline().rstrip()
        kind, rest = line[:1], line[1:]
        if kind == b"$" and rest != b"-1":
            return self.file.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return [self.answer() for _ in range(int(rest))]
        return line

    def ask(self, *words):
        self.send(*words)
        return self.answer()


def load(port, commands, depth=2_000):
    """Sends many commands, `depth` of them at a time."""
    client, waiting = Client(port), 0
    for words in commands:
        client.send(*words)
        waiting += 1
        if waiting == depth:
            for _ in range(waiting):
                client.answer()
            waiting = 0
    for _ in range(waiting):
        client.answer()


def percentile(times, share):
    return sorted(times)[min(len(times) - 1, int(len(times) * share))] * 1_000


def benchmark(server, command, pipeline, count, size=3):
    before = server.cpu()
    arguments = ["-p", str(server.port), "-n", str(count), "-c", "50", "-r", "100000", "-P", str(pipeline), "-t", command]
    arguments += ["-d", str(size)]
    out = subprocess.run(["redis-benchmark", *arguments, "-q"], capture_output=True, text=True).stdout
    rate = float(re.findall(r"([\d.]+) requests per second", out)[-1])
    return rate, (server.cpu() - before) / count * 1e6


def numbered(template, count):
    """Returns a request for each number below `count`, which `#` stands for. They are not in order."""
    parts = encode(*template.replace("#", "#" * 12).split()).split(b"#" * 12)
    return b"".join((b"%012d" % (n * 2_654_435_761 % count)).join(parts) for n in range(count))


def filling(command, key, words, count):
    """Returns the requests that put the words of each number below `count` into one key."""
    numbers = [n * 2_654_435_761 % count for n in range(count)]
    thousands = (numbers[at : at + 1_000] for at in range(0, count, 1_000))
    return b"".join(encode(command, key, *(word for n in some for word in words(n))) for some in thousands)


def add_row(table, name, figures, unit, goal):
    """Adds the node's figure, and its ratios to those of the others. A ratio above its goal is bold."""
    ours, redis, valkey = rows[f"{table}: {name}"] = figures
    ratio, other = (f"{float(f'{ours / theirs:.3g}'):,g}" if ours >= 10 * theirs else f"{ours / theirs:.2f}" for theirs in (redis, valkey))
    ratio = f"**{ratio}**" if goal and round(ours / redis, 2) > goal else ratio
    line = f"| {name} | {ours:,.{1 if ours < 100 else 0}f} {unit} | {ratio} | {other} | {goal or ''} |"
    tables.setdefault(table, []).append(line)
    say(line)


class Contest:
    """A server of each kind, or one with two replicas. They get the same requests, in turns."""

    def __init__(self, table, durability="none", replicas=0):
        self.table, self.has_background = table, durability != "none" or replicas > 0
        self.sides = [[Server(kind, durability=durability)] for kind in KINDS]
        for kind, side in zip(KINDS, self.sides):
            for n in range(replicas):
                if kind == "rejoin":
                    link = {"peers": [f"http://localhost:{side[0].http}"]}
                else:
                    link = {"options": ["--replicaof", "127.0.0.1", str(side[0].port)]}
                side.append(Server(kind, name=str(n), durability=durability, **link))
            for server in side:
                server.client = Client(server.port)
            self.catch_up(side)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for server in sum(self.sides, []):
            server.process.kill()
            server.stop()

    @staticmethod
    def catch_up(side):
        if len(side) > 1:
            settled(side)

    def load(self, requests):
        for side in self.sides:
            side[0].client.pipe(requests)
            self.catch_up(side)

    def cpu(self):
        return [sum(server.cpu() for server in side) for side in self.sides]

    def measure(self, name, work, goal, turns=3):
        """Adds a row with the CPU time of a request. `work` sends some to a server, and returns their number."""
        begun, spent, counts = self.cpu(), [0] * len(KINDS), [0] * len(KINDS)
        for turn in range(turns):
            for at in ((turn + n) % len(KINDS) for n in range(len(KINDS))):
                before = self.cpu()[at]
                counts[at] += work(self.sides[at][0])
                self.catch_up(self.sides[at])
                spent[at] += self.cpu()[at] - before
        # A snapshot may go on during the turns of the others.
        if self.has_background:
            spent = [after - before for before, after in zip(begun, self.cpu())]
        add_row(self.table, name, [time / count * 1e6 for time, count in zip(spent, counts)], "µs", goal)

    def benchmark(self, name, command, count, pipeline, goal, keys=KEYS, turns=3):
        """Measures a command with 50 clients. `#` stands for a random number below `keys`."""
        name += f", {pipeline} in a pipeline" if pipeline > 1 else ""
        self.measure(name, lambda server: clients(server, command, count, pipeline, keys), goal, turns)

    def probe(self, name, request, goal=2, most=2_000):
        """Measures requests of one client, in growing pipelines for 30 ms."""

        def work(server):
            count, size, before = 0, 2, server.cpu()
            while count < most and server.cpu() - before < 0.03:
                server.client.pipe(b"".join(request() for _ in range(size)))
                count, size = count + size, min(4 * size, most // 2)
            return count

        self.measure(name, work, goal)


def clients(server, command, count, pipeline, keys):
    options = map(str, ["-p", server.port, "-n", count, "-P", pipeline, "-c", 50, "-r", keys, "-q"])
    done = subprocess.run(["redis-benchmark", *options, *command.replace("#", "__rand_int__").split()], capture_output=True)
    assert b"requests per second" in done.stdout, done
    return count


COMMANDS = {
    "`GET`": "GET key:#",
    "`SET`": f"SET key:# {TEXT}",
    "`MSET` of 10": "MSET" + f" key:# {TEXT}" * 10,
    "`INCR`": "INCR counter:#",
    "`HSET`, many hashes": f"HSET user:# name {TEXT}",
    "`HSET`, one hash": f"HSET hash field:# {TEXT}",
    "`SADD`": "SADD set member:#",
    "`ZADD`": "ZADD zset # member:#",
    "`ZRANGE` of 100": "ZRANGE zset 0 99",
    "`LPUSH`": f"LPUSH list {TEXT}",
    "`LRANGE` of 100": "LRANGE list 0 99",
    "`LPOP`": "LPOP list",
}
WRITES = ["`SET`", "`INCR`", "`HSET`, many hashes", "`LPUSH`"]


def rates():
    with Contest("rates") as contest:
        contest.load(numbered(COMMANDS["`SET`"], KEYS))
        for name, command in COMMANDS.items():
            share = 4 if " of " in name else 1
            contest.benchmark(name, command, 4_000 // share, 1, 1.0)
            contest.benchmark(name, command, 32_000 // share, 16, 1.25)
        for size, keys, count in ((1, KEYS // 50, 4_000), (100, KEYS // 2_000, 400)):
            command = f"SET kB{size}:# " + "v" * 1_000 * size
            contest.load(numbered(command, keys))
            contest.benchmark(f"`SET` of {size} kB", command, count, 1, 1.0, keys)
            contest.benchmark(f"`GET` of {size} kB", f"GET kB{size}:#", count, 1, 1.0, keys)


def shapes():
    """Measures commands on large values, where a worse complexity would show."""
    count = KEYS // 4

    def any_():
        return random.randrange(count)

    with Contest("shapes") as contest:
        probe = contest.probe
        contest.load(filling("ZADD", "z", lambda n: (n * 7_919 % count, f"m{n}"), count))
        contest.measure("the first `ZRANK`", lambda server: server.client.ask("ZRANK", "z", "m5") and 1, 2, turns=1)
        probe("`ZRANK`", lambda: encode("ZRANK", "z", f"m{any_()}"))
        probe("`ZRANGE` of 10 anywhere", lambda: encode("ZRANGE", "z", at := any_(), at + 9))
        probe("`ZREVRANGE 0 9`", lambda: encode("ZREVRANGE", "z", 0, 9))
        probe("`ZRANGEBYSCORE` of 10", lambda: encode("ZRANGEBYSCORE", "z", at := any_(), at + 9))
        probe("`ZADD`", lambda: encode("ZADD", "z", any_(), f"m{any_()}"))
        probe("`ZINCRBY`", lambda: encode("ZINCRBY", "z", 1, f"m{any_()}"))
        probe("`ZPOPMIN`", lambda: encode("ZPOPMIN", "z"))
        probe("`EXPIRE`, `ZREVRANGE 0 9`", lambda: encode("EXPIRE", "z", 9_999) + encode("ZREVRANGE", "z", 0, 9))

        contest.load(filling("RPUSH", "l", lambda n: [f"m{n}"], count) + encode("RPUSH", "short", *range(1_000)))
        probe("`LLEN`", lambda: encode("LLEN", "l"))
        probe("`LINDEX` in the middle", lambda: encode("LINDEX", "l", count // 2 - random.randrange(1_000)))
        probe("`LRANGE -10 -1`", lambda: encode("LRANGE", "l", -10, -1))
        probe("`LPUSH`, `LTRIM`", lambda: encode("LPUSH", "l", "x") + encode("LTRIM", "l", 0, count - 1))
        probe("`RPUSH`, `LTRIM`", lambda: encode("RPUSH", "l", "x") + encode("LTRIM", "l", -count, -1))
        probe("`LPUSH`, `LTRIM` to 1,000", lambda: encode("LPUSH", "short", "x") + encode("LTRIM", "short", 0, 999))

        contest.load(filling("SADD", "s", lambda n: [f"m{n}"], count))
        probe("`SCARD`", lambda: encode("SCARD", "s"))
        probe("`SISMEMBER`", lambda: encode("SISMEMBER", "s", f"m{any_()}"))
        probe("`SRANDMEMBER`", lambda: encode("SRANDMEMBER", "s"))
        probe("`SRANDMEMBER` of 10", lambda: encode("SRANDMEMBER", "s", 10))
        probe("`SPOP`", lambda: encode("SPOP", "s"))

        contest.load(numbered(COMMANDS["`SET`"], count) + filling("HSET", "h", lambda n: (n, n), count))
        for command in ("HLEN h", "DBSIZE", "RANDOMKEY", "SCAN 0 COUNT 100", "INFO"):
            probe(f"`{command}`", lambda: encode(*command.split()), most=500)
        contest.measure("an idle second", lambda _: time.sleep(1) or 1, 2, turns=1)

        contest.load(encode("SET", "text", b"v" * 1_000_000) + encode("SETBIT", "bits", 80_000_000, 1))
        probe("`APPEND` to 1 MB", lambda: encode("APPEND", "text", TEXT), 10)
        probe("`SETBIT` in 10 MB", lambda: encode("SETBIT", "bits", random.randrange(80_000_000), 1), 10)
        probe("`GETBIT` in 10 MB", lambda: encode("GETBIT", "bits", random.randrange(80_000_000)), 10)
        for command in ("INCR n", "INCRBYFLOAT f 0.5", "HINCRBY hn f 1", "ZINCRBY zn 1 m"):
            probe(f"`{command.split()[0]}` of one key", lambda: encode(*command.split()), most=10_000)


def bulk():
    """Measures commands that read or write whole values."""
    draw = random.Random(1)
    with Contest("bulk") as contest:
        for key in "ab":
            contest.load(encode("SET", f"bits:{key}", draw.randbytes(125_000)))
            contest.load(filling("PFADD", f"seen:{key}", lambda n: [f"{key}{n}"], 50_000))
            contest.load(filling("ZADD", f"top:{key}", lambda n: (draw.random(), draw.randrange(10_000)), 5_000))
        contest.load(encode("SET", "bits:last", bytes(125_000) + b"x") + filling("HSET", "h", lambda n: (n, n), 200))
        for name, command in (
            ("`BITCOUNT` of 125 kB", "BITCOUNT bits:a"),
            ("`BITPOS` at the end of 125 kB", "BITPOS bits:last 1"),
            ("`BITOP AND` of two", "BITOP AND bits bits:a bits:b"),
            ("`PFMERGE` of two", "PFMERGE seen seen:a seen:b"),
            ("`COPY` of a HyperLogLog", "COPY seen:a seen:copy REPLACE"),
            ("`ZINTERSTORE` of two with 4,000 members", "ZINTERSTORE top 2 top:a top:b"),
            ("`COPY` over a hash of 200", "COPY h copy REPLACE"),
        ):
            contest.probe(name, lambda: encode(*command.split()), 1.25)
        many = lambda: encode("PFADD", "seen:b", *(draw.random() for _ in range(20))) + encode("PFCOUNT", "seen:b")
        contest.probe("`PFADD` of 20, `PFCOUNT`", many, 1.5)
        objects = json.dumps([{"id": n, "name": f"user{n}", "tags": ["a", "b"]} for n in range(100)])
        decode = encode("EVAL", "return #cjson.decode(ARGV[1])", 0, objects)
        contest.probe("`cjson.decode` of 100 objects", lambda: decode, 1.25)


def types():
    """Measures streams, HyperLogLogs and positions."""
    count, draw = KEYS // 10, random.Random(1)
    with Contest("types") as contest:
        places = filling("GEOADD", "places", lambda n: (draw.uniform(0, 10), draw.uniform(40, 50), n), count)
        jobs = b"".join(encode("XADD", "jobs", n + 1, "name", TEXT) for n in range(4 * count))
        contest.load(places + jobs + encode("XGROUP", "CREATE", "jobs", "g", 0))
        for name, command, share in (
            ("`XADD`", f"XADD log * name {TEXT}", 1),
            ("`XADD MAXLEN ~`", f"XADD capped MAXLEN ~ 1000 * name {TEXT}", 1),
            ("`XRANGE` of 100", "XRANGE jobs - + COUNT 100", 8),
            ("`XREADGROUP`", "XREADGROUP GROUP g c COUNT 1 STREAMS jobs >", 1),
            ("`XACK`", "XACK jobs g #", 1),
            ("`XDEL`", "XDEL jobs #", 8),
            ("`PFADD`, one key", "PFADD seen #", 1),
            ("`PFADD`, many keys", "PFADD seen:# #", 1),
            ("`PFCOUNT`", "PFCOUNT seen", 1),
            ("`GEOADD`", "GEOADD moving 5.# 45.# car:#", 1),
            ("`GEOSEARCH` of 10", "GEOSEARCH places FROMLONLAT 5 45 BYRADIUS 10 km ASC COUNT 10", 8),
        ):
            contest.benchmark(name, command, 4_000 // share, 1, 1.5, count)
            contest.benchmark(name, command, 32_000 // share, 16, 1.5, count, turns=9)


SCRIPTS = {
    "release a lock": "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) end return 0",
    "count a request": "local n=redis.call('incr',KEYS[1]) if n==1 then redis.call('expire',KEYS[1],60) end return n",
    "add a job": """local id=redis.call('incr','id') redis.call('hset','job:'..id,'data',ARGV[1],'tries',0)
        redis.call('lpush','waiting',id) return id""",
}


def scripts():
    with Contest("scripts") as contest:
        for at, (name, source) in enumerate(SCRIPTS.items()):
            contest.load(encode("SCRIPT", "LOAD", source))
            command = f"EVALSHA {hashlib.sha1(source.encode()).hexdigest()} 1 key{at}:# {TEXT}"
            contest.benchmark(name, command, 4_000, 1, 1.0, 1_000)
            contest.benchmark(name, command, 32_000, 16, 1.25, 1_000)


def random_entries(count):
    """Returns requests for entries whose values do not compress."""
    return b"".join(encode("XADD", "s", "*", "name", random.randbytes(len(TEXT)), "number", n) for n in range(count))


def memory():
    count = KEYS // 5
    for name, templates, goal in (
        ("a string of 32 bytes", [f"SET key:# {TEXT}"], None),
        ("the same after `EXPIRE`", [f"SET key:# {TEXT}", "EXPIRE key:# 9999"], None),
        ("a counter", ["INCR key:#"], 1.5),
        ("a hash of five", ["HSET key:# name Alice-Example email u#@example.org age 42 city Oslo plan free"], 1.5),
        ("a set of five", ["SADD key:# red green blue yellow t#"], 1.5),
        ("a set of five numbers", ["SADD key:# 11 222 3333 44444 55555"], 1.5),
        ("a list of five", ["RPUSH key:# red green blue yellow t#"], 1.5),
        ("a sorted set of five", ["ZADD key:# 1 red 2 green 3 blue 4 yellow 5 t#"], 1.5),
        ("a member of a large set", ["SADD s member:#"], 1.2),
        ("a field of a large hash", ["HSET h field:# #"], 1.2),
        ("a member of a large sorted set", ["ZADD z # member:#"], 1.2),
        ("an item of a large list", ["RPUSH l item:#"], 3),
        ("an entry of a stream", [f"XADD s * name {TEXT} number #"], 1.5),
        ("the same with a random text", [random_entries(count)], 1.5),
        ("a HyperLogLog of three", ["PFADD key:# a b #"], 1.5),
        ("a position", ["GEOADD g 5.# 45.# #"], 1.5),
    ):
        with Contest("memory") as contest:
            before = [side[0].memory() for side in contest.sides]
            contest.load(b"".join(it if isinstance(it, bytes) else numbered(it, count) for it in templates))
            time.sleep(0.3)
            grown = [(side[0].memory() - bytes_) / count for side, bytes_ in zip(contest.sides, before)]
            add_row("memory", name, grown, "B", goal)


def disk():
    with Contest("disk", "relaxed") as contest:
        contest.load(numbered(COMMANDS["`SET`"], KEYS // 4))
        for name in WRITES:
            contest.benchmark(name, COMMANDS[name], 32_000, 16, 1.2, KEYS // 4)
        contest.benchmark("`SET`", COMMANDS["`SET`"], 4_000, 1, 1.2, KEYS // 4)
        contest.benchmark("`SET` of 1 kB", "SET large:# " + "v" * 1_000, 32_000, 16, 1.2, KEYS // 20)
        contest.benchmark("`SET` of 100 kB", "SET huge:# " + "v" * 100_000, 600, 1, 1.2, KEYS // 2_000)
    with Contest("disk", "always") as contest:
        contest.benchmark("an fsync before each reply: `SET`", COMMANDS["`SET`"], 4_000, 1, 1.2)


def three():
    """Compares three nodes with a primary and two replicas, by the CPU time of all three."""
    with Contest("three", replicas=2) as contest:
        contest.load(numbered(COMMANDS["`SET`"], KEYS // 10))
        for name in WRITES:
            contest.benchmark(name, COMMANDS[name], 4_000, 1, 1.5, KEYS // 10)
            contest.benchmark(name, COMMANDS[name], 24_000, 16, 1.5, KEYS // 10)
        contest.load(filling("ZADD", "z", lambda n: (n, f"m{n}"), KEYS // 10) + encode("SET", "bits", bytes(1_000_000)))

        def read_elsewhere(server):
            side = next(side for side in contest.sides if side[0] is server)
            for _ in range(20):
                server.client.ask("ZINCRBY", "z", 1, "m5")
                server.client.ask("WAIT", 2, 60_000)
                side[1].client.ask("ZREVRANGE", "z", 0, 9)
            return 20

        contest.measure("`ZINCRBY`, `WAIT`, the top ten on another node", read_elsewhere, 2)
        contest.probe("`SETBIT` in 1 MB", lambda: encode("SETBIT", "bits", random.randrange(8_000_000), 1), 10)
        contest.benchmark("`SET` of 100 kB", "SET huge:# " + "v" * 100_000, 300, 1, 2, KEYS // 2_000)


def working_set():
    """Measures small values that are used again and again, as sessions and queues are."""
    count, fields = KEYS // 100, "".join(f" f{n} {TEXT}" for n in range(8))
    for replicas, suffix, goal in ((0, "", 1.25), (2, ", three nodes", 1.5)):
        with Contest("working_set", replicas=replicas) as contest:
            for command in ("HSET user:#" + fields, "EXPIRE user:# 3600", "RPUSH jobs:#" + f" {TEXT}" * 8):
                contest.load(numbered(command, count))
            reads = [] if replicas else ["HGET user:# f1"]
            writes = [f"HSET user:# f1 {TEXT}", "HINCRBY user:# visits 1", "EXPIRE user:# 3600", "RPOPLPUSH jobs:# jobs:#", "APPEND log:# x"]
            for command in reads + writes:
                contest.measure(f"`{command.split()[0]}`{suffix}", lambda server: clients(server, command, 48_000, 16, count), goal)


def http():
    """Compares the node's HTTP with the Redis protocol of the others."""
    script = os.path.join(ROOT, "requests.lua")
    with Contest("http") as contest:
        contest.load(numbered(COMMANDS["`SET`"], KEYS // 4))
        for method, command, body in (("GET", "`GET`", "nil"), ("PUT", "`SET`", repr(TEXT))):
            path = f"string.format('/v1/keys/key:%012d', math.random(0, {KEYS // 4 - 1}))"
            with open(script, "w") as file:
                file.write(f"request = function() return wrk.format('{method}', {path}, nil, {body}) end")

            def work(server):
                if server is not contest.sides[0][0]:
                    return clients(server, COMMANDS[command], 10_000, 1, KEYS // 4)
                wrk = ["wrk", "-t1", "-c50", "-d1s", "-s", script, f"http://127.0.0.1:{server.http}"]
                out = subprocess.run(wrk, capture_output=True, text=True).stdout
                assert "Non-2xx" not in out, out
                return int(re.search(r"(\d+) requests in", out)[1])

            contest.measure(f"HTTP `{method}` against {command}", work, 2)


def eviction():
    """Writes ten times the limit into caches, and compares their hit rates on a Zipf load."""
    limit, page = 100 << 20, random.randbytes(1_000)

    def caches(count):
        options = ["--memory", str(limit), "--maxmemory-policy", "allkeys-lru"]
        return cluster("relaxed", options) if count == 3 else [Server("rejoin", durability="relaxed", options=options)]

    def flood(servers, words, size):
        counts = []

        def write(at, client):
            batch = max(1, 200_000 // size)
            for first in range(at * batch, 10 * limit // SCALE // size, batch * len(servers)):
                client.pipe(b"".join(encode(*words(n)) for n in range(first, first + batch)))
                counts.append(int(client.ask("DBSIZE")[1:]))

        with ThreadPoolExecutor() as pool:
            list(pool.map(write, itertools.count(), [Client(server.port) for server in servers]))
        return max(server.peak() for server in servers), min(counts[len(counts) // 2 :])

    def crowd(servers):
        clients, counts = [Client(servers[at % len(servers)].port) for at in range(256)], []
        for first in range(0, 10 * limit // SCALE // 100_000, len(clients)):
            for n, client in enumerate(clients, first):
                client.send("SET", n, 100 * page)
            assert all(client.answer() == b"+OK" for client in clients)
            counts.append(int(clients[0].ask("DBSIZE")[1:]))
        return max(server.peak() for server in servers), min(counts[len(counts) // 2 :])

    def hit_rate(servers):
        weights = list(itertools.accumulate(1 / rank for rank in range(1, KEYS + 1)))
        clients, draw, hits = [Client(server.port) for server in servers], random.Random(1), []
        for client in itertools.islice(itertools.cycle(clients), 5_000 // SCALE):
            keys = [b"key:%d" % n for n in draw.choices(range(KEYS), cum_weights=weights, k=200)]
            missed = [key for key, found in zip(keys, client.ask("MGET", *keys)) if found == b"$-1"]
            client.pipe(b"".join(encode("SET", key, page) for key in missed))
            hits.append(1 - len(missed) / len(keys))
        return 100 * statistics.mean(hits[len(hits) // 2 :])

    def once(servers, measure):
        figure = measure(servers)
        for server in servers:
            server.stop()
        return figure

    loads = {
        "`SET` of 1 kB": (lambda n: ("SET", n, page), 1_000),
        "the same with `EX`": (lambda n: ("SET", n, page, "EX", 3_600), 1_000),
        "`HSET` of two fields": (lambda n: ("HSET", n, "a", page, "b", page), 2_000),
        "`SADD` of 20 long members": (lambda n: ("SADD", n, *(page[at : at + 200] for at in range(20))), 4_000),
        "`SADD` of 2,000 long members": (lambda n: ("SADD", n, *(b"%d" % at + page[:600] for at in range(2_000))), 1_200_000),
        "`ZADD` of long members to 20 keys": (lambda n: ("ZADD", n % 20, n, b"%d" % n + 4 * page), 4_000),
        "`SET` of 100 kB": (lambda n: ("SET", n, 100 * page), 100_000),
        "`SET` of 6 MB": (lambda n: ("SET", n, 6_000 * page), 6_000_000),
        "`SADD` of 60,000 short members": (lambda n: ("SADD", n, *range(60_000)), 3_600_000),
        "`SET` of 3 kB, then of 50 kB": (lambda n: ("SET", n, (3 if n < 40_000 else 50) * page), 20_000),
    }
    loads = {name: lambda servers, row=row: flood(servers, *row) for name, row in loads.items()}
    loads["`SET` of 100 kB by 256 clients"] = crowd
    for count, (name, load) in itertools.product((1, 3), loads.items()):
        peak, keys = once(caches(count), load)
        say(f"{count} node(s), {name}: nothing refused, at most {100 * peak / limit:.0f} % of the limit, at least {keys} keys")
    options = ["--maxmemory", str(limit), "--maxmemory-policy", "allkeys-lru"]
    redis = once([Server("redis", durability="none", options=options)], hit_rate)
    one, three = (once(caches(count), hit_rate) for count in (1, 3))
    say(f"hit rate: Redis {redis:.1f} %, one node {one:.1f} %, three nodes {three:.1f} %")


def value(n):
    """Returns 32 bytes that cannot be compressed: Redis compresses what it stores."""
    return hashlib.md5(b"%d" % n).hexdigest()


def storage():
    keys = 1_000_000 // SCALE
    say(f"\n{keys} keys with 32 bytes each")
    for name, expiry in (("plain", ()), ("with EX", ("EX", "100000"))):
        for kind in KINDS:
            server = Server(kind, durability="relaxed")
            before = server.memory()
            load(server.port, (("SET", f"key:{n:012}", value(n), *expiry) for n in range(keys)))
            time.sleep(1)
            each, log = (server.memory() - before) / keys, server.stored() / keys
            rows[f"memory {name} {kind}"], rows[f"disk {name} {kind}"] = each, log
            line = f"  {name:8} {kind:7} {each:6.0f} B of memory a key, {log:4.0f} B on the disk"
            if kind == "rejoin" and name == "plain":
                server.stop(clean=False)
                again = Server(kind, durability="relaxed")
                rows["recovery"] = again.ready
                line += f", back after a crash in {again.ready:.2f} s"
                server = again
            say(line)
            server.stop()


def counter():
    """Measures INCR while a node is away. Nodes combine the increments of a key only once all of them have these."""
    servers, increments = cluster("none"), 1_000_000 // SCALE
    settled(servers)
    servers.pop().stop()
    server = servers[0]
    load(server.port, (("INCR", f"cold{n}") for n in range(1_000)))

    def cost(key):
        before = server.cpu()
        load(server.port, (("INCR", key(n)) for n in range(100_000 // SCALE)))
        return (server.cpu() - before) / (100_000 // SCALE) * 1e6

    cold = cost(lambda n: f"cold{n % 1_000}")
    load(server.port, (("INCR", "hot") for _ in range(increments)))
    hot = cost(lambda _: "hot")
    rows["counter"] = hot / cold
    say(f"\nINCR after {increments} of the same key: {hot:.2f} µs, of a cold one {cold:.2f} µs: {hot / cold:.2f} ×")
    for server in servers:
        server.stop()


def large():
    server, members = Server("rejoin", durability="relaxed"), 1_000_000 // SCALE
    load(server.port, (("SADD", "large", *range(n, n + 1_000)) for n in range(0, members, 1_000)), depth=10)
    times, is_over = [], threading.Event()

    def others():
        client = Client(server.port)
        while not is_over.is_set():
            begun = time.perf_counter()
            client.ask("GET", "small")
            times.append(time.perf_counter() - begun)

    thread = threading.Thread(target=others)
    thread.start()
    time.sleep(0.2)
    begun = time.perf_counter()
    Client(server.port).ask("DEL", "large")
    took = time.perf_counter() - begun
    time.sleep(0.2)
    is_over.set()
    thread.join()
    rows["large"] = percentile(times, 0.99)
    say(
        f"\nDEL of a set of {members}: {took * 1_000:.0f} ms; another client waits {percentile(times, 0.99):.1f} ms (p99)"
        f" and {max(times) * 1_000:.0f} ms at most"
    )
    server.stop()


def cluster(durability="always", options=(), is_strong=False):
    ports = [free_port() for _ in range(3)]
    urls = [f"http://localhost:{port}" for port in ports]
    own = [[*options, "--strong", str(free_port())] if is_strong else options for _ in ports]
    servers = [
        Server("rejoin", name=str(port), http=port, peers=urls, durability=durability, options=options)
        for port, options in zip(ports, own)
    ]
    if is_strong:
        subprocess.run([REJOIN, "strong", "init", urls[0]], check=True, stdout=subprocess.DEVNULL)
    return servers


def settled(servers):
    client = Client(servers[0].port)
    client.ask("SET", "settled", time.time())
    while client.ask("WAIT", len(servers) - 1, 1_000) != b":%d" % (len(servers) - 1):
        pass


def rate_during(server, act):
    """Returns how many requests a second one client makes while `act` runs."""
    is_over, count = threading.Event(), 0

    def ask():
        nonlocal count
        client = Client(server.port)
        while not is_over.is_set():
            client.ask("GET", "lag")
            count += 1

    thread = threading.Thread(target=ask)
    begun = time.perf_counter()
    thread.start()
    act()
    took = time.perf_counter() - begun
    is_over.set()
    thread.join()
    return count / took


def replication():
    servers = cluster()
    settled(servers)
    writer, reader, lags = Client(servers[0].port), Client(servers[1].port), []
    for n in range(2_000 // SCALE):
        writer.ask("SET", "lag", n)
        begun = time.perf_counter()
        while reader.ask("GET", "lag") != b"%d" % n:
            pass
        lags.append(time.perf_counter() - begun)
    rows["lag"] = [percentile(lags, share) for share in (0.5, 0.99)]
    say(f"\nFrom an answered write to its reading on another node: p50 {rows['lag'][0]:.2f} ms, p99 {rows['lag'][1]:.2f} ms")

    count = 100_000 // SCALE
    before, sent = servers[1].cpu(), servers[0].sent()
    benchmark(servers[0], "set", 16, count, size=32)
    settled(servers)
    rows["remote"] = (servers[1].cpu() - before) / count * 1e6
    rows["sent"] = (servers[0].sent() - sent) / count / 2
    say(f"A write of another node: {rows['remote']:.2f} µs of CPU, {rows['sent']:.0f} B sent for a key of 16 and a value of 32")

    servers[2].stop(clean=False)
    benchmark(servers[0], "set", 16, count)
    begun = time.monotonic()
    last = servers[2]
    urls = [f"http://localhost:{server.http}" for server in servers]
    servers[2] = Server("rejoin", name=str(last.http), port=last.port, http=last.http, peers=urls)
    started = time.monotonic()
    while_healing = rate_during(servers[0], lambda: settled(servers))
    rows["healed"] = time.monotonic() - started
    rows["kept"] = while_healing / rate_during(servers[0], lambda: time.sleep(1))
    say(f"{count} writes that a node has missed: there {rows['healed']:.2f} s after its start, which took {started - begun:.2f} s")
    say(f"Meanwhile a client of another node has {rows['kept']:.0%} of its usual rate")
    for server in servers:
        server.stop()


def repair():
    """Measures the memory of a node that has missed a write to each key."""
    servers, count = cluster(), 400_000 // SCALE
    writer, last = servers[0], servers[2]
    fill = lambda: load(writer.port, (("SET", f"key:{n}", random.randbytes(1_000)) for n in range(count)))
    fill()
    settled(servers)
    last.stop(clean=False)
    fill()
    last.start()
    settled(servers)
    # This waits until all keys are merged.
    Client(last.port).ask("DBSIZE")
    rows["repair"] = last.peak() / last.memory()
    say(f"A repair of {count:,} values of 1 kB: at most {last.peak() / 1e6:.0f} MB, and {last.memory() / 1e6:.0f} MB afterwards")
    for server in servers:
        server.stop()


LEVELS = ("one", "quorum", "all", "strong")


def client_at(server, level):
    client = Client(server.strong if level == "strong" else server.port)
    client.ask("REJOIN.CONSISTENCY", level, 200)
    return client


def double_sales(servers, level, books=600):
    """Returns the share of books that were sold more than once, by a client on each node."""
    stock = client_at(servers[0], "strong" if level == "strong" else "all")
    assert stock.ask("RPUSH", f"books:{level}", *range(books)) == b":%d" % books
    sell = lambda client: list(iter(lambda: client.ask("LPOP", f"books:{level}"), b"$-1"))
    with ThreadPoolExecutor() as pool:
        sales = collections.Counter(itertools.chain(*pool.map(sell, [client_at(server, level) for server in servers])))
    return sum(sales[b"%d" % book] > 1 for book in range(books)) / books


def consistency():
    say("\nConsistency: latency in ms on three nodes, and the share of requests that succeed")
    servers = cluster(is_strong=True)
    settled(servers)
    # Most clients of the strong keys are on followers, so the writer and the reader are.
    servers.sort(key=lambda server: server.metric("strong_is_leader"))
    found = {f"sold twice, {level}": double_sales(servers, level) for level in LEVELS}
    say("  " + "; ".join(f"{name}: {share:.0%}" for name, share in found.items()))
    # A stopped node is to the others what a node behind a partition is.
    for state, stopped in (("healthy", []), ("one stopped", servers[2:]), ("two stopped", servers[1:])):
        for server in stopped:
            server.process.send_signal(signal.SIGSTOP)
        time.sleep(2 * bool(stopped))
        for level in LEVELS:
            writer, reader = (client_at(servers[at], level) for at in (0, int(len(stopped) < 2)))
            times, succeeded, stale = {"write": [], "read": []}, 0, 0
            may_work = level == "one" or len(stopped) < (1 if level == "all" else 2)
            rounds = (500 if may_work else 10) // (5 if QUICK else 1)
            for n in range(rounds):
                begun = time.perf_counter()
                wrote = writer.ask("SET", "level", n)
                times["write"].append(time.perf_counter() - begun)
                begun = time.perf_counter()
                read = reader.ask("GET", "level")
                times["read"].append(time.perf_counter() - begun)
                succeeded += (wrote == b"+OK") + (not read.startswith(b"-"))
                stale += wrote == b"+OK" and not read.startswith(b"-") and read != b"%d" % n
            row = {what: [percentile(all_times, share) for share in (0.5, 0.99)] for what, all_times in times.items()}
            row["available"], row["stale"] = succeeded / rounds / 2, stale / rounds
            found[f"{state}, {level}"] = row
            say(
                f"  {state:12} {level:7} write p50 {row['write'][0]:6.2f} p99 {row['write'][1]:6.2f}"
                f"   read p50 {row['read'][0]:6.2f} p99 {row['read'][1]:6.2f}"
                f"   succeed {row['available']:4.0%}, stale reads {row['stale']:4.0%}"
            )
    rows["consistency"] = found
    for server in servers:
        server.process.send_signal(signal.SIGCONT)
        server.stop()


def picture(path, title, bars, unit, legend):
    """Draws groups of two bars: (name, first, second). The legend names both."""
    width, height, left, top = 720, 40 + 34 * len(bars) + 40, 220, 44
    most = max(max(bar[1:3]) for bar in bars)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="system-ui, sans-serif" font-size="12">',
        '<style>text { fill: #444 } .b { fill: #9aa4b2 } .a { fill: #2f6fde } @media (prefers-color-scheme: dark) { text { fill: #ccc } }</style>',
        f'<text x="8" y="20" font-size="14" font-weight="600">{title}</text>',
        f'<rect class="a" x="430" y="10" width="10" height="10"/><text x="445" y="19">{legend[0]}</text>',
        f'<rect class="b" x="510" y="10" width="10" height="10"/><text x="525" y="19">{legend[1]}</text>',
    ]
    for at, (name, a, b) in enumerate(bars):
        y = top + 34 * at
        parts.append(f'<text x="{left - 8}" y="{y + 17}" text-anchor="end">{name}</text>')
        for shift, value, kind in ((0, a, "a"), (13, b, "b")):
            length = (width - left - 90) * value / most
            label = f"{float(f'{value:.3g}'):,g} {unit}" if value else "refused"
            parts.append(f'<rect class="{kind}" x="{left}" y="{y + shift}" width="{length:.1f}" height="11" rx="2"/>')
            parts.append(f'<text x="{left + length + 6:.1f}" y="{y + shift + 10}">{label}</text>')
    with open(path, "w") as file:
        file.write("\n".join([*parts, "</svg>"]) + "\n")


def pictures():
    names = [f"rates: {name}{pipeline}" for pipeline in ("", ", 16 in a pipeline") for name in ("`GET`", *WRITES)]
    bars = [(name[7:].replace("`", ""), *rows[name][:2]) for name in names if name in rows]
    if bars:
        picture(os.path.join(OUT, "cpu.svg"), "CPU time of a request", bars, "µs", ("rejoin", "redis-server"))
    if "consistency" not in rows:
        return

    def median(state, level, what):
        row = rows["consistency"][f"{state}, {level}"]
        return row[what][0] if row["available"] > 0 else 0

    bars = [
        (f"{what}, {level}", median("healthy", level, what), median("one stopped", level, what))
        for what in ("write", "read")
        for level in LEVELS
    ]
    picture(os.path.join(OUT, "consistency.svg"), "Median latency on three nodes", bars, "ms", ("all nodes", "one of three stopped"))


def write_tables():
    """Replaces the tables that were measured, if the pictures belong to a page."""
    if QUICK or not tables or not os.path.exists(PAGE):
        return
    with open(PAGE) as file:
        page = file.read()
    for name, lines in tables.items():
        table = ["| | rejoin | × Redis | × Valkey | goal |", "|---|--:|--:|--:|--:|", *lines, ""]
        before, start, rest = page.partition(f"<!-- begin {name} -->\n")
        page = before + start + "\n".join(table) + rest[rest.index(f"<!-- end {name} -->") :]
    with open(PAGE, "w") as file:
        file.write(page)


def main(parts, draw):
    """Runs the parts that the arguments name, or all."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        for part in [part for part in parts if part.__name__ in sys.argv] or parts:
            part()
            write_tables()
        os.makedirs(OUT, exist_ok=True)
        draw()
        if not os.path.exists(PAGE):
            with open(os.path.join(OUT, "figures.json"), "w") as file:
                json.dump(rows, file, indent=1)
    finally:
        for process in processes:
            process.kill()
        shutil.rmtree(ROOT, ignore_errors=True)


if __name__ == "__main__":
    main([rates, shapes, bulk, types, scripts, memory, disk, three, working_set, http, eviction, storage, counter, large, replication, repair, consistency], pictures)
