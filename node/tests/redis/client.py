"""redis-py without special settings: commands of each type, a pipeline, a transaction, messages and a lock."""

import sys
import threading

import redis

for protocol in (2, 3):
    client = redis.Redis(port=int(sys.argv[1]), decode_responses=True, protocol=protocol)
    client.flushdb()
    assert client.set("name", "Ada", ex=60) and client.get("name") == "Ada" and 0 < client.ttl("name") <= 60
    assert client.hset("user", mapping={"name": "Ada", "age": 36}) == 2
    assert client.hgetall("user") == {"age": "36", "name": "Ada"}
    assert client.sadd("tags", "a", "b") == 2 and client.smembers("tags") == {"a", "b"}
    assert client.zadd("board", {"ada": 2, "ben": 1}) == 2
    assert client.zrange("board", 0, -1, withscores=True)[0][0] == "ben"
    assert client.rpush("queue", "x", "y") == 2 and client.blpop("queue", 1)[1] == "x"
    assert sorted(client.scan_iter(match="*a*")) == ["board", "name", "tags"]
    with client.pipeline(transaction=True) as pipe:
        assert pipe.incr("visits").incr("visits").execute() == [1, 2]

    listener = client.pubsub(ignore_subscribe_messages=True)
    listener.subscribe("news")
    while listener.get_message(timeout=1):
        pass
    client.publish("news", "hello")
    assert listener.get_message(timeout=5)["data"] == "hello"
    listener.close()

    # Ten threads count under a lock, and no increment may be lost.
    def count():
        for _ in range(10):
            with client.lock("lock", timeout=10, sleep=0.001):
                client.set("count", int(client.get("count") or 0) + 1)

    threads = [threading.Thread(target=count) for _ in range(10)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert client.get("count") == "100"
    lock = client.lock("lock", timeout=10)
    assert lock.acquire() and lock.extend(10) and lock.reacquire()
    lock.release()
    assert not client.exists("lock")
print("redis-py", redis.__version__, "passed")
