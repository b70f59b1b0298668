"""What makes generated stubs safe without a recipe: request ids, and no harm from an omitted field."""

from __future__ import annotations

import secrets
import signal
import time
import unittest
import uuid

import grpc
import harness
import kv_pb2 as kv
from cluster import Cluster, connect, failure
from grpc_status import rpc_status


def new_id(seconds_ahead: float = 0) -> str:
    return f"{int((time.time() + seconds_ahead) * 1000):012x}{secrets.token_hex(10)}"


def increment(key: bytes, request_id: str) -> kv.IncrementRequest:
    return kv.IncrementRequest(key=key, amount=1, request_id=request_id)


def read(store, key: bytes) -> kv.GetResponse:
    return store.Get(kv.GetRequest(key=key, with_metadata=True), timeout=60)


class RequestTests(unittest.TestCase):
    """One node is the primary, one a replica, and one lacks the shard."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(3, [["n1", "n2"]])
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self) -> None:
        self.stores = [connect(self, self.cluster, name) for name in self.cluster.nodes]

    def test_a_retry_at_any_node_gets_the_first_result(self) -> None:
        key = b"retried"
        writes = {
            "Lock": kv.LockRequest(key=key, owner=b"me", ttl_ms=600_000),
            "Set": kv.SetRequest(key=key, value=b"1", with_old_value=True),
            "Increment": kv.IncrementRequest(key=key, amount=1),
            "Touch": kv.TouchRequest(key=key, ttl_ms=600_000),
            "Transact": kv.TransactRequest(then=[{"increment": {"key": key, "amount": 1}}]),
            "Delete": kv.DeleteRequest(key=key, with_old_value=True),
        }
        for method, request in writes.items():
            request.request_id = str(uuid.UUID(new_id()))
            answers = [getattr(store, method)(request, timeout=60) for store in self.stores]
            self.assertEqual(answers, [answers[0]] * 3, method)
        self.assertEqual(answers[0].value, b"3")

    def test_redis_commands_are_safe_to_retry_too(self) -> None:
        request = kv.RunRequest(commands=b"*2\r\n$4\r\nINCR\r\n$6\r\nvisits\r\n", request_id=new_id())
        self.assertEqual([store.Run(request, timeout=60).value for store in self.stores], [b":1\r\n"] * 3)

    def test_another_request_with_a_used_id_is_refused(self) -> None:
        request = kv.LockRequest(key=b"lock", owner=b"first", ttl_ms=600_000, request_id=new_id())
        granted = self.stores[0].Lock(request, timeout=60)
        request.wait_ms = 100
        self.assertEqual(self.stores[2].Lock(request, timeout=60), granted)
        request.owner = b"second"
        for store in self.stores:
            self.assertEqual(failure(store.Lock, request), "INVALID_ARGUMENT/ID_REUSED")
            other = increment(b"other", request.request_id)
            self.assertEqual(failure(store.Increment, other), "INVALID_ARGUMENT/ID_REUSED")
            self.assertEqual((read(store, b"lock").value, read(store, b"other").was_found), (b"first", False))

    def test_a_refused_step_is_an_error_that_each_retry_gets(self) -> None:
        key = b"refused"
        steps = [{"set": {"key": key, "value": b"30"}}, {"increment": {"key": key, "amount": -50, "limit": 0}}]
        request = kv.TransactRequest(checks=[{"key": key, "condition": {"absent": True}}], then=steps)
        request.request_id = new_id()
        for store in self.stores:
            self.assertEqual(failure(store.Transact, request, "then[1]"), "FAILED_PRECONDITION/STEP_REFUSED")
            with self.assertRaises(grpc.RpcError) as caught:
                store.Transact(request, timeout=60)
            step = kv.RefusedStep()
            self.assertTrue(any(detail.Unpack(step) for detail in rpc_status.from_call(caught.exception).details))
            self.assertEqual(step, kv.RefusedStep(index=1, counter=30))
            self.assertNotEqual(read(store, key).value, b"30")
            # From now on a new execution would run `otherwise`.
            store.Set(kv.SetRequest(key=key, value=b"other"), timeout=60)

    def test_a_wrong_clock_is_named(self) -> None:
        for store in self.stores:
            for ahead, expected in ((3600, "FAILED_PRECONDITION/WRONG_CLOCK"), (-3600, "UNKNOWN/TOO_OLD")):
                self.assertEqual(failure(store.Increment, increment(b"clock", new_id(ahead)), "clock"), expected)
            self.assertFalse(read(store, b"clock").was_found)

    def test_a_malformed_id_is_refused(self) -> None:
        for store in self.stores:
            for text in ("order-17", new_id()[:-1], new_id() + "0", new_id()[:-1] + "g"):
                self.assertEqual(failure(store.Increment, increment(b"bad", text), "request_id"), "INVALID_ARGUMENT")

    def test_an_omitted_field_does_no_harm(self) -> None:
        key = b"omitted"
        touch, add = kv.TouchRequest(key=key), kv.IncrementRequest(key=key)
        for store in self.stores:
            version = store.Lock(kv.LockRequest(key=key, owner=b"7", ttl_ms=600_000), timeout=60).version
            for call, request, remedy in (
                (store.Touch, touch, "persist"),
                (store.Increment, add, "zero_allowed"),
                (store.Transact, kv.TransactRequest(then=[{"touch": touch}]), "persist"),
                (store.Transact, kv.TransactRequest(then=[{"increment": add}]), "zero_allowed"),
                (store.Transact, kv.TransactRequest(checks=[{"key": key}], then=[{"delete": {"key": key}}]), ""),
                (store.Lock, kv.LockRequest(key=key, owner=b"7"), ""),
                (store.Lock, kv.LockRequest(key=key, ttl_ms=1000), "owner"),
                (store.Delete, kv.DeleteRequest(key=key, condition={}), "condition"),
            ):
                self.assertEqual(failure(call, request, remedy), "INVALID_ARGUMENT", request)
            self.assertEqual(read(store, key).version, version)
            self.assertEqual(store.Increment(kv.IncrementRequest(key=key, zero_allowed=True), timeout=60).counter, 7)
            store.Touch(kv.TouchRequest(key=key, persist=True), timeout=60)
            self.assertEqual(read(store, key).ttl_ms_remaining, 0)


class DeadlineTests(unittest.TestCase):
    """Only the primary is left, and a stub must hear why its write fails before its own deadline."""

    def setUp(self) -> None:
        self.cluster = harness.Cluster(grpc=True, policy={"shards": 1}, etcd_members=1)
        self.addCleanup(self.cluster.close)
        harness.eventually("n1 leads", lambda: self.cluster.status()["shards"][0]["members"][:1] == ["n1"])
        self.store = connect(self, self.cluster, "n1")
        self.store.Increment(increment(b"orders", new_id()), timeout=60)

    def begin(self, seconds: float | None):
        return self.store.Increment.future(increment(b"orders", new_id()), timeout=seconds)

    def expect(self, words: str) -> None:
        calls = []
        for _ in range(7):
            calls.append(self.begin(2))
            time.sleep(0.2)
        # A busy machine may delay some of the answers.
        heard = [call for call in calls if call.code() == grpc.StatusCode.UNAVAILABLE and words in call.details()]
        self.assertGreater(len(heard), 3, [call.details() for call in calls])

    def test_a_refusal(self) -> None:
        self.cluster.kill("n2", "n3")
        harness.eventually("n1 refuses writes", lambda: "need 2 in-sync replicas" in self.begin(None).details())
        self.expect("need 2 in-sync replicas")

    def test_a_write_that_cannot_commit(self) -> None:
        self.cluster.etcd.kill("e1")
        self.cluster.kill("n2", "n3")
        # A write with a later deadline must not hold up the answers to those behind it.
        self.addCleanup(self.begin(20).cancel)
        self.expect("may or may not")


class RestartTests(unittest.TestCase):
    """On the reference cluster."""

    def test_no_id_runs_twice_and_new_ones_work_when_the_cluster_is_ready(self) -> None:
        with harness.Cluster(grpc=True) as cluster:
            requests = [increment(b"visits", new_id())]
            connect(self, cluster, "n1").Increment(requests[0], timeout=60)
            for number, exit_code in ((signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)):
                cluster.send(number)
                for name in cluster.nodes:
                    cluster.wait_for_exit(name, [exit_code])
                cluster.start()
                cluster.wait_ready()
                store = connect(self, cluster, "n2")
                fresh = increment(b"visits", new_id())
                self.assertEqual(store.Increment(fresh, timeout=60).counter, len(requests) + 1)
                for request in requests:
                    self.assertEqual(failure(store.Increment, request, "unknown"), "UNKNOWN/TOO_OLD")
                requests.append(fresh)
                self.assertEqual(int(read(store, b"visits").value), len(requests))


if __name__ == "__main__":
    unittest.main()
