"""redis-py, for `measure redis-libraries`."""

import itertools
import sys
import time

import redis
from redis.cluster import ClusterNode

mode, addresses = sys.argv[1], [("127.0.0.1", int(port)) for port in sys.argv[2:]]
options = {"socket_timeout": 5, "socket_connect_timeout": 1}
if mode == "Cluster":
    client = redis.RedisCluster(startup_nodes=[ClusterNode(*address) for address in addresses], **options)
elif mode == "Sentinel":
    client = redis.Sentinel(addresses, sentinel_kwargs=options, **options).master_for("mymaster")
else:
    client = redis.Redis(*addresses[0], **options)

for number in itertools.count():
    key, value = f"python:{mode}:{number % 30}", b"%d" % number
    try:
        client.set(key, value, ex=600)
        outcome = "ok" if client.get(key) == value else "a wrong value"
    except Exception as error:
        outcome = f"{type(error).__name__}: {error}".splitlines()[0]
    print(int(time.time() * 1000), outcome, flush=True)
    time.sleep(0.05)
