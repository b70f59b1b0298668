"""Increments some counters without end, and prints `KEY COUNTER` for each answer: load.py HOST:PORT…"""

import os
import sys
import threading
import time

import kv_pb2
from failover import Cluster


def count(key):
    while True:
        counter = cluster.call("Increment", kv_pb2.IncrementRequest(key=key.encode(), amount=1)).counter
        os.write(1, f"{key} {counter}\n".encode())
        time.sleep(0.05)


threading.excepthook = lambda failure: (print(failure.exc_value, file=sys.stderr), os._exit(1))
cluster = Cluster(sys.argv[1:])
for number in range(6):
    threading.Thread(target=count, args=[f"python-{number}"]).start()
