"""Nodes of this version and of the last release forward requests to each other.

The only shard has the primary n1 and the follower n2. n3 has no replica, so it forwards reads too.
"""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from direct import one_shard, transaction, wait_settled
from harness import Cluster, eventually
from harness.callers import CALLERS, Caller, RedisCaller, new_request_id

from shardkv import kv_pb2 as kv

OLDER_BINARY = os.environ.get("SHARDKV_OLDER_BINARY")
pytestmark = [
    pytest.mark.upgrade,
    pytest.mark.skipif(not OLDER_BINARY, reason="SHARDKV_OLDER_BINARY must name the last release"),
    pytest.mark.parametrize("node", ["n2", "n3"]),
]
RESPONSES = {"Get": kv.GetResponse, "Scan": kv.ScanResponse, "GetShardContents": kv.GetShardContentsResponse}


@pytest.fixture(scope="module", params=[["n1"], ["n2", "n3"]], ids=["to_older", "from_older"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    ports = {"secure": True, "grpc": True, "redis": True}
    with one_shard(shard_map=[["n1", "n2"]], start=False, **ports) as cluster:
        assert cluster.credentials
        cluster.credentials.add_token("app", "read,write", "app:", "{db0}:app:")
        for name in request.param:
            cluster.nodes[name].program = [Path(str(OLDER_BINARY))]
        cluster.start()
        wait_settled(cluster)

        def forwards() -> bool:
            with CALLERS["native"](cluster, "n3") as caller:
                return bool(caller.get("settled").code == "OK")

        eventually("n3 forwards", forwards)
        yield cluster


@pytest.fixture
def key() -> bytes:
    return f"app:{secrets.token_hex(8)}".encode()


def ask(caller: Caller, request: Any) -> Any:
    method = type(request).__name__.removesuffix("Request")
    caller.send_call(method, request.SerializeToString(), 30)
    answer = caller.answer()
    assert answer.code == "OK", answer
    return RESPONSES.get(method, kv.WriteResponse).FromString(answer.content)


@pytest.mark.parametrize("id_field", [None, "request_id", "call"])
@pytest.mark.parametrize("port", ["native", "grpc"])
def test_each_write_runs_once(cluster: Cluster, node: str, port: str, id_field: str | None, key: bytes) -> None:
    with CALLERS[port](cluster, node, "app") as caller, CALLERS[port](cluster, "n1", "app") as primary:

        def write(request: Any) -> Any:
            """Retries a write that has an id, at the same node and at the primary."""
            if id_field == "request_id":
                request.request_id = new_request_id().decode()
            elif id_field == "call":
                client, now = secrets.randbits(62) + 1, int(time.time() * 1000)
                request.call.CopyFrom(kv.CallId(client=client, number=1, first_open=1, began_ms=now))
            response = ask(caller, request)
            if id_field:
                assert ask(caller, request) == ask(primary, request) == response
            return response

        def stored() -> bytes | None:
            response = ask(primary, kv.GetRequest(key=key))
            return response.value if response.was_found else None

        absent = kv.Condition(absent=True)
        assert not write(kv.SetRequest(key=key, value=b"10", condition=absent)).condition_failed
        assert write(kv.SetRequest(key=key, value=b"20", condition=absent)).condition_failed
        assert write(kv.IncrementRequest(key=key, amount=2)).counter == 12
        assert write(transaction(kv.IncrementRequest(key=key, amount=3))).results[0].counter == 15
        assert write(kv.TouchRequest(key=key, ttl_ms=600_000, with_value=True)).value == stored() == b"15"
        assert write(kv.DeleteRequest(key=key, with_old_value=True)).value == b"15"
        assert stored() is None

        assert not write(kv.LockRequest(key=key, owner=b"first", ttl_ms=600_000)).condition_failed
        assert write(kv.LockRequest(key=key, owner=b"second", ttl_ms=600_000, wait_ms=50)).condition_failed
        assert stored() == b"first"
        assert not write(kv.DeleteRequest(key=key, condition=kv.Condition(value=b"first"))).condition_failed
        assert stored() is None


@pytest.mark.parametrize("port", ["native", "grpc"])
def test_reads_find_a_write(cluster: Cluster, node: str, port: str, key: bytes) -> None:
    with CALLERS[port](cluster, node, "app") as caller, CALLERS[port](cluster, node) as operator:
        assert not ask(caller, kv.GetRequest(key=key)).was_found
        version = ask(caller, kv.SetRequest(key=key, value=b"v", with_version=True)).version
        found = ask(caller, kv.GetRequest(key=key, with_metadata=True))
        assert (found.value, found.version) == (b"v", version)
        assert [(item.key, item.value) for item in ask(caller, kv.ScanRequest(prefix=key)).items] == [(key, b"v")]
        contents = ask(operator, kv.GetShardContentsRequest(shard=1))
        assert {item.key: item.value for item in contents.values}[key] == b"v"
        assert caller.get("settled").code == "PERMISSION_DENIED"


def test_redis_commands_run_once(cluster: Cluster, node: str, key: bytes) -> None:
    with RedisCaller(cluster, node, "app") as caller, RedisCaller(cluster, "n1") as primary:

        def increment_in_transaction() -> Any:
            assert [caller.ask("MULTI").content, caller.ask("INCR", key).content] == ["OK", "QUEUED"]
            return caller.ask("EXEC").content

        assert caller.ask("SET", key, 10).content == "OK"
        assert increment_in_transaction() == [11]
        assert caller.ask("EVAL", "return redis.call('INCR', KEYS[1])", 1, key).content == 12

        assert caller.ask("WATCH", key).content == "OK"
        assert increment_in_transaction() == [13]
        assert caller.ask("WATCH", key).content == "OK"
        assert primary.ask("INCR", key).content == 14
        assert increment_in_transaction() == []
        assert caller.ask("GET", key).content == primary.ask("GET", key).content == b"14"

        # Only the primary sees this key, so it must have learned the token's prefixes.
        assert caller.ask("EVAL", "return redis.call('SET', 'other', 1)", 0).code != "OK"
        assert primary.ask("EXISTS", "other").content == 0


def test_redis_scans(cluster: Cluster, node: str, key: bytes) -> None:
    """An older primary ignores the type, and does not say that its pages are in sequence."""
    strings = [b"%b:%04d" % (key, number) for number in range(2000)]
    with RedisCaller(cluster, node, "app") as caller:
        assert caller.ask("MSET", *(word for name in strings for word in (name, "a value"))).code == "OK"
        assert caller.ask("HSET", key, "field", "value").code == "OK"
        assert sorted(caller.ask("KEYS", key + b"*").content) == [key, *strings]
        for kind, expected in ("hash", [key]), ("string", strings):
            cursor, found = None, []
            while cursor != b"0":
                cursor, page = caller.ask("SCAN", cursor or 0, "MATCH", key + b"*", "TYPE", kind, "COUNT", 300).content
                found += page
            assert sorted(found) == expected
