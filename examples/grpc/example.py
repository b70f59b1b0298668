"""Reads, writes and counts with generated stubs alone: python example.py HOST:PORT…"""

import sys

import kv_pb2 as kv
from failover import Cluster

cluster = Cluster(sys.argv[1:])
cluster.call("Set", kv.SetRequest(key=b"apple", value=b"red", ttl_ms=60_000))
answer = cluster.call("Get", kv.GetRequest(key=b"apple"))
print(answer.value.decode() if answer.was_found else "there is no apple")
cluster.call("Delete", kv.DeleteRequest(key=b"apple"))
print("apples eaten:", cluster.call("Increment", kv.IncrementRequest(key=b"apples eaten", amount=1)).counter)
