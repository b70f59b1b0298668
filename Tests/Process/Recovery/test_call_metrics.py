"""The metrics, `top`, SLOWLOG and CLIENT LIST show each call once, as its caller saw it."""

from __future__ import annotations

import json
import signal
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from direct import settled_members, three_ports
from harness import Cluster, eventually, fetch
from harness.callers import CALLERS, RedisCaller
from harness.floods import command
from harness.metrics import MetricGrowth

pytestmark = pytest.mark.xdist_group("call metrics")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with three_ports(start=False, options={"threads": 2}) as shared:
        assert shared.credentials
        shared.credentials.add_token("shop", "read,write", "shop:", "{db0}:shop:")
        shared.credentials.add_token("report", "read,write")
        shared.credentials.add_token("admin", "administer")
        shared.start()
        yield shared


@pytest.fixture
def members(cluster: Cluster) -> list[str]:
    return settled_members(cluster)


def wait_for_calls(growth: MetricGrowth, count: int, **selection: str) -> None:
    eventually(f"{count} calls are counted", lambda: growth.total("requests_total", **selection) >= count, 20)


@pytest.mark.parametrize("port", CALLERS)
def test_a_call_counts_once_at_the_node_of_its_caller(cluster: Cluster, members: list[str], port: str) -> None:
    for node in members[:2]:
        with CALLERS[port](cluster, node, "shop") as caller:
            everywhere, here = MetricGrowth(cluster), MetricGrowth(cluster, node)
            codes = Counter(caller.set(key, "1").code for key in ["shop:1"] * 7 + ["blog:1"] * 3)
            assert codes.pop("OK") == 7
            wait_for_calls(here, 10, port=port, method=caller.SET)
            assert everywhere.by("port", "requests_total", method=caller.SET) == {port: 10}
            assert everywhere.total("request_seconds_count", method=caller.SET) == 10
            assert everywhere.by("code", "request_errors_total") == codes
            assert everywhere.total("requests_total", method="Run") == 0


def test_each_command_of_a_pipeline_counts_with_its_own_error(cluster: Cluster, members: list[str]) -> None:
    lines = ["SET text a", "INCR text", "LPUSH text a", "GET text", "GET", "EVALSHA 00 0", "PING", "DBSIZE"]
    lines += ["MULTI", "INCR count", "EXEC", "MULTI", "GET", "EXEC", "SELECT 1", "MSET a 1 b 2", "SELECT 0"]
    pipeline = [line.split() for line in lines] * 5 + [[f"NOSUCH{number}"] for number in range(20)]
    cluster.run("redis", "shard", 1)
    with RedisCaller(cluster, members[1]) as caller:
        growth = MetricGrowth(cluster)
        caller.socket.sendall(b"".join(command(*words) for words in pipeline))
        codes = Counter(caller.answer().code for _ in pipeline)
        del codes["OK"]
        wait_for_calls(growth, len(pipeline), port="redis")
        methods = Counter("other" if name.startswith("NOSUCH") else name for name, *_ in pipeline)
        assert growth.by("method", "requests_total", port="redis") == methods
        assert growth.by("code", "request_errors_total", port="redis") == codes


def test_a_script_cannot_invent_series(cluster: Cluster, members: list[str]) -> None:
    with RedisCaller(cluster, members[0]) as caller:
        growth = MetricGrowth(cluster)
        for number in range(10):
            caller.ask("EVAL", "return redis.error_reply(ARGV[1])", 0, f"SECRET{number} text")
        wait_for_calls(growth, 10, method="EVAL")
        assert growth.by("code", "request_errors_total", port="redis") == {"ERR": 10}


def test_the_wait_in_the_socket_counts() -> None:
    """The node is alone, so that its stop causes no failover."""
    with Cluster(1, shard_map=[["n1"]], hash_tags=True, etcd_members=0, disks=False, grpc=True, redis=True) as cluster:
        callers = {port: cluster.enter_context(kind(cluster, "n1")) for port, kind in CALLERS.items()}
        growth = MetricGrowth(cluster)
        cluster.send(signal.SIGSTOP)
        for caller in callers.values():
            caller.send_get("absent")
        # A loop cannot tell a stop from its own sleep, which lasts up to a second.
        time.sleep(1.2)
        cluster.send(signal.SIGCONT)
        for port, caller in callers.items():
            assert caller.answer().code == "OK"
            wait_for_calls(growth, 1, port=port, method=caller.GET)
            assert growth.total("request_seconds_sum", port=port, method=caller.GET) > 0.15


