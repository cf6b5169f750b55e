"""Starts the servers that the programs of this directory compare: nodes, and redis-server.

`REJOIN` names the node's program, and `PORT` the first port to use.
"""

import itertools
import json
import os
import socket
import subprocess
import tempfile
import time
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path

START_TIMEOUT_SECONDS = 60

_ports = itertools.count(int(os.environ.get("PORT", 6900)))


@contextmanager
def redis_server(*options):
    """Yields the port of an empty redis-server."""
    port = free_port()
    with _serve(["redis-server", "--port", port, "--bind", "127.0.0.1", "--save", "", *options], port):
        yield port


@contextmanager
def nodes(count):
    """Yields the Redis ports of empty nodes, which are connected and have the same data."""
    rejoin = os.environ["REJOIN"]
    ports = {free_port(): free_port() for _ in range(count)}
    urls = {http: f"http://localhost:{http}" for http in ports}
    with ExitStack() as stack:
        for http, port in ports.items():
            peers = [urls[other] for other in ports if other != http]
            # These tests check replies, and would spend most of their time in fsync.
            options = ["--redis", port, "--durability", "relaxed", "--log-level", "warn"]
            stack.enter_context(_serve([rejoin, "serve", http, *peers, *options], port))
        if count > 1:
            status = [rejoin, "status", *urls.values(), "--wait", str(START_TIMEOUT_SECONDS)]
            subprocess.run(status, check=True, stdout=subprocess.DEVNULL)
        yield list(ports.values())


@contextmanager
def strong_nodes():
    """Yields the strong ports of two followers, their leader's process, and a function that counts its entries."""
    rejoin = os.environ["REJOIN"]
    ports = {f"http://localhost:{free_port()}": free_port() for _ in range(3)}
    with ExitStack() as stack:
        processes = {}
        for url, port in ports.items():
            command = [rejoin, "serve", url.rsplit(":")[-1], *ports, "--strong", port, "--log-level", "error"]
            processes[url] = stack.enter_context(_serve(command, port, may_be_killed=True))
        subprocess.run([rejoin, "strong", "init", url], check=True, stdout=subprocess.DEVNULL)
        subprocess.run([rejoin, "status", url, "--wait", str(START_TIMEOUT_SECONDS)], check=True, stdout=subprocess.DEVNULL)

        def status(url):
            with urllib.request.urlopen(f"{url}/v1/status") as answer:
                return json.load(answer)["strong"]

        leader = status(url)["leader"]
        yield [ports[url] for url in ports if url != leader], processes[leader], lambda: status(leader)["applied"]


def free_port():
    """Returns a port that no server listens on, and that no earlier call has returned."""
    while True:
        port = next(_ports)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        return port


@contextmanager
def _serve(command, port, may_be_killed=False):
    with tempfile.TemporaryDirectory() as directory, open(Path(directory, "log"), "w") as log:
        server = subprocess.Popen(list(map(str, command)), cwd=directory, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + START_TIMEOUT_SECONDS
            while server.poll() is None and not _answers(port):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{command[0]} has not started")
                time.sleep(0.05)
            if server.poll() is None:
                yield server
        finally:
            has_ended = server.poll() is not None and not (may_be_killed and server.poll() == -9)
            server.kill()
            server.wait()
            if has_ended:
                raise RuntimeError(f"{command[0]} has ended:\n{Path(log.name).read_text()}")


def _answers(port):
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            connection.sendall(b"PING\r\n")
            return connection.recv(7) == b"+PONG\r\n"
    except OSError:
        return False
