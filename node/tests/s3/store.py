"""Starts nodes with `--s3`, and has a client that adds little to the cost of a request.

`REJOIN` names the node's program.
"""

import hashlib
import hmac
import http.client
import os
import socket
import subprocess
import tempfile
import time
import urllib.parse
from contextlib import ExitStack, contextmanager
from pathlib import Path

KEY, SECRET, REGION = "GK" + "0" * 24, "1" * 64, "us-east-1"
CHUNK_BYTES = 1 << 20

_ports = iter(range(int(os.environ.get("PORT", 7900)), 10_000))


def free_port():
    for port in _ports:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)):
                return port


class Node:
    def __init__(self, directory, options):
        self.port, self.s3, self.redis = free_port(), free_port(), free_port()
        self.url, self.data = f"http://localhost:{self.port}", Path(directory, str(self.port))
        self.options = ["--s3", self.s3, "--s3-key", Path(directory, "key"), "--redis", self.redis, *options]
        self.process = None

    def start(self, peers):
        command = [os.environ["REJOIN"], "serve", self.port, *(peer.url for peer in peers), "--data", self.data, *self.options]
        with open(self.data.with_suffix(".log"), "a") as log:
            self.process = subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=log)
        if not self.process.stdout.readline():
            raise RuntimeError(self.data.with_suffix(".log").read_text())

    def kill(self):
        if self.process:
            with self.process:
                self.process.kill()

    def chunks(self):
        """Returns the names of the files of chunks, finished or not."""
        return {file.name for file in self.data.glob("objects/*/*")}


@contextmanager
def nodes(count, *options, directory=None):
    """Yields empty nodes that are connected."""
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=directory))
        Path(directory, "key").write_text(f"{KEY}:{SECRET}\n")
        # With a secret, the connections between nodes are encrypted.
        Path(directory, "secret").write_text(SECRET)
        all = [Node(directory, ["--secret", Path(directory, "secret"), *options]) for _ in range(count)]
        for node in all:
            stack.callback(node.kill)
            node.start(all)
        agree(all)
        yield all


def agree(nodes, seconds=60):
    """Waits until some nodes have the same manifests, and all chunks."""
    status = [os.environ["REJOIN"], "status", *(node.url for node in nodes), "--wait", str(seconds)]
    done = subprocess.run(status, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def eventually(check, seconds=30):
    """Repeats a check until it raises no `AssertionError`."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


class Client:
    """One connection. Its requests have a signature of version 4, which does not cover their bodies."""

    def __init__(self, port):
        self.host = f"127.0.0.1:{port}"
        self.connection = http.client.HTTPConnection(self.host, timeout=120)

    def send(self, method, path, body=None, query={}, headers={}):
        """Returns the answer, whose body is still to be read."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        signed = {"host": self.host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now, **headers}
        names, scope = ";".join(sorted(signed)), f"{now[:8]}/{REGION}/s3/aws4_request"
        query = urllib.parse.urlencode(sorted(query.items()))
        lines = [method, path, query, *(f"{name}:{signed[name]}" for name in sorted(signed)), "", names, "UNSIGNED-PAYLOAD"]
        text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256("\n".join(lines).encode()).hexdigest()])
        key = f"AWS4{SECRET}".encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        signed["authorization"] = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        self.connection.request(method, f"{path}?{query}" if query else path, body, signed)
        return self.connection.getresponse()

    def ask(self, *request, **more):
        """Returns the body of a successful answer; `None` for 404."""
        answer = self.send(*request, **more)
        body = answer.read()
        assert answer.status < 300 or answer.status == 404, (request[:2], answer.status, body)
        return body if answer.status < 300 else None
