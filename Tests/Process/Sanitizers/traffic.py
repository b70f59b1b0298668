"""Runs each kind of load on a thread of its own, and counts its rounds."""

from __future__ import annotations

import http.client
import random
import sys
import threading

import grpc
import redis
from harness import Cluster, Node
from loads import PAUSE_SECONDS, Connections, Load

from shardkv import ShardKVError

CALL_ERRORS = (ShardKVError, grpc.RpcError, redis.RedisError, http.client.HTTPException, OSError)
"""Any call may fail while a node does. Other errors, such as wrong answers, end the run."""
ROUNDS_PER_CONNECTION = 20


class Worker(threading.Thread):
    def __init__(self, load: Load, traffic: Traffic) -> None:
        super().__init__(name=load.__doc__, daemon=True)
        self._load = load
        self._traffic = traffic
        self.succeeded = 0
        self.failed = 0
        self.last_error = ""
        self.fatal_error: Exception | None = None

    def run(self) -> None:
        while not self._traffic.stopping.is_set():
            try:
                self._visit(random.choice(self._traffic.nodes))
            except CALL_ERRORS as error:
                self.failed += 1
                text = " ".join(f"{type(error).__name__}: {error}".split())
                if text != self.last_error:
                    print(f"  {self.name}: {text:.200}", file=sys.stderr)
                self.last_error = text
                self._traffic.stopping.wait(1)
            except Exception as error:
                self.fatal_error = error
                return

    def _visit(self, node: Node) -> None:
        with Connections(self._traffic.cluster, node) as connections:
            for _ in range(ROUNDS_PER_CONNECTION):
                self._load(connections)
                self.succeeded += 1
                if self._traffic.stopping.wait(random.uniform(0, 2 * PAUSE_SECONDS[self._load])):
                    return


class Traffic:
    """The load runs during a `with`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.nodes = list(cluster.nodes.values())
        """New connections go to these nodes."""
        self.stopping = threading.Event()
        self.workers = [Worker(load, self) for load in PAUSE_SECONDS]

    def __enter__(self) -> Traffic:
        for worker in self.workers:
            worker.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stopping.set()
        if not failure:
            for worker in self.workers:
                worker.join()
            self._check()

    def avoid(self, absent: Node | None) -> None:
        self.nodes = [node for node in self.cluster.nodes.values() if node is not absent]

    def wait_for_each_load(self, seconds: int) -> None:
        """Returns when each kind of load has begun a round and completed it. Raises TimeoutError otherwise."""
        # The first round that ends may have begun before this call.
        goals = {worker: worker.succeeded + 2 for worker in self.workers}
        for _ in range(seconds):
            self.stopping.wait(1)
            self._check()
            if not (late := [worker for worker, goal in goals.items() if worker.succeeded < goal]):
                return
        errors = "".join(f"\n  {worker.name}: {worker.last_error}" for worker in late)
        raise TimeoutError(f"these kinds of load have not succeeded for {seconds} s; their last errors:{errors}")

    def _check(self) -> None:
        self.cluster.check_running()
        for worker in self.workers:
            if worker.fatal_error:
                raise worker.fatal_error
