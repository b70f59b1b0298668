"""Increments counters and competes for locks without end: load.py HOST:PORT…  grpc_faults.py explains the output."""

import os
import sys
import threading
import time

import grpc
import kv_pb2 as kv
from failover import Cluster
from recipes import Lock


def report(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def count(key):
    while True:
        try:
            report("counted", key, cluster.call("Increment", kv.IncrementRequest(key=key.encode(), amount=1)).counter)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNKNOWN:
                raise
            time.sleep(1)
            report("unknown", key, int(cluster.call("Get", kv.GetRequest(key=key.encode())).value))
        time.sleep(0.1)


def compete(key, ttl_ms, steps):
    while True:
        try:
            with Lock(cluster, key.encode(), ttl_ms) as lock:
                for _ in range(steps):
                    moment = time.time_ns()
                    if not lock.is_held():
                        break
                    report("held", key, lock.token, moment)
                    time.sleep(0.05)
        except grpc.RpcError:
            time.sleep(0.5)


threading.excepthook = lambda failure: (print(failure.exc_value, file=sys.stderr), os._exit(1))
cluster = Cluster(sys.argv[1:])
for number in range(6):
    threading.Thread(target=count, args=[f"python-{number}"]).start()
threading.Thread(target=compete, args=["turns", 3000, 30]).start()
threading.Thread(target=compete, args=["kept", 90_000, 1_000_000]).start()
