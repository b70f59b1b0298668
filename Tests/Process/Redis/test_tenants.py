"""A token that is limited to a database stays in it."""

from __future__ import annotations

from pathlib import Path

import pytest
from harness import Cluster, eventually
from servers import connect, transact
from wire import Wire

from shardkv import Client, Options, ShardKVError


def add_tenant(cluster: Cluster, name: str, *prefixes: str) -> str:
    """Returns a token that all nodes know."""
    assert cluster.credentials
    token = cluster.credentials.add_token(name, "read,write", *prefixes)
    for node in cluster.nodes:
        with Wire(cluster, node) as wire:
            eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])
    return token


def native(cluster: Cluster, token: str) -> Client:
    assert cluster.credentials
    return Client(cluster.url, options=Options(tls=cluster.credentials.context(), token=token))


def test_a_token_writes_only_keys_that_count_for_its_database(cluster: Cluster) -> None:
    assert cluster.credentials
    token = add_tenant(cluster, "odd-keys", "{db2}:")
    with native(cluster, token) as tenant, native(cluster, cluster.credentials.token) as operator:
        tenant.set("{db2}:odd", "v")
        tenant.delete("{db2}:odd")
        with pytest.raises(ShardKVError, match="FAILED_PRECONDITION"):
            tenant.set("{db2.15495}:a", "v")
        for key in ("{db2.7", "{db2.", "{db2.}:k", "{db2.07}:k", "{db2.16384}:k", "{db02}:k", "{db2.*}:k"):
            with pytest.raises(ShardKVError, match="PERMISSION_DENIED"):
                tenant.set(key, "v")
            operator.set(key, "v")
            assert operator.get(key) == b"v"
            operator.delete(key)


@pytest.mark.parametrize("subscription", ["SUBSCRIBE logouts", "PSUBSCRIBE log*"])
def test_a_message_enters_only_the_databases_of_its_sender(cluster: Cluster, sharded: int, subscription: str) -> None:
    token = add_tenant(cluster, subscription.split()[0], "{db2}:", f"{{db{sharded}}}:")
    with Wire(cluster, "n1") as stranger, Wire(cluster, "n2") as neighbour, Wire(cluster, "n3") as unselected:
        stranger.ask(subscription)
        neighbour.ask("SELECT 2", subscription)
        unselected.ask(f"AUTH {token}", subscription)
        for database in (2, sharded):
            tenant = connect(cluster, db=database, password=token)
            assert tenant.publish("logouts", "own") == 2
            assert tenant.eval("return redis.call('publish', KEYS[1], 'own')", 1, "logouts") == 2
            assert connect(cluster, db=database).publish("logouts", "all") == 3
            assert stranger.read().endswith(" all]")
            for wire in (neighbour, unselected):
                assert [wire.read().split()[-1] for _ in range(3)] == ["own]", "own]", "all]"]
        for wire in (stranger, neighbour, unselected):
            wire.ask("RESET")


def test_nobody_publishes_the_events_of_the_server(cluster: Cluster) -> None:
    with Wire(cluster, "n2") as wire, connect(cluster) as operator:
        wire.ask("PSUBSCRIBE *")
        for channel in ("__keyevent@0__:expired", "__keyspace@0__:session", "+switch-master"):
            assert operator.publish(channel, "forged") == 0
            assert operator.eval("return redis.call('publish', KEYS[1], 'forged')", 1, channel) == 0
        operator.publish("news", "genuine")
        assert wire.read() == "[pmessage * news genuine]"


def test_a_limited_token_cannot_write_the_record_of_a_message(cluster: Cluster) -> None:
    token = add_tenant(cluster, "whole-tag", "{db2}")
    with native(cluster, token) as tenant, pytest.raises(ShardKVError, match="PERMISSION_DENIED"):
        tenant.set(b"{db2}!mlogouts" + bytes(13), "forged")


def test_the_log_has_no_refused_key(cluster: Cluster) -> None:
    def logs() -> str:
        return "".join(node.process.errors for node in cluster.nodes.values())

    token = add_tenant(cluster, "carts", "{db2}:cart:")
    with Wire(cluster) as wire:
        assert wire.ask(f"AUTH {token}", "SELECT 2", "SET planted-key planted-value")[-1] == "-NOPERM"
    eventually("the refusal is logged", lambda: '"carts" may not use a key or a channel of database 2' in logs())
    assert "planted" not in logs()


def test_only_an_administrator_ignores_a_layout(cluster: Cluster) -> None:
    add_tenant(cluster, "writer")
    assert transact(cluster, "{db12.15495}:a", "v", token="writer") == "PERMISSION_DENIED"


def test_the_prefix_of_all_slots_shows_only_keys_of_the_database(
    cluster: Cluster, sharded: int, tmp_path: Path
) -> None:
    token, slots = add_tenant(cluster, "scanner", f"{{db{sharded}}}:"), f"{{db{sharded}."
    token_file = tmp_path / "token"
    token_file.write_text(token)
    strays = [slots + rest for rest in ("7", "x}:secret", "07}:secret")]
    with connect(cluster, db=sharded) as operator, native(cluster, token) as tenant:
        operator.flushdb()
        operator.set("own", 1)
        for key in strays:
            cluster.run("set", key, "v")
        assert [item.key.partition(b"}")[2] for item in tenant.scan(slots)] == [b":own"]
        assert operator.keys() == [b"own"]
        watched = cluster.run("watch", "--prefix", slots, "--existing", "--count", 1, "--token-file", token_file)
        assert watched.strip().endswith(":own 1")
        limited = add_tenant(cluster, "carts", f"{{db{sharded}}}:cart:")
        operator.set("cart:1", 1)
        with Wire(cluster) as wire:
            wire.ask(f"AUTH {limited}", f"SELECT {sharded}")
            assert wire.ask("KEYS cart:*", "KEYS c*", "KEYS *") == ["[cart:1]", "-NOPERM", "-NOPERM"]
        token_file.write_text(limited)
        cluster.run("delete", "--prefix", "cart:", "--database", sharded, "--yes", "--token-file", token_file)
        assert operator.keys() == [b"own"]
        listed = cluster.run("keys", slots)
        for key in strays:
            assert key in listed
            cluster.run("delete", key)
        operator.flushdb()
