"""Pipelines, transactions, malformed input and tokens."""

from __future__ import annotations

import ssl
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, eventually
from servers import connect
from wire import Wire, encode


@pytest.fixture
def wire(cluster: Cluster, client: redis.Redis) -> Iterator[Wire]:
    with Wire(cluster) as connected:
        yield connected


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
@pytest.mark.core
def test_a_pipeline_keeps_its_order_at_every_node(cluster: Cluster, client: redis.Redis, node: str) -> None:
    commands, expected = [], []
    for number in range(1, 301):
        commands += ["INCR a", "GET a"]
        expected += [f":{number}", str(number)]
        if number % 100 == 0:
            commands += ["SELECT 7", "GET a", "NOSUCH", "GET", "SELECT 0", "PING"]
            expected += ["+OK", "$-1", "-ERR", "-ERR", "+OK", "+PONG"]
    with Wire(cluster, node) as wire:
        assert wire.ask(*commands) == expected


def test_a_pipeline_larger_than_the_socket_buffers_is_sent_before_any_reply_is_read(wire: Wire) -> None:
    word = "x" * 100_000
    assert wire.ask(*[f"ECHO {word}"] * 300) == [word] * 300


def test_a_large_reply_between_writes(client: redis.Redis) -> None:
    value = b"v" * (3 << 20)
    pipeline = client.pipeline(transaction=False).set("big", value).incr("a").get("big").get("big").incr("a")
    assert pipeline.execute() == [True, 1, value, value, 2]


def test_commands_are_answered_after_the_client_stops_sending(wire: Wire) -> None:
    wire.send("SET a 1", "PING", "INCR a", "DBSIZE")
    wire.stop_sending()
    assert [wire.read() for _ in range(5)] == ["+OK", "+PONG", ":2", ":1", ""]


def test_inline_commands_and_single_bytes(wire: Wire) -> None:
    for byte in b"\r\n*0\r\nset 'a b' \"\\x41\\n\"\n" + encode("GET", "a b") + b"QUIT\r\n":
        wire.socket.sendall(bytes([byte]))
    assert [wire.read() for _ in range(4)] == ["+OK", "A\n", "+OK", ""]


@pytest.mark.parametrize(
    "garbage",
    [b"*x\r\n", b"*1\r\n:1\r\n", b"*1\r\n$-5\r\n", b"*1\r\n$400000000\r\n", b'get "a\n', b"a" * 70_000, b"POST /\r\n"],
    ids=range(7),
)
def test_malformed_input_ends_only_its_connection(wire: Wire, client: redis.Redis, garbage: bytes) -> None:
    wire.socket.sendall(encode("SET", "a", 1) + garbage)
    assert wire.read() == "+OK"
    assert wire.read().startswith("-LIMIT a command" if b"400000000" in garbage else "-ERR Protocol error")
    assert wire.read() == ""
    assert client.get("a") == b"1"


def test_a_client_that_never_reads_is_closed_at_the_memory_budget() -> None:
    options = {"max_connection_memory": "8MiB", "max_value_bytes": "1MiB"}
    own = Cluster(1, shard_map=[["n1"]], redis=True, etcd_members=0, options=options)
    with own, Wire(own) as greedy, Wire(own) as modest:
        with pytest.raises((ConnectionError, ssl.SSLError)):
            greedy.send(*["ECHO " + "x" * 100_000] * 500)
        assert modest.ask("SET a 1") == ["+OK"]
        too_long = "x" * ((1 << 20) + 1)
        assert modest.ask("INCR a", f"SET a {too_long}", "INCR a") == [":2", "-LIMIT", ":3"]


@pytest.mark.core
def test_hello_and_reset(wire: Wire) -> None:
    assert wire.ask("HELLO 4", "HELLO 3 AUTH default wrong", "GET a") == ["-NOPROTO", "-WRONGPASS", "$-1"]
    assert "proto :3" in wire.ask("HELLO 3 SETNAME me")[0]
    assert wire.ask("GET a", "CLIENT GETNAME", "SELECT 16") == ["_", "me", "-ERR"]
    assert wire.ask("RESET", "GET a") == ["+RESET", "-NOAUTH"]


