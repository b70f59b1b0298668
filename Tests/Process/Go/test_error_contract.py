"""The Swift, Python, Go and C clients follow docs/guides/clients.md#errors."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
from client_programs import IS_MEASURING, Program, build_c_program, command_of, running
from harness import ROOT, Cluster, Process, eventually
from harness.callers import NativeCaller
from scripted_node import ScriptedNode

from shardkv import Client, IndeterminateWriteError, LockTimeoutError, Options

CLIENTS = ("Swift", "Python", "Go", "C")
LONG_TIMEOUT_SECONDS, SHORT_TIMEOUT_SECONDS = 60, 3
LOCK_TTL_SECONDS = 10 if IS_MEASURING else 120
"""The default TTL of 10 s needs a quiet machine and a release build, which restarts much faster."""
Launch = contextlib.AbstractAsyncContextManager[Program]


class Scenario(NamedTuple):
    title: str
    answers: list[str]
    outcome: str
    ids: int
    max_attempts: int


def read_scenarios(client: str) -> list[Scenario]:
    def own(cell: str) -> str:
        """A cell such as "applied (Go: unknown)" has a second value for one client."""
        usual, _, special = cell.rstrip(")").partition(" (")
        return special.removeprefix(f"{client}: ") if special.startswith(f"{client}: ") else usual

    lines = Path(__file__).with_name("error_scenarios.txt").read_text().splitlines()
    rows = [line.split(" | ") for line in lines if not line.startswith("#")]
    return [
        Scenario(title, answers.split(", "), own(end), int(own(ids)), int(most))
        for title, answers, end, ids, most in rows
    ]


def outcome_of(reply: str) -> str:
    if reply == "1":
        return "applied"
    assert reply.startswith("ERROR"), reply
    return "unknown" if reply.startswith("ERROR UNKNOWN") else "not applied"


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("programs")
    build_c_program(folder)
    return folder


def launch(client: str, built: Path, variables: Mapping[str, object], seconds: int) -> Launch:
    arguments = [seconds] if client in ("Go", "C") else []
    return running(client, command_of(client, built, seconds) + arguments, variables)


def connect(client: str, built: Path, cluster: Cluster, seconds: int = LONG_TIMEOUT_SECONDS) -> Launch:
    grpc_url = "shardkv://" + ",".join(f"127.0.0.1:{node.grpc_port}" for node in cluster.nodes.values())
    variables = cluster.environment | {"SHARDKV_URL": grpc_url if client == "Go" else cluster.url}
    return launch(client, built, variables, seconds)


def python_client(cluster: Cluster) -> Client:
    assert cluster.credentials
    options = Options(tls=cluster.credentials.authority, token=cluster.credentials.token, timeout=LONG_TIMEOUT_SECONDS)
    client = cluster.enter_context(Client(cluster.url, options=options))
    client.connect()
    return client


def test_all_clients_pass_all_scenarios(built: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    async def play(client: str, scenarios: list[Scenario], seconds: int) -> None:
        map_file = tmp_path_factory.mktemp("node") / "map.json"
        async with ScriptedNode.running(map_file) as node:
            url = f"shardkv://127.0.0.1:{node.grpc_port if client == 'Go' else node.port}"
            variables = {"SHARDKV_URL": url} if client in ("Go", "C") else {"SHARDKV_SHARDMAP": map_file}
            node.play(scenarios[0].answers)
            async with launch(client, built, variables, seconds) as program:
                for scenario in scenarios:
                    node.play(scenario.answers)
                    reply = await program.ask("incr counter")
                    report = f"{client}: {scenario.title} {len(node.ids)} attempts: {reply}"
                    print(report)
                    assert (outcome_of(reply), len(set(node.ids))) == (scenario.outcome, scenario.ids), report
                    assert len(node.ids) <= scenario.max_attempts, report

    async def play_all(client: str) -> None:
        scenarios = read_scenarios(client)
        expiring = [each for each in scenarios if each.title.startswith("The deadline passes")]
        await play(client, [each for each in scenarios if each not in expiring], LONG_TIMEOUT_SECONDS)
        for scenario in expiring:
            await play(client, [scenario], SHORT_TIMEOUT_SECONDS)

    async def run() -> None:
        await asyncio.gather(*map(play_all, CLIENTS))

    asyncio.run(run())


@pytest.mark.parametrize("client", CLIENTS)
def test_two_clusters_in_the_environment_are_refused(built: Path, client: str) -> None:
    for url, file in (
        ("shardkv://127.0.0.1:1", "single-node.json"),
        ("shardkv://127.0.0.1:9000,127.0.0.2:9000", "single-node.json"),
        ("shardkv://127.0.0.1:9000", "missing.json"),
    ):
        both = {"SHARDKV_URL": url, "SHARDKV_SHARDMAP": str(ROOT / "shardmaps" / file)}
        with Process(*command_of(client, built), environment=both) as program:
            assert program.finish() != 0
            assert "SHARDKV_URL and SHARDKV_SHARDMAP are both set" in program.output + program.errors


@pytest.mark.parametrize("client", CLIENTS)
def test_one_cluster_in_both_variables_is_accepted(built: Path, client: str, tmp_path: Path) -> None:
    async def increment(port: int) -> str:
        nodes = {"n0": {"address": "::1", "port": 1}, "n1": {"port": port, "address": "127.0.0.1"}}
        file = tmp_path / "map.json"
        file.write_text(json.dumps({"numShards": 1, "nodes": nodes, "shards": {"1": ["n1"]}}, indent=2))
        both = {"SHARDKV_URL": f"shardkv://127.0.0.1:{port}", "SHARDKV_SHARDMAP": file}
        async with launch(client, built, both, LONG_TIMEOUT_SECONDS) as program:
            return await program.ask("incr counter")

    with Cluster(1, grpc=True, secure=False, shard_map=[["n1"]], etcd_members=0) as cluster:
        node = cluster.nodes["n1"]
        assert asyncio.run(increment(node.grpc_port if client == "Go" else node.port)) == "1"


def test_new_writes_and_held_locks_survive_a_crash_of_all_nodes(built: Path) -> None:
    def lock_in_swift(*arguments: str) -> Process:
        command = [cluster.program, "lock", "--url", cluster.url, "--timeout", "60s", *arguments]
        return cluster.enter_context(Process(*command, environment=cluster.environment))

    async def expect_busy(key: str, *programs: Program) -> None:
        swift = lock_in_swift(key, "--wait", "1s", "--", "true")
        replies = await asyncio.gather(*(program.ask(f"lock {key}") for program in programs))
        assert set(replies) == {"BUSY"}
        with pytest.raises(LockTimeoutError) as caught:
            client.lock(key, wait=0.2).acquire()
        assert not caught.value.is_indeterminate and not caught.value.may_pass
        assert swift.finish() == 75, swift.errors

    async def write(name: str) -> str:
        async with connect(name, built, cluster) as program:
            return await program.ask(f"incr {name}")

    async def run() -> None:
        done = cluster.folder / "done"
        work = ["sh", "-c", f"echo held; until [ -e {done} ]; do sleep 0.2; done"]
        swift = lock_in_swift("swift", "--ttl", f"{LOCK_TTL_SECONDS}s", "--", *work)
        eventually("the command holds its lock", lambda: swift.output or not swift.is_running)
        async with connect("Go", built, cluster) as go, connect("C", built, cluster) as c:
            assert await go.ask(f"hold {LOCK_TTL_SECONDS}s") == "OK"
            with client.lock("python", ttl=LOCK_TTL_SECONDS):
                cluster.kill()
                cluster.start()
                # The shard serves again, but refuses ids with the current time for another 10 s.
                client.set("probe", "")
                assert await asyncio.gather(*map(write, CLIENTS)) == ["1"] * len(CLIENTS)
                await expect_busy("held", go, c)
                await asyncio.sleep(LOCK_TTL_SECONDS if IS_MEASURING else 0)
            assert await go.ask("release") == "OK"
        done.touch()
        assert swift.finish() == 0, swift.errors

    with Cluster(1, grpc=True, shard_map=[["n1"]], etcd_members=0) as cluster:
        client = python_client(cluster)
        asyncio.run(run())


def test_an_open_write_does_not_delay_a_stop_of_all_nodes() -> None:
    """Otherwise a renewal or a waiter would keep its node from restarting until the lock has expired."""
    with Cluster(policy={"shards": 1}, etcd_members=0, options={"drain_timeout": "1h"}) as cluster:
        writer = NativeCaller(cluster, "n1")
        cluster.kill("n2", "n3")
        writer.send_set("key", "value", seconds=3600)
        cluster.stop("n1")


@pytest.mark.long
def test_counters_are_exact_through_repeated_restarts_of_all_nodes(built: Path) -> None:
    """Each write increments a key of its own, which shows how often it was applied."""
    outcomes: dict[str, str] = {}
    numbers = itertools.count()

    async def count(name: str, restarts: asyncio.Task[None]) -> None:
        async with connect(name, built, cluster, seconds=2) as program:
            while not restarts.done():
                key = f"{name}:{next(numbers)}"
                outcomes[key] = outcome_of(await program.ask(f"incr {key}"))
                await asyncio.sleep(0.01)

    async def restart_repeatedly() -> None:
        for turn in range(6):
            await asyncio.sleep(2)
            if turn % 3 == 2:
                await asyncio.gather(*(asyncio.to_thread(cluster.stop, node) for node in cluster.nodes))
            else:
                cluster.kill()
            await asyncio.sleep(2 * (turn % 2))
            cluster.start()
            # This only waits for the shard. A forwarded attempt may be left unanswered when the view changes.
            with contextlib.suppress(IndeterminateWriteError):
                await asyncio.to_thread(client.set, "probe", "")

    async def run() -> None:
        restarts = asyncio.create_task(restart_repeatedly())
        await asyncio.gather(restarts, *(count(name, restarts) for name in [*CLIENTS, *["Go"] * 5]))

    with Cluster(grpc=True, policy={"shards": 4}, etcd_members=1) as cluster:
        client = python_client(cluster)
        asyncio.run(run())
        cluster.wait_ready()
        counters = {item.key.decode(): int(item.value or 0) for item in client.scan()}
    totals = Counter((key.split(":")[0], outcome, counters.get(key, 0)) for key, outcome in outcomes.items())
    print(sorted(totals.items()))
    allowed = {"applied": {1}, "not applied": {0}, "unknown": {0, 1}}
    assert all(counter in allowed[outcome] for _, outcome, counter in totals), totals
    assert all(totals[name, "applied", 1] for name in CLIENTS), totals
