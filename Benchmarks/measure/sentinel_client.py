"""A redis-py application that writes new keys and takes a lock, and finds its server through Sentinel.

Its argument is JSON: {"sentinels": [[HOST, PORT], …], "options": {…}}. After SIGTERM it reads all acknowledged writes
back, and prints its observations as JSON. Times are seconds of the system's monotonic clock.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

LOCK_TTL, LOCK_HOLD, PAUSE = 1.0, 0.05, 0.01
CONNECTION_LIFETIMES = (float("inf"), 1.0)
settings = json.loads(sys.argv[1])
stopping = threading.Event()
numbers = itertools.count()


@contextlib.contextmanager
def sentinels(timeout: float) -> Iterator[redis.Redis]:
    options = {"socket_timeout": timeout, "socket_connect_timeout": timeout, "retry": Retry(NoBackoff(), 0)}
    options |= settings["options"]
    with redis.Sentinel(settings["sentinels"], sentinel_kwargs=options).master_for("mymaster", **options) as client:
        yield client


def write(client: redis.Redis) -> tuple[str, float]:
    """Returns the key, and the time of its acknowledgement."""
    key = f"write:{next(numbers)}"
    client.set(key, key)
    return key, time.monotonic()


def hold_lock(client: redis.Redis) -> tuple[float, float] | None:
    """Returns a period in which this thread certainly owned the lock. The TTL counts from the request's start."""
    lock, asked = client.lock("lock", timeout=LOCK_TTL), time.monotonic()
    if not lock.acquire(blocking=False):
        return None
    acquired = time.monotonic()
    time.sleep(LOCK_HOLD)
    until = min(time.monotonic(), asked + LOCK_TTL)
    with contextlib.suppress(redis.RedisError):
        lock.release()
    return (acquired, until) if acquired < until else None


def repeat(action: Callable[[redis.Redis], object], lifetime: float) -> list[object]:
    outcomes, connected = [], time.monotonic()
    with sentinels(timeout=1) as client:
        while not stopping.wait(PAUSE):
            if time.monotonic() - connected > lifetime:
                client.connection_pool.disconnect()
                connected = time.monotonic()
            with contextlib.suppress(redis.RedisError):
                if outcome := action(client):
                    outcomes.append(outcome)
    return outcomes


def lost(writes: list[tuple[str, float]]) -> Iterator[float]:
    with sentinels(timeout=30) as client:
        for first in range(0, len(writes), 100):
            batch = dict(writes[first : first + 100])
            yield from (batch[key] for key, value in zip(batch, client.mget(list(batch))) if value != key.encode())


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
with sentinels(timeout=30) as first_client:
    first_client.set("started", 1)
with ThreadPoolExecutor(4) as pool:
    writers = [pool.submit(repeat, write, lifetime) for lifetime in CONNECTION_LIFETIMES]
    lockers = [pool.submit(repeat, hold_lock, lifetime) for lifetime in CONNECTION_LIFETIMES]
    print("started", file=sys.stderr, flush=True)
    signal.sigwait([signal.SIGTERM])
    stopping.set()
observed = {
    "acknowledged": [[at for _, at in writer.result()] for writer in writers],
    "lost": [at for writer in writers for at in lost(writer.result())],
    "tenures": [tenure for locker in lockers for tenure in locker.result()],
}
print(json.dumps({**observed, "errors": 0}))
