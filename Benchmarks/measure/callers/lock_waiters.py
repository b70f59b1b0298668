"""8 clients take one lock in turn, each for 5 ms: `lock_waiters.py URL SECONDS` prints a line of JSON."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from shardkv import Client

waits, holders, overlaps = [], [], []


def take_turns(_):
    with Client(sys.argv[1]) as client:
        turns = 0
        while (began := time.monotonic()) < end:
            with client.lock("lock") as lock:
                waits.append(time.monotonic() - began)
                holders.append(lock.token)
                time.sleep(0.005)
                overlaps.append(holders[-1] != lock.token)
            turns += 1
        return turns


end = time.monotonic() + float(sys.argv[2])
with ThreadPoolExecutor(8) as pool:
    turns = list(pool.map(take_turns, range(8)))
errors = sum(overlaps) + (holders != sorted(set(holders)))
print(json.dumps({"turns": turns, "longest": max(waits), "errors": errors}))
