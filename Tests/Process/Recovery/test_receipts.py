"""The replicating client on the reference cluster, with one shard."""

from __future__ import annotations

import json
import time

import pytest
from direct import ALL, Connection, call, read_all, restart_all
from harness import Cluster, SimulatedDisk, eventually

from shardkv import Client, Options
from shardkv import kv_pb2 as kv
from shardkv.frames import Method


def check_that_a_receipt_belongs_to_its_token(cluster: Cluster, other_token: str) -> None:
    def write() -> tuple[str, kv.ReplicateRequest] | None:
        """Returns None if a handover has changed the view meanwhile."""
        view = call(cluster, "n1", kv.GetViewRequest(shard=1))
        primary, follower, _ = (member.node for member in view.members)
        named = kv.CallId(client=time.time_ns(), number=1, first_open=1, began_ms=int(time.time() * 1000))
        request = kv.SetRequest(key=b"key", value=b"value", view=view.epoch, call=named, with_version=True)
        response = call(cluster, primary, request)
        copy = kv.ReplicateRequest(shard=1, write_method=Method.SET, write=request.SerializeToString())
        expected = kv.Receipt(view=view.epoch, version=response.version, response=response.SerializeToString())
        return (follower, copy) if call(cluster, follower, copy) == expected else None

    follower, copy = eventually("a follower sends a receipt", write, 30)
    with Connection(cluster, follower) as connection:
        connection.call(kv.AuthenticateRequest(token=other_token))
        assert not connection.call(copy).version


@pytest.mark.core
def test_replicated_writes_end_on_receipts_and_outlive_a_power_cut() -> None:
    with Cluster(policy={"shards": 1}, start=False) as cluster:
        credentials, disks = cluster.credentials, [SimulatedDisk(node) for node in cluster.nodes.values()]
        assert credentials
        other_token = credentials.add_token("other", "read,write")
        restart_all(cluster)
        check_that_a_receipt_belongs_to_its_token(cluster, other_token)

        load = ["--duration=2s", "--set-qps=100", "--get-qps=100", "--num-keys=5", "--ttl=none", "--timeout=30s"]
        summary = json.loads(cluster.run("stress", "--replicate", *load, "--json"))
        assert summary["sets_ended_on_receipts"] > 0
        cluster.run("set", "color", "green", "--if-absent", "--replicate", "--timeout=30s")
        assert cluster.run("delete", "key", "--get", "--replicate", "--timeout=30s").strip() == "value"

        options = Options(tls=credentials.context(), token=credentials.token, replicate=True, timeout=30)
        with Client(cluster.url, options=options) as client:
            for count in range(1, 51):
                client.increment("counter")
                assert client.get("counter") == b"%d" % count
            client.increment("counter")
            cluster.kill(*ALL)
        for disk in disks:
            disk.discard_unflushed()
        restart_all(cluster)
        assert read_all(cluster, "n1", [b"counter", b"color", b"key"]) == [b"51", b"green", None]
