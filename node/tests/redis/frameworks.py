"""Runs the programs of frameworks/ at once, each on a node of its own and on a redis-server.

Each program acts as three instances of an application, which connect to the three ports in `PORTS`.
With `--several` those are three nodes, and the programs run one after the other. With `--strong` the
first instance has the strong port of one node, and the others that of a second one. A third node leads them,
and is killed once the program is at work.

usage: frameworks.py [--several | --strong] [NAME]...
`OLD_PYTHON` names a Python with the old redis-py, and `NPM` a directory with the packages of npm.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import servers

TIMEOUT_SECONDS = 300
HERE, NPM = Path(__file__).resolve().parent / "frameworks", Path(os.environ["NPM"])
PYTHON = [sys.executable, "-B"]

# The slow ones come first.
PROGRAMS = {
    "sidekiq": ["ruby", HERE / "sidekiq_jobs.rb"],
    "celery": [*PYTHON, HERE / "celery_tasks.py"],
    "rq": [*PYTHON, HERE / "rq_jobs.py"],
    "bullmq": ["node", NPM / "bullmq.mjs"],
    "django": [*PYTHON, HERE / "django_cache.py", "django.core.cache.backends.redis.RedisCache"],
    "django-redis": [*PYTHON, HERE / "django_cache.py", "django_redis.cache.RedisCache"],
    "flask-limiter": [*PYTHON, HERE / "flask_limits.py"],
    "redlock": ["node", NPM / "redlock.mjs"],
    "lock": [*PYTHON, HERE / "redis_py_lock.py"],
    "old-lock": [os.environ["OLD_PYTHON"], "-B", HERE / "redis_py_lock.py"],
    "socket.io": ["node", NPM / "socket_io.mjs"],
    "exporter": [*PYTHON, HERE / "exporter.py"],
    "node-redis-3": ["node", NPM / "node_redis_3.mjs"],
}
# These need one place that decides, which the eventual keys of several nodes do not have. See docs/redis.md.
WRONG_ON_SEVERAL_NODES = {"sidekiq", "celery", "rq", "bullmq", "flask-limiter", "redlock", "lock", "old-lock"}


def run(name, ports, meanwhile=lambda program, directory: None):
    """Returns None if a program passes, and otherwise its output."""
    instances = " ".join(str(ports[index % len(ports)]) for index in range(3))
    environment = {"PORTS": instances, "FREE_PORT": str(servers.free_port()), "PYTHONPATH": str(HERE)}
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+", errors="replace") as log:
        options = {"cwd": directory, "env": os.environ | environment, "stdout": log, "stderr": log}
        program = subprocess.Popen(PROGRAMS[name], start_new_session=True, **options)
        problem = meanwhile(program, Path(directory))
        with suppress(subprocess.TimeoutExpired):
            program.wait(TIMEOUT_SECONDS)
        # This ends the program's workers too.
        with suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)
        status = program.wait()
        log.seek(0)
        return problem if status == 0 else f"{log.read()[-3000:]}(exit status {status})"


def on_redis_server(name):
    with servers.redis_server() as port:
        return run(name, [port])


def on_nodes(name, count):
    with servers.nodes(count) as ports:
        return run(name, ports)


def on_strong_ports(name):
    with servers.strong_nodes() as ((one, other), leader, entries):

        def kill_leader(program, directory):
            """Waits for the first job, or for a program without that file, until it has caused some entries."""
            has_jobs, first = name in {"sidekiq", "celery", "rq"}, entries()
            while not ((directory / "runs").exists() if has_jobs else entries() > first + 80):
                if program.poll() is not None:
                    return "the program has ended before the leader was killed"
                time.sleep(0.005)
            leader.kill()

        return run(name, [one, other, other], kill_leader)


def main():
    is_several, is_strong = "--several" in sys.argv, "--strong" in sys.argv
    names = [name for name in sys.argv[1:] if name not in {"--several", "--strong"}]
    names = names or [name for name in PROGRAMS if not is_strong or name in WRONG_ON_SEVERAL_NODES]
    if not set(names) <= set(PROGRAMS):
        sys.exit(f"the programs are: {' '.join(PROGRAMS)}")
    # Node.js looks for packages beside the program.
    for file in HERE.glob("*.mjs"):
        shutil.copy(file, NPM)

    start, has_failed = time.monotonic(), False
    with ThreadPoolExecutor(1 if is_several else 3 if is_strong else 8) as pool:
        runs = {}
        for name in names:
            if is_several:
                runs[name, "three nodes"] = pool.submit(on_nodes, name, 3)
            elif is_strong:
                runs[name, "strong ports"] = pool.submit(on_strong_ports, name)
            else:
                runs[name, "one node"] = pool.submit(on_nodes, name, 1)
                runs[name, "redis-server"] = pool.submit(on_redis_server, name)
        for (name, server), future in runs.items():
            output = future.result()
            is_known = is_several and name in WRONG_ON_SEVERAL_NODES
            verdict = "passed" if output is None else "wrong, as documented" if is_known else "FAILED"
            print(f"{name:<14} {server:<13} {verdict}", flush=True)
            for line in (output or "").splitlines():
                print(f"    {line[:300]}")
            has_failed |= verdict == "FAILED"
    print(f"{time.monotonic() - start:.0f} s")
    sys.exit(has_failed)


main()
