"""Compares the node with redis-server, on the same cores in the same run.

`cargo xtask bench node` builds the node and calls this.

Rates depend on the machine and its load, so the CPU time of each request is printed beside them.
"""

import hashlib
import json
import os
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

REJOIN, OUT = sys.argv[1:3]
QUICK = "--quick" in sys.argv
SCALE = 10 if QUICK else 1
ROOT = tempfile.mkdtemp(prefix="rejoin-bench-")


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


PORTS = {"redis": free_port(), "rejoin": free_port()}
rows = {}


def say(text):
    print(text, flush=True)


class Server:
    """A process, its port, and the CPU time and memory that it takes."""

    def __init__(self, kind, name="one", port=None, durability="always", peers=(), http=None, options=()):
        self.port = port or PORTS[kind]
        self.dir = os.path.join(ROOT, f"{kind}-{name}")
        os.makedirs(self.dir, exist_ok=True)
        if kind == "redis":
            stored = {
                "always": ["--appendonly", "yes", "--appendfsync", "always"],
                "relaxed": ["--appendonly", "yes", "--appendfsync", "everysec"],
                "none": ["--appendonly", "no"],
            }[durability]
            command = ["redis-server", "--port", str(self.port), "--save", "", "--dir", self.dir, *stored]
        else:
            self.http = http or free_port()
            command = [REJOIN, "serve", str(self.http), *peers, "--redis", str(self.port)]
            command += ["--durability", durability, "--data", self.dir, *options]
        self.begun = time.monotonic()
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        while True:
            try:
                Client(self.port).ask("PING")
                break
            except OSError:
                assert self.process.poll() is None, f"{command[0]} has ended"
                time.sleep(0.005)
        self.ready = time.monotonic() - self.begun

    def cpu(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory(self):
        with open(f"/proc/{self.process.pid}/statm") as statm:
            return int(statm.read().split()[1]) * 4096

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


class Client:
    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.stream.makefile("rb")

    def send(self, *words):
        parts = [str(word).encode() if not isinstance(word, bytes) else word for word in words]
        self.stream.sendall(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts))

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


def rates():
    say("\nRequests: CPU per request in µs, and requests per second, of the better of two runs")
    for durability, pipelines in (("none", (1, 16)), ("relaxed", (1,)), ("always", (1, 16))):
        for pipeline in pipelines:
            servers = {kind: Server(kind, durability=durability) for kind in PORTS}
            for command in ("set", "get", "incr", "sadd", "hset"):
                count = (300_000 if pipeline > 1 else 60_000 if durability != "always" else 30_000) // SCALE
                best = {}
                for _ in range(2):
                    for kind, server in servers.items():
                        rate, cpu = benchmark(server, command, pipeline, count)
                        old = best.get(kind, (0, 1e9))
                        best[kind] = max(rate, old[0]), min(cpu, old[1])
                row = {f"{kind} {what}": value for kind, pair in best.items() for what, value in zip(("rate", "cpu"), pair)}
                rows[f"{durability} -P {pipeline} {command}"] = row
                say(
                    f"  {durability:8} -P {pipeline:<3} {command:5} rejoin {row['rejoin cpu']:6.2f} µs {row['rejoin rate']:9.0f}/s"
                    f"   redis {row['redis cpu']:6.2f} µs {row['redis rate']:9.0f}/s"
                    f"   CPU {row['rejoin cpu'] / row['redis cpu']:.2f} ×, rate {row['rejoin rate'] / row['redis rate']:.2f} ×"
                )
            for server in servers.values():
                server.stop()


def value(n):
    """Returns 32 bytes that cannot be compressed: Redis compresses what it stores."""
    return hashlib.md5(b"%d" % n).hexdigest()


def memory():
    keys = 1_000_000 // SCALE
    say(f"\n{keys} keys with 32 bytes each")
    for name, expiry in (("plain", ()), ("with EX", ("EX", "100000"))):
        for kind in PORTS:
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


def cluster(durability="always"):
    ports = [free_port() for _ in range(3)]
    urls = [f"http://localhost:{port}" for port in ports]
    return [
        Server("rejoin", name=str(port), port=free_port(), http=port, peers=urls, durability=durability) for port in ports
    ]


def settled(servers):
    Client(servers[0].port).ask("SET", "settled", time.time())
    while Client(servers[0].port).ask("WAIT", len(servers) - 1, 60_000) != b":%d" % (len(servers) - 1):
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


def consistency():
    say("\nConsistency: latency in ms on three nodes, and the share of requests that succeed")
    servers = cluster()
    settled(servers)
    found = {}
    for state in ("healthy", "one stopped"):
        if state == "one stopped":
            servers[2].process.send_signal(signal.SIGSTOP)
        for level in ("one", "quorum", "all"):
            writer, reader = Client(servers[0].port), Client(servers[1].port)
            for client in (writer, reader):
                client.ask("REJOIN.CONSISTENCY", level, 200)
            times, succeeded, stale = {"write": [], "read": []}, 0, 0
            rounds = (500 if level != "all" or state == "healthy" else 20) // (5 if QUICK else 1)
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
    servers[2].process.send_signal(signal.SIGCONT)
    rows["consistency"] = found
    for server in servers:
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
    bars = [
        (f"{command}, {durability}, -P {pipeline}", row["rejoin cpu"], row["redis cpu"])
        for durability, pipeline in (("none", 1), ("none", 16), ("always", 1))
        for command in ("set", "get", "incr", "sadd", "hset")
        if (row := rows.get(f"{durability} -P {pipeline} {command}"))
    ]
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
        for level in ("one", "quorum", "all")
    ]
    picture(os.path.join(OUT, "consistency.svg"), "Median latency on three nodes", bars, "ms", ("all nodes", "one of three stopped"))


def main(parts, draw):
    """Runs the parts that the arguments name, or all."""
    try:
        for part in [part for part in parts if part.__name__ in sys.argv] or parts:
            part()
        os.makedirs(OUT, exist_ok=True)
        draw()
        with open(os.path.join(OUT, "figures.json"), "w") as file:
            json.dump(rows, file, indent=1)
    finally:
        subprocess.run(["pkill", "-KILL", "-f", ROOT], check=False)
        shutil.rmtree(ROOT, ignore_errors=True)


if __name__ == "__main__":
    main([rates, memory, counter, large, replication, consistency], pictures)
