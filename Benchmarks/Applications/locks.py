"""Competes for redis-py's lock, by Sentinel: locks.py SECONDS ADDRESS…

It connects anew after so many seconds, as a new worker would. Each line is a period in which it certainly owned the
lock, in seconds since 1970.
"""

import contextlib
import random
import sys
import time

import redis
from client import connect

TTL, HOLD = 1.0, 0.05


def hold_lock(client):
    """The TTL counts from the request's start."""
    lock, asked = client.lock("lock", timeout=TTL), time.time()
    if lock.acquire(blocking=False):
        acquired = time.time()
        time.sleep(HOLD)
        if acquired < (until := min(time.time(), asked + TTL)):
            print(acquired, until, flush=True)
        lock.release()


lifetime, endpoints = float(sys.argv[1]), sys.argv[2:]
while True:
    with connect("Sentinel", random.sample(endpoints, len(endpoints))) as client:
        end = time.time() + lifetime
        while time.time() < end:
            with contextlib.suppress(redis.RedisError):
                hold_lock(client)
            time.sleep(random.uniform(0, HOLD))
