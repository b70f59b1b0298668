"""The gRPC port as programs meet it that know nothing of ShardKV."""

from __future__ import annotations

import os
import re
import secrets
import signal
import subprocess
import tempfile
import time
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import admin_pb2
import admin_pb2_grpc
import grpc
import kv_pb2 as kv
import kv_pb2_grpc
import pytest
from cluster import Cluster
from google.protobuf.descriptor_pool import DescriptorPool
from google.rpc import error_details_pb2
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)
from grpc_status import rpc_status
from harness import require_tool


class ClusterTest(unittest.TestCase):
    """Each shard has two of the three nodes, but for one that n3 has alone."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(3, [["n1", "n2"], ["n2", "n3"], ["n3"], ["n1", "n3"]])
        cls.addClassCleanup(cls.cluster.close)
        cls.channels = {
            node: grpc.insecure_channel(target, [("grpc.max_receive_message_length", -1)])
            for node, target in cls.cluster.targets.items()
        }
        for channel in cls.channels.values():
            cls.addClassCleanup(channel.close)
        cls.stores = {node: kv_pb2_grpc.KvStub(channel) for node, channel in cls.channels.items()}

    def assert_fails(self, code: grpc.StatusCode, call, request, **options) -> grpc.RpcError:
        with self.assertRaises(grpc.RpcError) as caught:
            call(request, **options)
        self.assertEqual(caught.exception.code(), code, caught.exception.details())
        return caught.exception


class StoreTests(ClusterTest):
    @pytest.mark.core
    def test_every_node_answers_for_the_whole_cluster(self) -> None:
        keys = [f"key {number}".encode() for number in range(40)]
        for node, store in self.stores.items():
            for key in keys:
                store.Set(kv.SetRequest(key=key, value=node.encode() + key), timeout=60)
            for other in self.stores.values():
                for key in keys:
                    answer = other.Get(kv.GetRequest(key=key), timeout=60)
                    self.assertEqual((answer.was_found, answer.value), (True, node.encode() + key))
        self.stores["n1"].Delete(kv.DeleteRequest(key=keys[0]), timeout=60)
        for store in self.stores.values():
            self.assertFalse(store.Get(kv.GetRequest(key=keys[0]), timeout=60).was_found)

    @pytest.mark.core
    def test_shardkv_sees_the_same(self) -> None:
        self.stores["n2"].Set(kv.SetRequest(key=b"seen", value=b"by all"), timeout=60)
        self.assertEqual(self.cluster.run("get", "seen", "--timeout", "60s").strip(), "by all")

    def test_conditions_and_versions(self) -> None:
        store = self.stores["n2"]
        request = kv.SetRequest(key=b"lock", value=b"mine", condition={"absent": True}, with_version=True)
        first = store.Set(request, timeout=60)
        self.assertFalse(first.condition_failed)
        second = store.Set(request, timeout=60)
        self.assertTrue(second.condition_failed)
        self.assertEqual(second.version, first.version)
        held = store.Get(kv.GetRequest(key=b"lock", with_metadata=True), timeout=60)
        self.assertEqual(held.version, first.version)
        deleted = store.Delete(kv.DeleteRequest(key=b"lock", condition={"version": held.version}), timeout=60)
        self.assertFalse(deleted.condition_failed)

    def test_a_call_with_an_id_takes_effect_once(self) -> None:
        call = kv.CallId(client=secrets.randbits(64), began_ms=int(time.time() * 1000))
        request = kv.SetRequest(key=b"once", value=b"mine", condition={"absent": True}, with_version=True, call=call)
        answers = [store.Set(request, timeout=60) for store in self.stores.values()]
        self.assertFalse(answers[0].condition_failed)
        self.assertEqual(answers, [answers[0]] * 3)

    def test_large_values(self) -> None:
        value = os.urandom(20 << 20)
        self.stores["n1"].Set(kv.SetRequest(key=b"large", value=value), timeout=30)
        for store in self.stores.values():
            self.assertEqual(store.Get(kv.GetRequest(key=b"large"), timeout=30).value, value)

    @pytest.mark.core
    def test_the_pages_of_a_shard_fit_together(self) -> None:
        for number in range(100):
            self.stores["n1"].Set(kv.SetRequest(key=b"page %d" % number, value=b"x"), timeout=60)
        keys: set[bytes] = set()
        for shard in range(1, 5):
            request = kv.GetShardContentsRequest(shard=shard, max_page_bytes=100)
            while True:
                # Any node goes on where another one has begun.
                for store in self.stores.values():
                    page = store.GetShardContents(request, timeout=60)
                    keys |= {record.key for record in page.values}
                    request.page_token = page.next_page_token
                    if not page.next_page_token:
                        break
                if not page.next_page_token:
                    break
        self.assertLessEqual({b"page %d" % number for number in range(100)}, keys)

    def test_many_at_a_time(self) -> None:
        store = self.stores["n3"]
        store.Set(kv.SetRequest(key=b"hot", value=b"1"), timeout=60)
        with ThreadPoolExecutor(32) as pool:
            answers = pool.map(lambda _: store.Get(kv.GetRequest(key=b"hot"), timeout=30), range(3000))
            self.assertEqual({answer.value for answer in answers}, {b"1"})


class ErrorTests(ClusterTest):
    def test_statuses(self) -> None:
        store = self.stores["n1"]
        invalid = grpc.StatusCode.INVALID_ARGUMENT
        self.assert_fails(invalid, store.Get, kv.GetRequest())
        self.assert_fails(invalid, store.Set, kv.SetRequest(key=b"k", ttl_ms=-1))
        self.assert_fails(invalid, store.GetShardContents, kv.GetShardContentsRequest(shard=9))
        self.assert_fails(invalid, store.GetShardContents, kv.GetShardContentsRequest(shard=1, page_token=b"n9\0a"))
        admin = admin_pb2_grpc.AdminServiceStub(self.channels["n1"])
        self.assert_fails(grpc.StatusCode.UNAUTHENTICATED, admin.Recover, admin_pb2.RecoverRequest(shard=1))
        for path in ("/kv.PeerService/Store", "/kv.Kv/GetStatus", "/kv.AdminService/Get"):
            self.assert_fails(grpc.StatusCode.UNIMPLEMENTED, self.channels["n1"].unary_unary(path), b"")

    def test_the_reason_is_in_the_details(self) -> None:
        request = kv.SetRequest(key=b"k", value=bytes(70 << 20))
        error = self.assert_fails(grpc.StatusCode.RESOURCE_EXHAUSTED, self.stores["n1"].Set, request)
        info = error_details_pb2.ErrorInfo()
        self.assertTrue(rpc_status.from_call(error).details[0].Unpack(info))
        self.assertEqual((info.reason, info.domain), ("TOO_LARGE", "shardkv"))


class ServiceTests(ClusterTest):
    def test_reflection_describes_the_service(self) -> None:
        database = ProtoReflectionDescriptorDatabase(self.channels["n1"])
        services = {name for name in database.get_services() if not name.startswith("grpc.reflection.")}
        self.assertEqual(services, {"kv.Kv", "kv.AdminService", "grpc.health.v1.Health"})
        pool = DescriptorPool(database)
        methods = [method.name for method in pool.FindServiceByName("kv.Kv").methods]
        self.assertEqual(methods, [method.name for method in kv.DESCRIPTOR.services_by_name["Kv"].methods])
        self.assertIn("key", pool.FindMessageTypeByName("kv.GetRequest").fields_by_name)
        self.assertEqual(set(pool.FindServiceByName("grpc.health.v1.Health").methods_by_name), {"Check", "Watch"})
        with self.assertRaises(KeyError):
            pool.FindMessageTypeByName("kv.Nothing")

    def test_connections_show_in_the_metrics(self) -> None:
        def count() -> int:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with opener.open(self.cluster.nodes["n1"].admin_url("/metrics"), timeout=20) as answer:
                return int(re.findall(r"^shardkv_connections (\d+)$", answer.read().decode(), re.MULTILINE)[0])

        before = count()
        for _ in range(50):
            channel = grpc.insecure_channel(self.cluster.targets["n1"], [("grpc.use_local_subchannel_pool", 1)])
            self.addCleanup(channel.close)
            grpc.channel_ready_future(channel).result(20)
        # Other connections may end meanwhile.
        self.assertGreater(count(), before + 40)

    def test_reflection_describes_itself_and_the_details_of_errors(self) -> None:
        database = ProtoReflectionDescriptorDatabase(self.channels["n1"])
        pool = DescriptorPool(database)
        own = [f"grpc.reflection.{version}.ServerReflection" for version in ("v1", "v1alpha")]
        for name in [*database.get_services(), *own]:
            self.assertTrue(pool.FindServiceByName(name).methods)
        self.assertEqual(pool.FindMessageTypeByName("google.rpc.ErrorInfo").fields_by_name["reason"].number, 1)
        delay = pool.FindMessageTypeByName("google.rpc.RetryInfo").fields_by_name["retry_delay"]
        self.assertEqual(delay.message_type.full_name, "google.protobuf.Duration")

    def test_the_admin_service_has_the_status_of_any_node(self) -> None:
        admin = admin_pb2_grpc.AdminServiceStub(self.channels["n1"])
        self.assertEqual(admin.GetStatus(admin_pb2.GetStatusRequest(), timeout=60).node, "n1")
        self.assertEqual(admin.GetStatus(admin_pb2.GetStatusRequest(node="n3"), timeout=60).node, "n3")

    def test_gzip(self) -> None:
        store, gzip = self.stores["n1"], {"compression": grpc.Compression.Gzip, "timeout": 30}
        values = {b"gzip %d" % number: b"%d" % number * 50_000 for number in range(20)}
        for call in [store.Set.future(kv.SetRequest(key=key, value=value), **gzip) for key, value in values.items()]:
            call.result()
        for key, value in values.items():
            self.assertEqual(store.Get(kv.GetRequest(key=key), **gzip).value, value)
        bomb = kv.SetRequest(key=b"bomb", value=bytes(70 << 20))
        error = self.assert_fails(grpc.StatusCode.RESOURCE_EXHAUSTED, store.Set, bomb, **gzip)
        self.assertIn("after decompression", error.details())
        other = kv.SetRequest(key=b"other", value=bytes(1000))
        self.assert_fails(grpc.StatusCode.UNIMPLEMENTED, store.Set, other, compression=grpc.Compression.Deflate)

    def test_h2load(self) -> None:
        self.stores["n1"].Set(kv.SetRequest(key=b"k", value=b"v"), timeout=10)
        message = kv.GetRequest(key=b"k").SerializeToString()
        with tempfile.NamedTemporaryFile() as body:
            body.write(bytes(1) + len(message).to_bytes(4, "big") + message)
            body.flush()
            url = f"http://{self.cluster.targets['n1']}/kv.Kv/Get"
            headers = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
            # Many connections, then many streams. Both at once are a flood, whose streams a slow node may refuse.
            for shape in (["-c50", "-m16"], ["-c1", "-m100"]):
                command = [require_tool("h2load"), "-n10000", *shape, "-d", body.name, *headers, url]
                report = subprocess.run(command, check=True, capture_output=True, text=True).stdout
                self.assertIn("10000 succeeded, 0 failed, 0 errored", report)


class FailureTests(ClusterTest):
    def test_a_node_that_leaves_says_so_and_others_go_on(self) -> None:
        health = health_pb2_grpc.HealthStub(self.channels["n1"])
        states = health.Watch(health_pb2.HealthCheckRequest(service="kv.Kv"), timeout=120)
        while next(states).status != health_pb2.HealthCheckResponse.SERVING:
            pass
        self.assert_fails(grpc.StatusCode.NOT_FOUND, health.Check, health_pb2.HealthCheckRequest(service="none"))
        keys = [b"kept %d" % number for number in range(30)]
        for key in keys:
            self.stores["n1"].Set(kv.SetRequest(key=key, value=key), timeout=10)
        self.cluster.send(signal.SIGTERM, "n1")
        self.assertEqual(next(states).status, health_pb2.HealthCheckResponse.NOT_SERVING)
        self.assertEqual(self.cluster.nodes["n1"].process.finish(60), 0)
        for key in keys:
            self.assertEqual(self.stores["n2"].Get(kv.GetRequest(key=key), timeout=10).value, key)
            self.stores["n2"].Set(kv.SetRequest(key=key, value=b"new"), timeout=10)


class RestartTests(unittest.TestCase):
    def test_calls_under_way_are_answered_before_a_node_ends(self) -> None:
        cluster = Cluster(2, [["n1"]])
        self.addCleanup(cluster.close)
        channel = grpc.insecure_channel(cluster.targets["n2"])
        self.addCleanup(channel.close)
        store = kv_pb2_grpc.KvStub(channel)
        store.Set(kv.SetRequest(key=b"first"), timeout=10)
        cluster.send(signal.SIGSTOP, "n1")
        calls = [store.Set.future(kv.SetRequest(key=b"key %d" % number), timeout=20) for number in range(10)]
        # n2 has the calls when it answers a later one.
        health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=10)
        cluster.send(signal.SIGTERM, "n2")
        # Longer than a node waits for clients to which it owes nothing.
        time.sleep(1.5)
        cluster.send(signal.SIGCONT, "n1")
        self.assertEqual([call.exception() for call in calls], [None] * 10)
        self.assertEqual(cluster.nodes["n2"].process.finish(60), 0)


class KilledTests(ClusterTest):
    def test_calls_survive_a_killed_node(self) -> None:
        keys = [b"kept %d" % number for number in range(30)]
        for key in keys:
            self.stores["n2"].Set(kv.SetRequest(key=key, value=key), timeout=10)
        shard_contents = kv.GetShardContentsRequest(shard=3, max_page_bytes=1 << 20)
        alone = {record.key for record in self.stores["n1"].GetShardContents(shard_contents, timeout=10).values}
        self.cluster.kill("n3")
        for key in set(keys) - alone:
            self.assertEqual(self.stores["n1"].Get(kv.GetRequest(key=key), timeout=30).value, key)
            self.stores["n1"].Set(kv.SetRequest(key=key, value=b"new"), timeout=30)
        lost = kv.GetRequest(key=next(iter(alone)))
        with self.assertRaises(grpc.RpcError) as caught:
            self.stores["n1"].Get(lost, timeout=3)
        codes = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
        self.assertIn(caught.exception.code(), codes)


if __name__ == "__main__":
    unittest.main()
