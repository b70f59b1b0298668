"""A selected Redis database, before, during and after `shardkv redis shard`. Each test has a database of its own."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from fakes import Answer, FakeCluster, Refusal, Request, patient
from harness import Cluster, call
from servers import BINARY

from shardkv import (
    AsyncClient,
    BatchError,
    BeginAgainError,
    Client,
    Do,
    If,
    InvalidArgumentError,
    LockTimeoutError,
    Reason,
    ShardKVError,
    StatusCode,
    Watch,
    kv_pb2,
)
from shardkv.frames import Method
from shardkv.keyspaces import Keyspace

MARKED = b"\xffRDS\x01 looks like a collection"


@pytest.fixture(scope="module")
def servers() -> Iterator[Cluster]:
    if not BINARY:
        pytest.skip("SHARDKV_BINARY does not name the server's program")
    with Cluster(policy={"shards": 4}, etcd_members=0, start=False) as cluster:
        assert cluster.credentials
        cluster.credentials.add_token("sessions", "read,write", "{db2}:session:")
        cluster.credentials.add_token("writer", "write")
        cluster.start()
        cluster.wait_ready()
        yield cluster


def arguments(cluster: Cluster, database: int | None, token: str | None = None, **changes: Any) -> dict[str, Any]:
    credentials = cluster.credentials
    assert credentials
    secret = credentials.tokens[token] if token else credentials.token
    options = patient(tls=credentials.authority, token=secret, **changes)
    return {"cluster": cluster.url, "database": database, "options": options}


def shard(cluster: Cluster, database: int) -> None:
    cluster.run("redis", "shard", database, "--yes")


def use_every_call(client: Client, number: int) -> None:
    """Works on keys that begin with "session:". `number` counts the calls of this function, from 1."""
    assert client.set_if_absent("session:a", MARKED)
    assert client.get("session:a") == client.get_and_touch("session:a", 600) == MARKED
    assert (entry := client.get_entry("session:a")) and entry.value == MARKED
    assert client.compare_and_set("session:a", MARKED, MARKED) and client.touch("session:a", 600, if_value=MARKED)
    assert client.get_and_set("session:a", MARKED) == MARKED
    items = {(item.key, item.value, item.size) for item in client.scan("session:a")}
    assert items == {(b"session:a", MARKED, len(MARKED))}
    assert client.get_and_delete("session:a") == MARKED
    assert not client.exists("session:a") and not client.delete("session:a")
    assert client.increment("session:count") == number

    values = {f"session:many:{index}": MARKED for index in range(8)}
    client.set_many(values)
    assert client.get_many([*values, "session:a"]) == values
    assert client.delete_many(values) == len(values)

    with client.lock("session:{t}lock", ttl=60, owner=MARKED) as lock:
        steps = [Do.increment("session:{t}count"), Do.set("session:{t}x", MARKED), Do.get("session:{t}x")]
        assert client.transact([lock.still_held], then=steps).results[::2] == [number, MARKED]


def is_reset_before(value: bytes, watch: Watch) -> bool:
    was_reset = False
    while True:
        try:
            change = watch.next(60)
        except BeginAgainError:
            was_reset = True
            continue
        assert change and change.key.startswith(b"session:")
        if (change.key, change.value) == (b"session:w", value):
            return was_reset


@pytest.mark.parametrize(
    ("database", "token", "replicate"), [(1, None, False), (2, "sessions", False), (3, None, True)]
)
def test_every_call_keeps_working(servers: Cluster, database: int, token: str | None, replicate: bool) -> None:
    with (
        Client(**arguments(servers, database, token, replicate=replicate)) as client,
        Client(**arguments(servers, database)) as operator,
        ThreadPoolExecutor() as pool,
    ):
        watches = [client.watch("session:w"), client.watch("session:", prefix=True)]

        def announce(value: bytes) -> list[bool]:
            operator.set("other", value)
            client.set("session:w", value)
            return [is_reset_before(value, watch) for watch in watches]

        assert announce(b"before") == [False, False]
        with client.lock("session:held", ttl=120) as held:
            use_every_call(client, number := 1)
            sharding, is_over = pool.submit(shard, servers, database), False
            while not is_over:
                is_over = sharding.done()
                use_every_call(client, number := number + 1)
            sharding.result()
            assert client.transact([held.still_held])
            with pytest.raises(LockTimeoutError):
                operator.lock("session:held", wait=0).acquire()
        with operator.lock("session:held") as later:
            assert later.token > held.token
        assert announce(b"after") == [True, True]
        names = {item.key for item in client.scan("session:", values=False)}
        assert names == {b"session:w", b"session:count", b"session:{t}count", b"session:{t}x"}


async def test_the_async_client_follows_a_cutover_in_each_kind_of_call(servers: Cluster) -> None:
    """Each client meets the cutover in another kind of call."""
    clients = [AsyncClient(**arguments(servers, 4)) for _ in range(8)]
    reader, writer, batch_reader, batch_writer, scanner, watcher, holder, waiter = clients
    values = {f"page:{index}": b"v" * 100_000 for index in range(24)}
    try:
        await batch_writer.set_many(values)
        for client in clients:
            await client.increment("count")
        scan = scanner.scan("page:")
        scanned = [await anext(scan)]
        watch = await watcher.watch("news")
        change = asyncio.create_task(watch.next())
        lock = await holder.lock("lock", ttl=20).acquire()
        waiting = asyncio.create_task(waiter.lock("lock").acquire())

        await asyncio.to_thread(shard, servers, 4)

        assert await writer.increment("count") == len(clients) + 1
        await batch_writer.set_many({"a": "1", "b": "2"})
        assert await batch_reader.get_many(["a", "b", "c"]) == {"a": b"1", "b": b"2"}
        scanned += [item async for item in scan]
        assert {item.key.decode() for item in scanned} == set(values) and len(scanned) > len(values)
        with pytest.raises(BeginAgainError):
            await change

        copied = await reader.get_entry("lock")
        assert copied
        renewal = await (await watcher.watch("lock", after=copied.version)).next(60)
        assert renewal and renewal.value == lock.owner and not waiting.done()
        await lock.release()
        successor = await waiting
        assert successor.token > lock.token
        await successor.release()
    finally:
        for client in clients:
            await client.close()


def test_what_each_layout_refuses(servers: Cluster) -> None:
    def reason_for(record: str) -> Reason:
        with pytest.raises(ShardKVError) as read:
            raw.get(record)
        with pytest.raises(ShardKVError) as written:
            raw.set(record, "2")
        assert read.value.is_wrong_layout and written.value.is_wrong_layout and not written.value.is_indeterminate
        return written.value.reason

    with Client(**arguments(servers, 5)) as client, Client(**arguments(servers, None)) as raw:
        (version,) = client.transact([If.absent("b")], then=[Do.set("a", "1")]).results
        raw.set("{db5}:hash", b"\xffRDS\x01")
        with pytest.raises(ShardKVError, match=r"FAILED_PRECONDITION.*Redis collection"):
            client.get("hash")
        with pytest.raises(BatchError) as batch:
            client.get_many(["a", "hash"])
        assert (batch.value.values, list(batch.value.failures)) == ({"a": b"1"}, ["hash"])
        assert client.delete("hash")
        assert reason_for("{db5.15495}:a") is Reason.UNSHARDED_DATABASE

        shard(servers, 5)
        with pytest.raises(InvalidArgumentError, match="one hash slot"):
            client.transact([If.absent("b")], then=[Do.set("a", "2")])
        assert reason_for("{db5}:a") is Reason.SHARDED_DATABASE
        assert raw.get("{db5.15495}:a") == b"1"
        assert next(client.watch("a", after=version)).value == b"1"
        for watch in (client.watch("b", after=version), client.watch("a", prefix=True, after=version)):
            with pytest.raises(BeginAgainError):
                next(watch)


def test_a_token_that_may_only_write_and_the_shell(servers: Cluster) -> None:
    shard(servers, 6)
    with Client(**arguments(servers, 6, "writer")) as client:
        client.set("greeting", "hello")
    shell = [sys.executable, "-m", "shardkv", "shell", "--url", servers.url, "--timeout", "60s", "--database", 6]
    assert "hello" in call(*shell, given="get greeting\n", environment=servers.environment)


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
def test_a_sharded_database_does_not_need_the_shard_of_its_layout() -> None:
    with Cluster(2, shard_map=[["n1"], ["n2"]], hash_tags=True, etcd_members=0) as cluster:
        earlier, later = (cluster.enter_context(Client(**arguments(cluster, 0))) for _ in range(2))
        shard_map = earlier.connect()
        assert shard_map.shard_of(b"{db0}") == 2
        assert shard_map.shard_of(Keyspace(0, True).record(b"cart")) == 1
        earlier.set("cart", "1")
        shard(cluster, 0)
        cluster.kill("n2")
        assert later.get("cart") == b"1"
        with pytest.raises(ShardKVError) as outage:
            earlier.get("cart", timeout=0.5)
        assert outage.value.may_pass
        assert earlier.get("cart") == b"1"


async def test_the_repeated_call_gets_only_the_time_that_remains(cluster: FakeCluster) -> None:
    async def script(request: Request) -> Answer:
        if request.method is Method.INCREMENT and request.message.key == b"{db0}:a":
            await asyncio.sleep(0.1)
            return Refusal(StatusCode.FAILED_PRECONDITION, Reason.SHARDED_DATABASE)
        return kv_pb2.WriteResponse(counter=1).SerializeToString()

    async with cluster, cluster.client(database=0) as client:
        for name in ("n1", "n2", "n3"):
            cluster[name].script = script
        assert await client.increment("a") == 1
    refused, repeated = cluster.requests(Method.INCREMENT)
    assert repeated.message.key == b"{db0.15495}:a"
    assert repeated.timeout_ms < refused.timeout_ms - 50


@pytest.mark.parametrize(
    ("number", "error"), [(-1, InvalidArgumentError), (16, InvalidArgumentError), ("0", TypeError)]
)
def test_a_wrong_number(number: Any, error: type[Exception]) -> None:
    for kind in (Client, AsyncClient):
        with pytest.raises(error):
            kind("shardkv://127.0.0.1:1", database=number)
