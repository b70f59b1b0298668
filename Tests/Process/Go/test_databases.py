"""The Go client in a Redis database, and the example in which it shares keys with redis-py."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from threading import Event

import pytest
from client_programs import GO_PROGRAMS
from harness import ROOT, Cluster, call, eventually

EXAMPLE = ROOT / "examples/shared"


def endpoints(cluster: Cluster) -> list[str]:
    return [str(node.options["grpc_listen"]) for node in cluster.nodes.values()]


def redis_urls(cluster: Cluster) -> list[str]:
    assert cluster.credentials
    token, authority = cluster.credentials.token, cluster.credentials.authority
    return [
        f"rediss://:{token}@{node.host}:{node.redis_port}?ssl_ca_certs={authority}" for node in cluster.nodes.values()
    ]


def run_go_tests(pattern: str, cluster: Cluster, **variables: str) -> None:
    environment = cluster.environment | {"SHARDKV_TEST_DATABASES": endpoints(cluster)[0], "SHARDKV_URL": cluster.url}
    environment |= {"SHARDKV_BINARY": str(cluster.program), **variables}
    output = call(GO_PROGRAMS / "tests", "-test.v", "-test.run", pattern, environment=environment, timeout=600)
    assert "--- PASS" in output and "--- SKIP" not in output, output


def test_every_call_before_during_and_after_sharding() -> None:
    with Cluster(grpc=True, policy={"shards": 4}, etcd_members=0, start=False) as cluster:
        assert cluster.credentials
        limited = cluster.credentials.add_token("sessions", "read,write", "{db2}:session:")
        cluster.start()
        cluster.wait_ready()
        run_go_tests("^TestSharding", cluster, SHARDKV_TEST_LIMITED_TOKEN=limited)


def test_a_sharded_database_does_not_need_the_shard_of_its_layout() -> None:
    with Cluster(2, grpc=True, shard_map=[["n1"], ["n2"]], hash_tags=True, etcd_members=0) as cluster:
        cluster.run("redis", "shard", 0, "--yes")
        cluster.kill("n2")
        run_go_tests("^TestWithoutTheShardOfTheLayout", cluster)


@pytest.fixture(scope="module")
def native_shop(tmp_path_factory: pytest.TempPathFactory) -> Path:
    program = tmp_path_factory.mktemp("shop") / "shop"
    call("go", "build", "-race", "-o", program, EXAMPLE / "shop.go", timeout=600)
    return program


@contextlib.contextmanager
def shop(command: list[str], cluster: Cluster, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """All shops append to one log, which so has the order of their steps."""
    with log.open("ab") as output:
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=output, bufsize=0, env=os.environ | cluster.environment
        )
    with process:
        try:
            yield process
        finally:
            process.kill()


def play_the_page(cluster: Cluster, native_shop: Path) -> None:
    (session,) = re.findall(r"```console\n(\$ cd examples/shared.*?)```", (EXAMPLE / "../README.md").read_text(), re.S)
    for step in session.split("\n$ ")[1:]:
        command, _, expected = step.partition("\n")
        command = command.replace("go run . 127.0.0.1:9200", f"{native_shop} {endpoints(cluster)[0]}")
        command = command.replace("redis://127.0.0.1:9300", f"'{redis_urls(cluster)[0]}'")
        command = command.replace("python3 ", f"{sys.executable} {EXAMPLE}/")
        printed = call("bash", "-c", command, environment=cluster.environment, timeout=300)
        assert re.sub(r"token \d+", "token …", printed).strip() == expected.strip(), command


def test_the_example_under_load_through_sharding_and_a_kill(native_shop: Path, tmp_path: Path) -> None:
    log, is_over = tmp_path / "log", Event()
    with Cluster(grpc=True, redis=True, policy={"shards": 4}, etcd_members=1) as cluster, ThreadPoolExecutor() as pool:
        play_the_page(cluster, native_shop)
        halves = [[str(native_shop), *endpoints(cluster)], [sys.executable, f"{EXAMPLE}/shop.py", *redis_urls(cluster)]]
        shops = [cluster.enter_context(shop(command, cluster, log)) for command in halves * 2]
        orders: list[str] = []

        def ask_all(lines: list[str], answer: str) -> None:
            for process, line in zip(shops, lines, strict=True):
                assert process.stdin
                process.stdin.write(f"{line}\n".encode())

            def have_answered() -> bool:
                assert [process.poll() for process in shops] == [None] * len(shops), "a shop has exited"
                return log.read_text().count(answer) == len(shops)

            eventually(f"all shops print '{answer}'", have_answered, pause=0.005)

        def load() -> None:
            """Gives each order to all shops at once. Each uses a session that the other half has made."""
            while not is_over.is_set():
                order = f"order-{len(orders)}"
                ask_all([f"pay s{number ^ 1} {order} 1" for number in range(len(shops))], f"\n{order}: ")
                orders.append(order)

        def await_more_orders() -> None:
            count = len(orders) + 5
            eventually("more orders are paid", lambda: len(orders) >= count or loading.done())

        ask_all([f"login s{number} eve" for number in range(len(shops))], "welcome, eve")
        loading = pool.submit(load)
        try:
            await_more_orders()
            cluster.run("redis", "shard", 0, "--yes")
            await_more_orders()
            cluster.kill("n1")
            await_more_orders()
        finally:
            is_over.set()
        loading.result()
        total = int(cluster.run("get", "--database", 0, "{eve}:total", "--timeout", "60s"))
        exits = sum(process.poll() is not None for process in shops)

    text = log.read_text()
    steps = re.findall(r"(?m)^(locked|unlocking)", text)
    tokens = [int(token) for token in re.findall(r"token (\d+)", text)]
    answers = Counter(re.findall(r"(?m)^order-\d+: (.*)", text))
    faults = {
        "double charges": total - len(orders),
        "times two holders": list(pairwise(steps)).count(("locked", "locked")),
        "tokens out of order": sum(earlier >= later for earlier, later in pairwise(tokens)),
        "restarts of a client": exits,
    }
    print(len(orders), "orders,", len(tokens), "locks:", faults)
    assert faults == dict.fromkeys(faults, 0)
    assert len(tokens) == len(orders) * len(shops)
    assert set(answers) == {"charged", "already paid"} and answers["charged"] <= len(orders)
