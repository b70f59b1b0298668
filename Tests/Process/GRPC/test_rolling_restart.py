"""The locks of the example survive a rolling restart."""

import contextlib
import os
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import failover
import harness
import kv_pb2 as kv
import pytest
from recipes import Lock


class RollingRestartTests(unittest.TestCase):
    @pytest.mark.long
    def test_no_renewed_lock_lapses(self) -> None:
        def observe() -> None:
            while not ended.wait(0.02):
                lapsed.update(key for key, lock in locks.items() if not lock.is_held())

        ended, lapsed = threading.Event(), set()
        with contextlib.ExitStack() as stack:
            cluster = stack.enter_context(harness.Cluster(grpc=True))
            stack.enter_context(mock.patch.dict(os.environ, cluster.environment))
            client = failover.Cluster([node.options["grpc_listen"] for node in cluster.nodes.values()])
            locks = {key: stack.enter_context(Lock(client, key)) for key in (b"lock:%d" % each for each in range(50))}
            stack.enter_context(ThreadPoolExecutor()).submit(observe)
            stack.callback(ended.set)
            for name in cluster.nodes:
                cluster.run("node", "may-stop", name, "--wait", "5m")
                cluster.stop(name)
                cluster.start(name)
                cluster.wait_ready()
            time.sleep(10)  # A lock that is no longer renewed expires within this time.
            lapsed.update(key for key in locks if not client.call("Get", kv.GetRequest(key=key)).was_found)
            self.assertEqual(len(lapsed), 0)
