"""TLS and tokens, as gRPC's own libraries bring them."""

from __future__ import annotations

import time
import unittest

import admin_pb2
import admin_pb2_grpc
import grpc
import kv_pb2 as kv
import kv_pb2_grpc
from cluster import Cluster
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)

DENIED = grpc.StatusCode.PERMISSION_DENIED
UNKNOWN_CALLER = grpc.StatusCode.UNAUTHENTICATED


class SecurityTests(unittest.TestCase):
    """n1 has one of the two shards, and asks n2 for the other one."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(2, [["n1"], ["n2"]], secure=True)
        cls.addClassCleanup(cls.cluster.close)
        cls.authority = cls.cluster.credentials.authority.read_bytes()

    def channel(self, token: str | None = None, certificate: str | None = None) -> grpc.Channel:
        files = {}
        if certificate:
            path = self.cluster.credentials.folder / certificate
            files = {
                "private_key": path.with_suffix(".key").read_bytes(),
                "certificate_chain": path.with_suffix(".pem").read_bytes(),
            }
        credentials = grpc.ssl_channel_credentials(self.authority, **files)
        if token:
            call = grpc.access_token_call_credentials(token)
            credentials = grpc.composite_channel_credentials(credentials, call)
        channel = grpc.secure_channel(self.cluster.targets["n1"], credentials)
        self.addCleanup(channel.close)
        return channel

    def store(self, token: str | None = None, certificate: str | None = None) -> kv_pb2_grpc.KvStub:
        return kv_pb2_grpc.KvStub(self.channel(token, certificate))

    def assert_refused(self, code: grpc.StatusCode, reason: str, call, request) -> None:
        with self.assertRaises(grpc.RpcError) as caught:
            call(request, timeout=10)
        self.assertEqual(caught.exception.code(), code, caught.exception.details())
        self.assertIn(reason, caught.exception.details())

    def test_tokens_allow_what_they_say(self) -> None:
        writer, reader = (
            self.store(self.cluster.credentials.tokens["write"]),
            self.store(self.cluster.credentials.tokens["read"]),
        )
        missing, wrong = self.store(), self.store("shardkv_" + 64 * "0")
        for number in range(10):
            # Of both nodes.
            key = b"key %d" % number
            get, write = kv.GetRequest(key=key), kv.SetRequest(key=key, value=b"red")
            writer.Set(write, timeout=10)
            self.assertEqual(reader.Get(get, timeout=10).value, b"red")
            self.assert_refused(DENIED, "needs the permission write, and this caller has read", reader.Set, write)
            self.assert_refused(DENIED, "needs the permission write", reader.Delete, kv.DeleteRequest(key=key))
            self.assertEqual(writer.Get(get, timeout=10).value, b"red")
            for call, request in ((missing.Get, get), (missing.Set, write)):
                self.assert_refused(UNKNOWN_CALLER, "the client has sent no token", call, request)
            for call, request in ((wrong.Get, get), (wrong.Set, write)):
                self.assert_refused(UNKNOWN_CALLER, "n1 does not know the token", call, request)
        for shard in (1, 2):
            contents = kv.GetShardContentsRequest(shard=shard)
            self.assertTrue(reader.GetShardContents(contents, timeout=10).values)
            operator = self.store(self.cluster.credentials.tokens["administer"])
            self.assert_refused(DENIED, "needs the permission read", operator.GetShardContents, contents)
        admin = admin_pb2_grpc.AdminServiceStub(self.channel())
        self.assert_refused(UNKNOWN_CALLER, "needs a token", admin.GetStatus, admin_pb2.GetStatusRequest())

    def test_each_call_of_a_connection_has_its_own_token(self) -> None:
        channel, get = self.channel(), kv.GetRequest(key=b"k")
        store, admin = kv_pb2_grpc.KvStub(channel), admin_pb2_grpc.AdminServiceStub(channel)
        bearer = {
            name: [("authorization", "Bearer " + token)] for name, token in self.cluster.credentials.tokens.items()
        }
        recover = admin_pb2.RecoverRequest(shard=1, without="n2")
        admin.Recover(recover, timeout=10, metadata=bearer["administer"])
        store.Get(get, timeout=10, metadata=bearer["read"])
        self.assert_refused(UNKNOWN_CALLER, "no token", store.Get, get)
        self.assert_refused(UNKNOWN_CALLER, "no token", admin.Recover, recover)

    def test_a_reader_neither_takes_nor_reads_the_result_of_a_writers_id(self) -> None:
        writer, reader = (self.store(self.cluster.credentials.tokens[name]) for name in ("write", "read"))
        # Both nodes have some of these databases.
        for database in range(4):
            call = kv.CallId(client=database + 1, began_ms=int(time.time() * 1000))
            run = kv.RunRequest(database=database, commands=b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n", call=call)
            for _ in range(2):
                self.assertIn(b"-NOPERM", reader.Run(run, timeout=10).value)
                self.assertEqual(writer.Run(run, timeout=10).value, b":1\r\n")

    def test_certificates_count_as_tokens_do(self) -> None:
        store = self.store(certificate="web")
        self.assertFalse(store.Get(kv.GetRequest(key=b"none"), timeout=10).was_found)
        self.assert_refused(DENIED, "this caller has read", store.Set, kv.SetRequest(key=b"k"))

    def test_health_and_reflection_need_no_token(self) -> None:
        health = health_pb2_grpc.HealthStub(self.channel())
        answer = health.Check(health_pb2.HealthCheckRequest(), timeout=10)
        self.assertEqual(answer.status, health_pb2.HealthCheckResponse.SERVING)
        self.assertIn("kv.Kv", ProtoReflectionDescriptorDatabase(self.channel()).get_services())

    def test_without_tls_only_health_is_told(self) -> None:
        with grpc.insecure_channel(self.cluster.targets["n1"]) as channel:
            bearer = [("authorization", "Bearer " + self.cluster.credentials.tokens["read"])]
            with self.assertRaises(grpc.RpcError) as caught:
                kv_pb2_grpc.KvStub(channel).Get(kv.GetRequest(key=b"k"), timeout=10, metadata=bearer)
            self.assertIn("the server requires TLS on this port", caught.exception.details())
            answer = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=10)
            self.assertEqual(answer.status, health_pb2.HealthCheckResponse.SERVING)


if __name__ == "__main__":
    unittest.main()
