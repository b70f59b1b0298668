"""The commands `incr KEY` and `get KEY` of `shardkv shell`, by the gRPC recipe. SHARDKV_URL has the gRPC ports."""

import os
import sys

import grpc
import kv_pb2 as kv
from failover import Cluster

cluster = None
for command, key in map(bytes.split, sys.stdin.buffer):
    cluster = cluster or Cluster(os.environ["SHARDKV_URL"].removeprefix("shardkv://").split(","))
    try:
        if command == b"get":
            print(cluster.call("Get", kv.GetRequest(key=key)).value.decode() or "(nil)")
        else:
            print(cluster.call("Increment", kv.IncrementRequest(key=key, amount=1)).counter)
    except grpc.RpcError as error:
        print("ERROR", error.code().name, *error.details().split())
