"""Scan, Watch and Lock with generated stubs, whose callers only send a token, a cursor or a ticket back."""

from __future__ import annotations

import secrets
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

import grpc
import kv_pb2 as kv
import kv_pb2_grpc
from cluster import Cluster


class WaitingTests(unittest.TestCase):
    """No node has all shards, and n3 has none. Each call goes to the next node, as behind a load balancer."""

    @classmethod
    def setUpClass(cls) -> None:
        cluster = Cluster(3, [["n1"], ["n2"], ["n1", "n2"], ["n2", "n1"]])
        cls.addClassCleanup(cluster.close)
        cls.stores = {}
        for node, target in cluster.targets.items():
            channel = grpc.insecure_channel(target)
            cls.addClassCleanup(channel.close)
            cls.stores[node] = kv_pb2_grpc.KvStub(channel)
        cls.turns = cycle(cls.stores.values())

    def call(self, method: str, request):
        return getattr(next(self.turns), method)(request, timeout=60)

    def fill(self, prefix: bytes, count: int) -> dict[bytes, bytes]:
        values = {prefix + b"%d" % number: b"%d" % number for number in range(count)}
        for key, value in values.items():
            self.call("Set", kv.SetRequest(key=key, value=value))
        return values

    def test_a_scan_lists_a_prefix(self) -> None:
        values, found = self.fill(b"scanned/", 60), {}
        request = kv.ScanRequest(prefix=b"scanned/", max_page_bytes=50)
        while True:
            page = self.call("Scan", request)
            found |= {item.key: item.value for item in page.items}
            request.page_token = page.next_page_token
            if not request.page_token:
                break
        self.assertEqual(found, values)

    def test_a_watch_keeps_a_copy(self) -> None:
        values, copy = self.fill(b"watched/", 20), {}
        request = kv.WatchRequest(key=b"watched/", is_prefix=True, with_existing=True, wait_ms=200)

        def catch_up() -> None:
            for _ in range(300):
                answer = self.call("Watch", request)
                self.assertFalse(answer.begin_again)
                request.cursor = answer.cursor
                copy.update({change.key: None if change.deleted else change.value for change in answer.changes})
                if copy == values:
                    break
            self.assertEqual(copy, values)

        catch_up()
        values |= self.fill(b"watched/new/", 20)
        self.call("Delete", kv.DeleteRequest(key=b"watched/3"))
        values[b"watched/3"] = None
        catch_up()

    def test_a_watch_waits_at_a_node_without_shards(self) -> None:
        store = self.stores["n3"]
        cursor = store.Watch(kv.WatchRequest(key=b"bell"), timeout=60).cursor
        waiting = store.Watch.future(kv.WatchRequest(key=b"bell", cursor=cursor))
        self.call("Set", kv.SetRequest(key=b"bell", value=b"rings"))
        self.assertEqual([change.value for change in waiting.result().changes], [b"rings"])

    def test_callers_take_turns_at_a_lock(self) -> None:
        turns = []

        def work(number: int) -> None:
            store, owner = list(self.stores.values())[number % 3], b"owner %d" % number
            for _ in range(5):
                request = kv.LockRequest(key=b"lock", owner=owner, ttl_ms=600_000, wait_ms=10_000)
                while (answer := store.Lock(request, timeout=60)).condition_failed:
                    request.ticket = answer.ticket
                turns.append(answer.version)
                release = kv.DeleteRequest(key=b"lock", condition=kv.Condition(value=owner))
                self.assertFalse(store.Delete(release, timeout=60).condition_failed)

        with ThreadPoolExecutor(6) as pool:
            list(pool.map(work, range(6)))
        self.assertEqual(turns, sorted(set(turns)))

    def test_a_wait_for_a_lock_outlasts_the_forwarders_attempts(self) -> None:
        self.call("Lock", kv.LockRequest(key=b"held", owner=b"first", ttl_ms=600_000))
        request = kv.LockRequest(key=b"held", owner=b"second", ttl_ms=1000, wait_ms=1500)
        answer = self.stores["n3"].Lock(request, timeout=60)
        self.assertEqual((answer.condition_failed, answer.value), (True, b"first"))
        self.assertGreater(answer.ticket, 0)

    def test_a_cancelled_waiter_does_not_keep_the_lock(self) -> None:
        for node, store in self.stores.items():
            key = b"cancelled at " + node.encode()
            store.Lock(kv.LockRequest(key=key, owner=b"first", ttl_ms=600_000), timeout=60)
            waiter = store.Lock.future(kv.LockRequest(key=key, owner=b"left", ttl_ms=600_000, wait_ms=10_000))
            store.Get(kv.GetRequest(key=key), timeout=60)
            waiter.cancel()
            store.Get(kv.GetRequest(key=key), timeout=60)
            store.Delete(kv.DeleteRequest(key=key), timeout=60)
            request = kv.LockRequest(key=key, owner=b"next", ttl_ms=1000, wait_ms=10_000)
            self.assertFalse(store.Lock(request, timeout=60).condition_failed)

    def test_a_cancelled_waiter_with_a_request_id_does_not_get_the_lock(self) -> None:
        def new_id() -> str:
            return f"{int(time.time() * 1000):012x}{secrets.token_hex(10)}"

        def lock(key: bytes, owner: bytes) -> kv.LockRequest:
            return kv.LockRequest(key=key, owner=owner, ttl_ms=600_000, wait_ms=10_000, request_id=new_id())

        for node, store in self.stores.items():
            key = b"withdrawn at " + node.encode()
            store.Lock(lock(key, b"first"), timeout=60)
            waiter = store.Lock.future(lock(key, b"left"))
            store.Get(kv.GetRequest(key=key), timeout=60)
            waiter.cancel()
            for owner in (b"left", b"first"):
                store.Delete(kv.DeleteRequest(key=key, condition={"value": owner}, request_id=new_id()), timeout=60)
            self.assertFalse(store.Lock(lock(key, b"next"), timeout=60).condition_failed)


class RevokedTokenTests(unittest.TestCase):
    def test_a_revoked_token_ends_a_watch(self) -> None:
        cluster = Cluster(1, [["n1"]], secure=True)
        self.addCleanup(cluster.close)
        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(cluster.credentials.authority.read_bytes()),
            grpc.access_token_call_credentials(cluster.credentials.tokens["read"]),
        )
        with grpc.secure_channel(cluster.targets["n1"], credentials) as channel:
            store = kv_pb2_grpc.KvStub(channel)
            request = kv.WatchRequest(key=b"key")
            request.cursor = store.Watch(request, timeout=60).cursor
            waiting = store.Watch.future(request)
            cluster.credentials.revoke("read")
            with self.assertRaises(grpc.RpcError) as caught:
                # Without the revocation it would wait for 20 s.
                self.assertEqual(list(waiting.result(timeout=15).changes), [])
                store.Watch(request, timeout=60)
            self.assertEqual(caught.exception.code(), grpc.StatusCode.UNAUTHENTICATED)


if __name__ == "__main__":
    unittest.main()