def test_a_caller_that_half_closes_is_served(cluster: Cluster, members: list[str]) -> None:
    for node in members:
        with RedisCaller(cluster, node) as caller:
            # The node finds the end of the input together with the command.
            cluster.send(signal.SIGSTOP, node)
            caller.send_set("last", node)
            caller.stop_sending()
            cluster.send(signal.SIGCONT, node)
            assert caller.answer().code == "OK"


def test_flushes_and_loops_are_timed(cluster: Cluster, members: list[str]) -> None:
    growth = MetricGrowth(cluster, members[0])
    cluster.run("set", "flushed", "1")
    eventually("a flush is timed", lambda: growth.total("log_flush_seconds_sum"), 20)
    eventually("both loops are timed", lambda: len(growth.by("loop", "loop_busy_seconds_total")) == 2, 20)


@pytest.mark.parametrize(("name", "place"), [("EVAL_RO", 0), ("EVAL", 1)], ids=["direct", "forwarded"])
def test_top_and_slowlog_name_the_culprit(cluster: Cluster, members: list[str], name: str, place: int) -> None:
    key = f"totals:{place}"
    with RedisCaller(cluster, members[0], "report") as reader, RedisCaller(cluster, members[0], "shop") as shop:
        _, source, _, _, steps = reader.slow_script(cluster, "calibration")
        with RedisCaller(cluster, members[place], "report") as report:

            def top_with_culprit() -> Any:
                for _ in range(15):
                    report.ask(name, source, 1, key, steps)
                    assert [shop.get("shop:1").code for _ in range(3)] == ["OK"] * 3
                top = json.loads(cluster.run("top", "--json", "--rows", 100, "--timeout", "30s"))
                return top if [row["token"] for row in top["clients"][:1]] == ["report"] else None

            top = eventually("the client with fewer, but dearer calls ranks first", top_with_culprit, 20)
        rows = [row for row in top["slow_requests"] if (row["key"], row["waited_for"]) == (key, "itself")]
        assert {row["database"] for row in rows} == {0}
        assert {(row["method"], row["token"], row["address"]) for row in rows} == {(name, "report", "127.0.0.1")}

        def sees_key(caller: RedisCaller) -> bool:
            return key in str(caller.ask("SLOWLOG", "GET", 128).content)

        with RedisCaller(cluster, members[0], "admin") as admin:
            assert [sees_key(caller) for caller in (reader, shop, admin)] == [True, False, False]
        assert shop.ask("SLOWLOG", "LEN").content == len(shop.ask("SLOWLOG", "GET", -1).content)
        shop.ask("SLOWLOG", "RESET")
        assert sees_key(reader)
        for path in ("/", "/status.json", "/metrics"):
            assert key.encode() not in fetch(cluster.nodes[members[0]].admin_url(path))
        with RedisCaller(cluster, members[0]) as operator:
            assert operator.ask("SLOWLOG", "RESET").code == "OK"
            assert not sees_key(operator)


def test_a_token_lists_only_its_own_connections(cluster: Cluster, members: list[str]) -> None:
    tokens = {"cart": "shop", "checkout": "shop", "nightly": "report"}
    callers = {name: cluster.enter_context(RedisCaller(cluster, members[0], token)) for name, token in tokens.items()}
    for name, caller in callers.items():
        caller.ask("CLIENT", "SETNAME", name)

    def names(caller: str, view: str = "LIST") -> list[str]:
        answer = callers[caller].ask("CLIENT", view)
        assert answer.code == "OK", answer
        return [name for name in tokens if f" name={name} ".encode() in answer.content]

    assert (names("cart"), names("nightly"), names("cart", "INFO")) == (["cart", "checkout"], ["nightly"], ["cart"])
    callers["checkout"].close()
    eventually("a closed connection is gone", lambda: names("cart") == ["cart"])
