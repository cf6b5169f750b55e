"""Real S3 clients write to one node and read from another. `cargo xtask s3` calls this.

`NPM` names a directory in which the packages of package.json are installed.
"""

import filecmp
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import boto3
import botocore.config
import requests

from store import KEY, REGION, SECRET, eventually, nodes

BUCKET, NAME = "mi-bucket", "a b/año+100%.txt"
LARGE = os.urandom((17 << 20) + 1)


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, timeout=300, **options)
    assert done.returncode == 0, f"{command}: {done.stderr.decode()}"
    return done.stdout


def javascript(one, other):
    shutil.copy(Path(__file__).with_name("clients.cjs"), os.environ["NPM"])
    run("node", Path(os.environ["NPM"], "clients.cjs"), one, other, "tree/large", NAME)


def python(one, other):
    # Without this setting, boto3 presigns with version 2.
    config = botocore.config.Config(signature_version="s3v4", read_timeout=20, retries={"max_attempts": 0})
    writer, reader = (boto3.client("s3", endpoint_url=url, config=config) for url in (one, other))
    at = {"Bucket": BUCKET, "Key": f"boto3/{NAME}"}
    writer.upload_file("tree/large", *at.values(), ExtraArgs={"Metadata": {"author": "Ada"}, "ContentType": "image/png"})
    reader.download_file(*at.values(), "back")
    assert Path("back").read_bytes() == LARGE
    middle = reader.get_object(**at, Range="bytes=8388600-9500000")
    assert middle["Body"].read() == LARGE[8388600:9500001]
    assert (middle["Metadata"], middle["ContentType"], middle["ETag"][-3:]) == ({"author": "Ada"}, "image/png", '-3"')

    assert requests.put(writer.generate_presigned_url("put_object", at), LARGE[:100_000]).status_code == 200
    link = reader.generate_presigned_url("get_object", {**at, "ResponseContentType": "text/plain"})
    answer = requests.get(link)
    assert (answer.content, answer.headers["Content-Type"]) == (LARGE[:100_000], "text/plain")
    assert requests.get(link, headers={"If-None-Match": answer.headers["ETag"]}).status_code == 304

    names = [f"pages/{n} ñ" for n in range(7)]
    # A put after one with an empty body must not hang.
    for name, body in zip(names, [b"", b"x"] * 4):
        writer.put_object(Bucket=BUCKET, Key=name, Body=body)
    pages = reader.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix="pages/", MaxKeys=3)
    assert list(pages.search("Contents[].Key")) == names


def aws(one, other):
    def s3(url, *arguments):
        return run(Path(sys.executable).with_name("aws"), "--endpoint-url", url, "s3", *arguments)

    s3(one, "sync", "tree", f"s3://{BUCKET}/aws")
    s3(other, "mv", f"s3://{BUCKET}/aws", f"s3://{BUCKET}/moved", "--recursive")
    s3(one, "sync", f"s3://{BUCKET}/moved", "synced")
    assert filecmp.cmpfiles("tree", "synced", ["large", NAME], shallow=False)[0] == ["large", NAME]
    Path("config").write_text("[default]\ns3 =\n  signature_version = s3v4\n")
    os.environ["AWS_CONFIG_FILE"] = "config"
    assert requests.get(s3(other, "presign", f"s3://{BUCKET}/moved/{NAME}").strip()).content == b"tea"


def rclone(one, other):
    one, other = (f":s3,provider=Other,env_auth,endpoint='{url}':backup" for url in (one, other))
    run("rclone", "sync", "tree", one, "--s3-upload-cutoff", "6M")
    run("rclone", "check", "--download", "tree", other)
    run("rclone", "moveto", f"{other}/large", f"{other}/moved")
    assert run("rclone", "cat", f"{one}/moved", "--offset", "5242870", "--count", "20") == LARGE[5242870:5242890]
    assert requests.get(run("rclone", "link", f"{one}/{NAME}").strip()).content == b"tea"
    run("rclone", "purge", other)


for name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[name]
os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_REGION=REGION, AWS_DEFAULT_REGION=REGION)

# At `quorum`, each read sees the writes before it.
with nodes(3, "--s3-consistency", "quorum") as all, tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    Path("tree", NAME).parent.mkdir(parents=True)
    Path("tree", NAME).write_bytes(b"tea")
    Path("tree/large").write_bytes(LARGE)
    urls = [f"http://localhost:{node.s3}" for node in all]
    bucket = boto3.resource("s3", endpoint_url=urls[2]).create_bucket(Bucket=BUCKET)
    for client in javascript, python, aws, rclone:
        client(*urls[:2])
        print(f"{client.__name__:<12} passed", flush=True)
    bucket.objects.delete()
    bucket.delete()

    def has_no_chunks():
        assert [node.chunks() for node in all] == [set()] * 3

    eventually(has_no_chunks)