@pytest.mark.core
def test_transactions(wire: Wire) -> None:
    assert wire.ask("EXEC", "DISCARD", "MULTI", "MULTI", "EXEC") == ["-ERR", "-ERR", "+OK", "-ERR", "[]"]
    assert wire.ask("MULTI", "SET a 1", "UNWATCH", "PING", "INCR a", "EXEC")[-1] == "[+OK +OK +PONG :2]"
    for refused, code in {"NOSUCH": "-ERR", "GET": "-ERR", "KEYS *": "-LIMIT", "SELECT 1": "-LIMIT"}.items():
        assert wire.ask("MULTI", "INCR a", refused, "EXEC", "GET a")[2:] == [code, "-EXECABORT", "2"]
    assert wire.ask("MULTI", "SELECT 7", "DISCARD", "GET a")[-1] == "2"
    assert wire.ask("MULTI", "SELECT 7", "GET a", "EXEC", "GET a")[-2:] == ["[+OK $-1]", "$-1"]


@pytest.mark.core
def test_watch(wire: Wire, client: redis.Redis) -> None:
    assert wire.ask("WATCH a b", "MULTI", "INCR a", "EXEC", "WATCH a")[-2] == "[:1]"
    client.set("a", 1)
    assert wire.ask("WATCH a", "MULTI", "INCR a", "EXEC", "MULTI", "INCR a", "EXEC")[3::3] == ["*-1", "[:2]"]
    assert wire.ask("WATCH a", "DEL a", "MULTI", "EXEC")[-1] == "*-1"
    assert wire.ask("WATCH a new", "SET other 1", "DEL other a new", "MULTI", "EXEC")[-1] == "[]"
    for key in ("a", "new"):
        assert wire.ask(f"WATCH {key}", f"SET {key} 1", f"DEL {key}", "MULTI", "EXEC")[-1] == "*-1"
    for calls, reply in [
        ("redis.call('set', 'new', 1) redis.call('del', 'new')", "*-1"),
        ("redis.call('rpush', 'new', 1) redis.call('lpop', 'new')", "*-1"),
        ("redis.call('del', 'new') redis.call('zremrangebyscore', 'new', 0, 1) redis.call('srem', 'new', 1)", "[]"),
    ]:
        assert wire.ask("WATCH new") == ["+OK"]
        client.eval(calls, 1, "new")
        assert wire.ask("MULTI", "EXEC")[-1] == reply
    assert wire.ask("WATCH a", "INCR a", "UNWATCH", "MULTI", "EXEC")[-1] == "[]"


@pytest.mark.core
def test_anonymous_clients(cluster: Cluster) -> None:
    with Wire(cluster, token=False) as wire:
        assert set(wire.ask("GET a", "PING", "HELLO 3", "INFO", "CLUSTER SLOTS", "MULTI")) == {"-NOAUTH"}
        wire.socket.sendall(b"*2\r\n$4\r\nAUTH\r\n$100000\r\n")
        assert wire.read().startswith("-NOAUTH")
        assert wire.read() == ""
    with Wire(cluster, token=False, tls=False) as wire:
        wire.send("PING")
        assert "TLS" in wire.read()
        assert wire.read() == ""


def test_a_token_with_a_prefix_and_its_revocation(cluster: Cluster, client: redis.Redis) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("carts", "read,write", "{db0}:cart:")
    client.set("secret", 1)
    with Wire(cluster) as wire, Wire(cluster) as subscriber:
        eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])
        assert wire.ask("SET cart:1 a", "GET secret", "KEYS cart:*") == ["+OK", "-NOPERM", "[cart:1]"]
        refused = ("KEYS *", "SCAN 0", "DBSIZE", "FLUSHALL", "SUBSCRIBE news", "BLPOP list 0", "WATCH secret")
        assert set(wire.ask(*refused)) == {"-NOPERM"}
        assert subscriber.ask(f"AUTH {token}", "SUBSCRIBE cart:news") == ["+OK", "[subscribe cart:news :1]"]
        cluster.credentials.revoke("carts")
        assert subscriber.read().startswith("-NOAUTH")
        assert wire.ask("GET cart:1", "INFO") == ["-NOAUTH"] * 2


@pytest.mark.parametrize("protocol", [2, 3])
def test_what_clients_ask_about_the_server(cluster: Cluster, protocol: int) -> None:
    with connect(cluster, protocol=protocol, decode_responses=True) as client:
        assert client.info()["role"] == client.role()[0] == "master"
        assert "role" not in client.info("server")
        assert client.config_get("maxmemory-p*") == {"maxmemory-policy": "noeviction"}
        assert client.wait(1, 0) == 2
        assert client.command()["mset"]["step_count"] == 2
        assert client.command_getkeys("EVAL", "", 1, "a", "b") == ["a"]


def test_a_transaction_cannot_multiply_the_list_of_clients(cluster: Cluster) -> None:
    with Wire(cluster) as wire:
        assert "not allowed inside a transaction" in wire.ask("MULTI", "CLIENT LIST", "EXEC")[2]
