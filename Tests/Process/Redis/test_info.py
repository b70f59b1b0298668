"""INFO tells the truth, and only what the token may know."""

from __future__ import annotations

import pytest
import redis
from harness import Cluster, eventually
from servers import connect
from wire import Wire


def counts(client: redis.Redis, database: int) -> tuple[int, int] | None:
    line = client.info("keyspace").get(f"db{database}")
    return line and (line["keys"], line["expires"])


@pytest.mark.parametrize("database", [3, 10])
def test_keys_are_counted_at_every_node(cluster: Cluster, database: int) -> None:
    if database == 10:
        cluster.run("redis", "shard", database)
    client = connect(cluster, db=database)
    client.flushdb()
    assert counts(client, database) is None
    for number in range(30):
        client.set(f"key{number}", 1, ex=1000 if number < 10 else None)
    # Messages, scripts and the pages of a large collection are no keys.
    client.publish("channel", "m")
    client.script_load("return 1")
    client.sadd("set", *range(5000))
    client.persist("key0")
    client.set("key1", 2)
    client.expire("key10", 1000)
    client.set("key11", "x" * 1000, ex=1000)
    client.delete("key2", "key12")
    assert [counts(connect(cluster, node), database) for node in cluster.nodes] == [(29, 9)] * 3
    client.pexpire("key3", 1)
    eventually("the expired key is not counted", lambda: counts(client, database) == (28, 8))


def test_a_token_sees_only_whole_databases(cluster: Cluster, client: redis.Redis) -> None:
    assert cluster.credentials
    client.set("cart:1", 1)
    connect(cluster, db=4).set("a", 1)
    for name, prefix, visible in (("part", "{db0}:cart:", []), ("whole", "{db4}:", ["db4"])):
        token = cluster.credentials.add_token(name, "read", prefix)
        with Wire(cluster) as wire:
            eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])  # noqa: B023
        assert list(connect(cluster, password=token).info("keyspace")) == visible


def test_clients_commands_memory_and_replicas(cluster: Cluster, client: redis.Redis) -> None:
    before = client.info()
    with Wire(cluster) as wire:
        wire.ask(*["GET a"] * 100)
        client.mset({f"large{number}": "x" * 100_000 for number in range(40)})
        during = client.info()
    assert during["total_connections_received"] == before["total_connections_received"] + 1
    assert during["total_commands_processed"] == before["total_commands_processed"] + 103
    assert during["used_memory_rss"] > 0 and during["used_memory"] > 4_000_000
    eventually("the client has left", lambda: client.info()["connected_clients"] < during["connected_clients"])
    assert during["connected_slaves"] == 2
    assert client.pipeline().info("server").info().get("a").execute()[1]["role"] == "master"


def test_the_fields_that_libraries_read(cluster: Cluster, client: redis.Redis) -> None:
    nodes = [connect(cluster, node) for node in cluster.nodes]

    def total(field: str) -> int:
        return sum(node.info("stats")[field] for node in nodes)

    info = client.info()
    # Redisson's map cache takes a server without `os` for Windows.
    assert info["os"].startswith("Linux ") and info["tcp_port"] == cluster.nodes["n1"].redis_port
    assert info["used_memory_peak"] >= info["used_memory"] and info["used_cpu_user"] > 0
    assert len({node.info("server")["run_id"] for node in nodes}) == 3
    hits, misses, expired = map(total, ("keyspace_hits", "keyspace_misses", "expired_keys"))
    client.set("a", 1)
    client.mget("a", "b", "c")
    assert total("keyspace_hits") > hits and total("keyspace_misses") >= misses + 2
    client.pexpire("a", 1)
    eventually("the key counts as expired", lambda: not client.exists("a") and total("expired_keys") > expired)
    with Wire(cluster) as wire:
        wire.ask("SUBSCRIBE a", "SUBSCRIBE b", "PSUBSCRIBE c*")
        eventually(
            "they count",
            lambda: [client.info("stats")[f"pubsub_{kind}"] for kind in ("channels", "patterns")] == [2, 1],
        )


def test_a_durable_node_reports_its_log(client: redis.Redis) -> None:
    assert client.info("persistence")["aof_enabled"] == 1
    assert client.config_get("append*") == {"appendonly": "yes", "appendfsync": "always"}
    assert int(client.config_get("maxclients")["maxclients"]) == client.info("clients")["maxclients"] > 0
    with Cluster(1, shard_map=[["n1"]], redis=True, etcd_members=0, disks=False) as in_memory:
        assert connect(in_memory).info("persistence")["aof_enabled"] == 0
        assert connect(in_memory).config_get("appendonly") == {"appendonly": "no"}


def test_client_list_shows_what_each_connection_does(cluster: Cluster, client: redis.Redis) -> None:
    def fields(name: str, *wanted: str) -> list[str]:
        line = next(line for line in client.client_list() if line["name"] == name)
        return [line[field] for field in wanted]

    with Wire(cluster) as subscriber, Wire(cluster) as writer, Wire(cluster) as waiter:
        subscriber.ask("HELLO 3 SETNAME subscriber", "SUBSCRIBE a", "SUBSCRIBE b", "PSUBSCRIBE c*")
        assert fields("subscriber", "flags", "sub", "psub", "multi", "resp") == ["P", "2", "1", "-1", "3"]
        writer.ask("CLIENT SETNAME writer", "CLIENT SETINFO LIB-NAME mine", "MULTI", "GET a", "GET b")
        assert fields("writer", "flags", "multi", "lib-name") == ["x", "2", "mine"]
        line = waiter.ask("CLIENT SETNAME waiter", "SELECT 5", "CLIENT INFO")[-1]
        own = dict(field.split("=") for field in line.split())
        assert (own["db"], own["flags"]) == ("5", "N")
        # valkey-py fails unless each of these is an integer.
        numbers = "id age idle db sub psub multi qbuf qbuf-free obl argv-mem oll omem tot-mem".split()
        assert all(int(own[name]) >= -1 for name in numbers)
        waiter.send("BLPOP absent 0")
        eventually("it waits", lambda: fields("waiter", "flags", "cmd") == ["b", "blpop"])
