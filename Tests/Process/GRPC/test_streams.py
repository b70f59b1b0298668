"""WatchStream, and the recipes of examples/grpc, with TLS and tokens."""

from __future__ import annotations

import os
import signal
import sys
import unittest
from pathlib import Path
from unittest import mock

import failover
import grpc
import kv_pb2 as kv
import recipes
from cluster import Cluster, connect, reason
from harness import call, eventually


def next_change(stream) -> kv.WatchResponse:
    return next(answer for answer in stream if answer.changes)


def ending(stream) -> str:
    """Reads a stream to its end, and returns the name of its status."""
    try:
        list(stream)
    except grpc.RpcError as error:
        return error.code().name
    return "OK"


class SecureClusterTest(unittest.TestCase):
    """n1 and n2 have a shard each. n3 has none, so the tests can stop it."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(3, [["n1"], ["n2"]], secure=True)
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self) -> None:
        self.stores = {name: connect(self, self.cluster, name) for name in self.cluster.nodes}

    def write(self, key: bytes, value: bytes) -> None:
        self.stores["n1"].Set(kv.SetRequest(key=key, value=value), timeout=60)

    def watch(self, node: str, **fields):
        stream = self.stores[node].WatchStream(kv.WatchRequest(**fields), timeout=60)
        self.addCleanup(stream.cancel)
        return stream

    def restart_n3(self) -> None:
        self.cluster.start("n3")
        store = connect(self, self.cluster, "n3")
        store.Get(kv.GetRequest(key=b"k"), timeout=60, wait_for_ready=True)


class StreamTests(SecureClusterTest):
    def test_a_stream_resumes_at_another_node(self) -> None:
        cursor = next(self.watch("n3", key=b"resumed/", is_prefix=True)).cursor
        for node in self.stores:
            missed = b"resumed/before " + node.encode()
            self.write(missed, b"value")
            stream = self.watch(node, key=b"resumed/", is_prefix=True, cursor=cursor)
            self.assertEqual([change.key for change in next_change(stream).changes], [missed])
            for key in (b"resumed/a", b"resumed/b"):
                self.write(key, node.encode())
                answer = next_change(stream)
                self.assertEqual([(change.key, change.value) for change in answer.changes], [(key, node.encode())])
            cursor = answer.cursor

    def test_an_idle_stream_keeps_answering(self) -> None:
        stream = self.watch("n3", key=b"idle", wait_ms=20)
        for _ in range(10):
            answer = next(stream)
            self.assertTrue(answer.cursor and not answer.changes and not answer.begin_again)

    def test_cancelled_streams_leave_nothing_behind(self) -> None:
        def waiter_bytes() -> float:
            return self.cluster.nodes["n1"].metric('memory_part_bytes{part="waiters"}')

        # The node keeps the prefix's recent changes for a while, with or without a watcher.
        self.stores["n1"].Watch(kv.WatchRequest(key=b"cancelled/", is_prefix=True), timeout=60)
        before = waiter_bytes()
        streams = [self.watch("n1", key=b"cancelled/", is_prefix=True) for _ in range(100)]
        for stream in streams:
            next(stream)
        added = eventually("the watches wait", lambda: max(0, waiter_bytes() - before))
        for stream in streams:
            stream.cancel()
        self.write(b"cancelled/a", b"value")
        eventually("the watches have ended", lambda: waiter_bytes() < before + added / 2, seconds=50)

    def test_an_invalid_request_ends_the_stream(self) -> None:
        self.assertEqual(ending(self.watch("n1")), "INVALID_ARGUMENT")

    def test_a_drain_ends_the_stream(self) -> None:
        stream = self.watch("n3", key=b"drained")
        next(stream)
        self.cluster.stop("n3")
        self.addCleanup(self.restart_n3)
        self.assertEqual(ending(stream), "UNAVAILABLE")
        self.assertEqual(reason(stream), "DRAINING")

    def test_a_stream_needs_a_valid_token_throughout(self) -> None:
        request = kv.WatchRequest(key=b"secret")
        denied = connect(self, self.cluster, "n1", token="administer").WatchStream(request, timeout=60)
        self.assertEqual(ending(denied), "PERMISSION_DENIED")
        stream = connect(self, self.cluster, "n1", token="read").WatchStream(request, timeout=60)
        next(stream)
        self.cluster.credentials.revoke("read")
        self.assertEqual(ending(stream), "UNAUTHENTICATED")


class RecipeTests(SecureClusterTest):
    def client(self) -> failover.Cluster:
        """It begins at n3."""
        with mock.patch.dict(os.environ, self.cluster.environment), mock.patch("random.shuffle"):
            return failover.Cluster(reversed(self.cluster.targets.values()))

    def test_the_examples(self) -> None:
        program = Path(recipes.__file__).with_name("example.py")
        options = {"environment": self.cluster.environment, "timeout": 120}
        output = call(sys.executable, program, *self.cluster.targets.values(), **options)
        self.assertRegex(output, r"^session: ada\nvisits: 1\nfencing token: \d+\nthe lock is .*\nwatch: logged out\n$")
        self.assertEqual(call(Path(kv.__file__).with_name("example"), self.cluster.targets["n2"], **options), "green\n")

    def test_each_call_is_one_write_although_a_node_hangs(self) -> None:
        client, request = self.client(), kv.IncrementRequest(key=b"counter", amount=1)
        self.assertEqual(client.call("Increment", request).counter, 1)
        self.cluster.send(signal.SIGSTOP, "n3")
        try:
            self.assertEqual(client.call("Increment", request).counter, 2)
        finally:
            self.cluster.send(signal.SIGCONT, "n3")
        self.stores["n3"].Get(kv.GetRequest(key=b"counter"), timeout=60)
        self.assertEqual(client.call("Increment", request).counter, 3)

    def test_retries_of_an_overload_end_with_the_budget(self) -> None:
        refusal = grpc.RpcError()
        refusal.code = lambda: grpc.StatusCode.RESOURCE_EXHAUSTED
        refusal.trailing_metadata = lambda: [("grpc-retry-pushback-ms", "50")]
        with mock.patch("failover.time", monotonic=lambda: 0):
            client = self.client()
            client.stub = mock.Mock(**{"Get.side_effect": [refusal] * 200})
            for _ in range(3):
                self.assertRaises(grpc.RpcError, client.call, "Get", kv.GetRequest(key=b"k"))
        self.assertEqual(client.stub.Get.call_count, 3 + 100)

    def test_a_lock_is_renewed_until_it_is_lost(self) -> None:
        client, read = self.client(), kv.GetRequest(key=b"lock", with_metadata=True)
        with recipes.Lock(client, b"lock", ttl_ms=4500) as lock:
            eventually("the lock is renewed", lambda: client.call("Get", read).version > lock.token)
            self.write(b"lock", b"thief")
            eventually("the loss is noticed", lambda: not lock.is_held())
        self.assertEqual(client.call("Get", read).value, b"thief")

    def test_a_watch_survives_its_node(self) -> None:
        self.write(b"copy/a", b"1")
        copies = recipes.watch(self.client(), b"copy/")
        self.addCleanup(copies.close)
        self.assertEqual(next(copies), {b"copy/a": b"1"})
        self.cluster.kill("n3")
        self.addCleanup(self.restart_n3)
        self.stores["n1"].Delete(kv.DeleteRequest(key=b"copy/a"), timeout=60)
        self.assertEqual(next(copies), {})


if __name__ == "__main__":
    unittest.main()
