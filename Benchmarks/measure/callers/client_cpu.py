"""The CPU time of a blocking call in Python: `client_cpu.py shardkv|redis URL CALL SECONDS` prints a line of JSON."""

import json
import sys
import time

library, url, kind, seconds = sys.argv[1:]
values = {f"key:{number:012}": bytes(32) for number in range(100)}
keys = list(values)
if library == "redis":
    import redis

    assert redis.utils.HIREDIS_AVAILABLE
    client = redis.Redis.from_url(url)
    get_many, set_many = client.mget, client.mset
else:
    import shardkv

    client = shardkv.Client(url)
    get_many, set_many = client.get_many, client.set_many
call = {
    "get": lambda turn: client.get(keys[turn]),
    "set": lambda turn: client.set(keys[turn], bytes(32)),
    "get_many": lambda _: len(get_many(keys)) == len(keys),
    "set_many": lambda _: set_many(values) is not False,
}[kind]
set_many(values)
for turn in range(10):
    call(turn)
count = errors = 0
end, cpu = time.monotonic() + float(seconds), time.process_time()
while time.monotonic() < end:
    errors += not call(count % len(keys))
    count += 1
print(json.dumps({"client_cpu_us": 1e6 * (time.process_time() - cpu) / count, "errors": errors}))
