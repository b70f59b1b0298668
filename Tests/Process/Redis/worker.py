"""An application that the operator has overlooked."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import redis


class Worker:
    """Within a `with` block it pays, logs in and out, renews a lock, and changes and renames large collections.

    Any error or wrong reply fails the test. All its commands suit a sharded database.
    """

    def __init__(self, client: redis.Redis) -> None:
        self.client, self.count = client, 0
        self._stop, self._pool = threading.Event(), ThreadPoolExecutor(1)
        client.zadd("{w}:window", {f"{-number:040}": -number for number in range(400)})
        client.hset("{w}:cart:0", mapping={str(number): "x" * 100 for number in range(200)})
        client.set("w:lock", "mine", ex=30)

    def __enter__(self) -> Worker:
        self._running = self._pool.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._running.result()
        self.check()

    def _run(self) -> None:
        client = self.client
        while not self._stop.wait(0.02):
            number = self.count + 1
            step = client.pipeline().incr("{w}:quota").zadd("{w}:window", {f"{number:040}": number})
            step.zremrangebyrank("{w}:window", 0, 0).rename(f"{{w}}:cart:{number - 1}", f"{{w}}:cart:{number}")
            assert step.execute() == [number, 1, 1, True]
            assert client.set(f"w:payment:{number}", "paid", nx=True)
            assert client.set(f"w:login:{number}", 1)
            assert client.delete(f"w:login:{number - 1}", "w:nobody") == (number > 1)
            assert client.expire("w:lock", 30)
            self.count = number

    def check(self) -> None:
        payments = {f"w:payment:{number}".encode() for number in range(1, self.count + 1)}
        assert set(self.client.keys("w:*")) == payments | {b"w:lock", b"w:login:%d" % self.count}
        assert self.client.get("{w}:quota") == b"%d" % self.count
        assert len(self.client.zrange("{w}:window", 0, -1)) == 400
        assert len(self.client.hgetall(f"{{w}}:cart:{self.count}")) == 200
