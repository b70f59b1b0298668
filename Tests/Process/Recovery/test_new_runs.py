"""Clients follow a local cluster without disks to its next run, and never follow any other cluster."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from client_programs import Program, build_c_program, command_of, running
from harness import Cluster, eventually

from shardkv import BeginAgainError, Client, LockLostError, Options

CLIENTS = ("Swift", "Python", "asyncio", "C")


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("programs")
    build_c_program(folder)
    return folder


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(1, shard_map=[["n1"], ["n1"]], etcd_members=0, disks=False, secure=False, start=False) as cluster:
        yield cluster


def start(cluster: Cluster, **options: object) -> None:
    """The options hold only for this run."""
    node = cluster.nodes["n1"]
    usual, node.options = node.options, node.options | options
    cluster.start()
    node.options = usual
    cluster.wait_ready()


@contextlib.asynccontextmanager
async def connected(cluster: Cluster, built: Path) -> AsyncIterator[list[Program]]:
    async with contextlib.AsyncExitStack() as stack:
        variables = {"SHARDKV_URL": cluster.url}
        launches = [running(name, command_of(name, built), variables) for name in CLIENTS]
        programs = [await stack.enter_async_context(launch) for launch in launches]
        assert await count(programs) == list(CLIENTS)
        yield programs


async def count(programs: list[Program]) -> list[str]:
    """Returns the names of those that have succeeded."""
    results = await asyncio.gather(*(program.count() for program in programs))
    return [program.name for program, result in zip(programs, results, strict=True) if result]


def has_unread_write(cluster: Cluster, client: str) -> bool:
    """Whether a connection of n1 has more unread bytes than a request for the map, or a probe."""
    other = 0 if client == "C" else 55  # The C client sends nothing but its calls.
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    port = f":{cluster.nodes['n1'].port:04X}"
    return any(local.endswith(port) and int(queues.split(":")[1], 16) > other for _, local, _, _, queues, *_ in rows)


def test_clients_go_on_without_repeating_a_write_in_doubt(cluster: Cluster, built: Path) -> None:
    async def run(name: str) -> None:
        async with running(name, command_of(name, built, 60), {"SHARDKV_URL": cluster.url}) as program:
            # Enough keys to have used each connection.
            assert all([await program.count() for _ in range(4)]), program.errors
            cluster.send(signal.SIGSTOP)
            in_doubt = asyncio.create_task(program.count())
            await asyncio.to_thread(eventually, "the write has left", lambda: has_unread_write(cluster, name))
            cluster.kill()
            start(cluster)
            assert not await in_doubt and "UNKNOWN" in program.errors[-1]
            assert await program.count(), program.errors
            assert cluster.run("keys").split() == [f"{name}:5"]

    start(cluster)
    for name in CLIENTS:
        asyncio.run(run(name))


@pytest.mark.parametrize("difference", ["the old one has a disk", "the new one has a disk", "another map file"])
def test_clients_accept_no_other_cluster(cluster: Cluster, built: Path, difference: str) -> None:
    disk = {"data_dir": cluster.folder / "data"}
    old, new = {
        "the old one has a disk": (disk, {}),
        "the new one has a disk": ({}, disk),
        "another map file": ({}, {"shardmap": cluster.write_map([["n1"], ["n1"]], name="other")}),
    }[difference]

    async def run() -> None:
        async with connected(cluster, built) as programs:
            cluster.kill()
            start(cluster, **new)
            assert await count(programs) == []
            assert all("another cluster" in each.errors[-1] for each in programs), [each.errors for each in programs]

    start(cluster, **old)
    asyncio.run(run())


def test_locks_and_watches_learn_that_their_state_is_gone(cluster: Cluster) -> None:
    start(cluster)
    client = cluster.enter_context(Client(cluster.url, options=Options(timeout=60)))
    client.set("color", "green")
    watches = [client.watch("color"), client.watch("col", prefix=True)]
    lock = client.lock("lock", ttl=600).acquire()
    command = cluster.launch("watch", "color", "--existing", "--count", 3)
    eventually("the command watches", lambda: command.output)
    cluster.kill()
    start(cluster)
    eventually("the command begins again", lambda: "reset" in command.output or not command.is_running)
    for watch in watches:
        with pytest.raises(BeginAgainError):
            watch.next(timeout=60)
    client.set("color", "red")
    assert [next(watch).value for watch in watches] == [b"red", b"red"]
    assert (command.finish(), command.output) == (0, "set color green\nreset\nset color red\n")
    with client.lock("lock", wait=0) as successor, pytest.raises(LockLostError):
        assert successor.token > lock.token
        lock.release()
