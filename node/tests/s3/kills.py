"""Kills nodes during puts, copies, multipart uploads and deletions. `cargo xtask kills [N]` calls this.

Each of three nodes has a client with keys of its own. After each kill, each key must have its last confirmed
content, or that of the request that was interrupted. After every tenth, all nodes must have exactly the chunks of
these contents. There are few contents, so objects share chunks, and a chunk is often stored again while it is garbage.
"""

import hashlib
import http.client
import random
import re
import sys
import threading
import time

from blake3 import blake3
from store import CHUNK_BYTES, Client, agree, eventually, nodes

BLOCKS = [random.randbytes(CHUNK_BYTES) for _ in range(12)]
MAX_INLINE_BYTES = 4_096


def content():
    whole = random.choices(BLOCKS, k=random.choice([0, 0, 1, 2]))
    return b"".join(whole) + random.choice(BLOCKS)[: random.choice([10, 5_000, random.randrange(5_000, 200_000)])]


def chunks(content):
    starts = range(0, len(content), CHUNK_BYTES) if len(content) > MAX_INLINE_BYTES else []
    return {blake3(content[start : start + CHUNK_BYTES]).hexdigest() for start in starts}


class Writer:
    def __init__(self, node):
        self.node, self.confirmed, self.pending = node, 0, None
        self.contents = {f"/shop/{node.port}-{n}": None for n in range(3)}

    def run(self, stop):
        client = Client(self.node.s3)
        try:
            while not stop.is_set():
                self.write(client)
                self.contents.update([self.pending])
                self.pending, self.confirmed = None, self.confirmed + 1
        except (OSError, http.client.HTTPException):
            pass

    def write(self, client):
        (path, source), kind = random.sample(list(self.contents), 2), random.choice(["put", "put", "copy", "delete", "parts"])
        if kind == "copy" and self.contents[source]:
            self.pending = path, self.contents[source]
            assert client.ask("PUT", path, headers={"x-amz-copy-source": source}) is not None
        elif kind == "delete":
            self.pending = path, None
            assert client.ask("DELETE", path) is not None
        elif kind == "parts":
            part = content() + BLOCKS[0][:5_000]
            self.pending = path, part
            upload = {"uploadId": re.search("<UploadId>(.*?)<", client.ask("POST", path, query={"uploads": ""}).decode())[1]}
            assert client.ask("PUT", path, part, {"partNumber": 1, **upload}) is not None
            listed = f"<Part><PartNumber>1</PartNumber><ETag>{hashlib.md5(part).hexdigest()}</ETag></Part>"
            assert client.ask("POST", path, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>", upload) is not None
        else:
            self.pending = path, content()
            assert client.ask("PUT", *self.pending) is not None

    def check(self, node):
        client = Client(node.s3)
        for path, confirmed in self.contents.items():
            found = client.ask("GET", path)
            assert found == confirmed or (path, found) == self.pending, f"{node.url} has lost {path}"
            self.contents[path] = found
        self.pending = None


def check_all(all, writers):
    agree(all)
    client = Client(all[0].s3)
    for key, id in re.findall("<Key>(.*?)<.*?<UploadId>(.*?)<", client.ask("GET", "/shop", query={"uploads": ""}).decode()):
        client.ask("DELETE", f"/shop/{key}", query={"uploadId": id})
    named = set().union(*(chunks(content or b"") for writer in writers for content in writer.contents.values()))
    for node in all:

        def has_these_chunks():
            assert node.chunks() == named, f"{node.url}: over {node.chunks() - named}, missing {named - node.chunks()}"

        eventually(has_these_chunks)
        for writer in writers:
            writer.check(node)


def main(kills):
    failures, interrupted = [], 0
    threading.excepthook = failures.append
    with nodes(3) as all:
        Client(all[0].s3).ask("PUT", "/shop")
        agree(all)
        writers = [Writer(node) for node in all]
        for kill in range(1, kills + 1):
            stop = threading.Event()
            threads = [threading.Thread(target=writer.run, args=[stop]) for writer in writers]
            for thread in threads:
                thread.start()
            time.sleep(random.uniform(0.01, 0.25))
            victims = all if random.random() < 0.1 else [random.choice(all)]
            for node in victims:
                node.kill()
            stop.set()
            for thread in threads:
                thread.join()
            assert not failures, failures[0].exc_value
            interrupted += sum(writer.pending is not None for writer in writers)
            for node in victims:
                node.start(all)
            for writer in writers:
                writer.check(writer.node)
            if kill % 10 == 0 or kill == kills:
                check_all(all, writers)
        confirmed = sum(writer.confirmed for writer in writers)
        assert confirmed > kills and interrupted > kills / 2, "too little has happened"
        print(f"{kills} kills, {confirmed} confirmed and {interrupted} interrupted writes: nothing lost, no chunk over")


main(int(sys.argv[1]) if sys.argv[1:] else 1_000)
