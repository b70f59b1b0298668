"""One table of network faults for all clients: each must work again, and apply no write twice.

A row is a client, the way in which it reaches the cluster, and what it does when the fault begins. The rows of one
fault and client run side by side against one cluster, each in a network of its own. `-s` shows their times, and with
SHARDKV_MEASURE=1 each must be within 10 s.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import signal
from collections.abc import Sequence
from time import monotonic

import pytest
from client_network import ClientNetwork
from client_programs import IS_MEASURING, SOURCES, Program, build_c_program, command_of, running
from harness import Cluster, call, free_port

from shardkv import Client, Options

FORGOTTEN, HUNG, SLOW, MOVED = FAULTS = ["forgotten connection", "hung node", "handshake of 5 s", "name that moves"]
CLIENTS = ["Swift", "Python", "asyncio", "C"]
GRPC_CLIENTS = ["Go", "Python stubs"]
"""Their rows run in `scripts/test.sh go`."""
ONE_ADDRESS, THREE_ADDRESSES, ONE_NAME = WAYS = ["one address", "three addresses", "one name"]
"""A load balancer that hides the nodes; the nodes' addresses; a DNS name that has the addresses of all three."""
IDLE, BUSY, NEW = ACTIVITIES = ["idle", "busy", "new"]
"""A new client makes its first call during the fault."""

TARGET_SECONDS, TIMEOUT_SECONDS = 10, 90
STREAK = 20
"""So many successes in a row reach every node, and show that the client works again."""
OLD_NODES, NEW_NODES = ["n1", "n2", "n3"], ["n4", "n5", "n6"]
OLD_HOSTS, NEW_HOSTS = [11, 12, 13], [21, 22, 23]


class Row:
    program: Program

    def __init__(self, cluster: Cluster, fault: str, client: str, way: str, activity: str, subnet: str) -> None:
        self.name = f"{client}, {way}, {activity}"
        self.client, self.way, self.activity = client, way, activity
        self.network = ClientNetwork(subnet, cluster.folder)
        self.seconds: float | None = None
        """From the fault until calls have succeeded again."""
        self._cluster = cluster
        self._ports = [free_port() for _ in range(3 if way == THREE_ADDRESSES else 1)]
        self.url = "shardkv://" + ",".join(f"{ClientNetwork.NAME}:{port}" for port in self._ports)
        if way == THREE_ADDRESSES and fault != MOVED and client not in GRPC_CLIENTS:
            self.url = cluster.url

    async def connect(self, nodes: list[str], hosts: list[int], indices: Sequence[int] = (0, 1, 2)) -> None:
        """Makes these of the three nodes reachable, and lets the name point to their hosts."""
        ports = [self._cluster.nodes[node].port for node in nodes]
        if self.client in GRPC_CLIENTS:
            ports = [self._cluster.nodes[node].grpc_port for node in nodes]
        self.network.name(*(hosts if self.way == ONE_NAME else hosts[:1]))
        for index in indices:
            if self.way == ONE_ADDRESS:
                if index == 0:
                    await self.network.relay(hosts[0], self._ports[0], ports)
                continue
            host, port = (hosts[index], self._ports[0]) if self.way == ONE_NAME else (hosts[0], self._ports[index])
            await self.network.relay(host, port, [ports[index]])
            await self.network.relay(ClientNetwork.NODES, ports[index], [ports[index]])

    async def prepare(self) -> None:
        """Connects the client to n1, which may hang later. A client that uses only one node must find no other."""
        first, later = ([0], [1, 2]) if self.client in ("C", *GRPC_CLIENTS) else ([0, 1, 2], [])
        await self.connect(OLD_NODES, OLD_HOSTS, first)
        if self.activity != NEW:
            await self._succeed()
        await self.connect(OLD_NODES, OLD_HOSTS, later)

    async def recover(self, began: asyncio.Future[float]) -> None:
        while self.activity == BUSY and not began.done():
            await self.program.count()
            await asyncio.sleep(0.1)
        await began
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT_SECONDS):
                self.seconds = await self._succeed() - began.result()

    async def _succeed(self) -> float:
        """Calls until a streak has succeeded, and returns when it began. A call that stalls breaks it too."""
        ends: list[float] = []
        while len(ends) < STREAK:
            if not await self.program.count():
                ends.clear()
            elif IS_MEASURING and ends and monotonic() - ends[-1] > 2:
                ends = [monotonic()]
            else:
                ends.append(monotonic())
            await asyncio.sleep(0.05)
        return ends[0]


async def inject(fault: str, cluster: Cluster, rows: list[Row]) -> None:
    for row in rows:
        row.network.is_balancing = True
        if fault == FORGOTTEN:
            row.network.forget()
        elif fault == SLOW:
            row.network.handshake_seconds = 5
            row.network.cut()
        elif fault == MOVED:
            row.network.fall_silent()
    if fault == HUNG:
        cluster.send(signal.SIGSTOP, "n1")
    elif fault == MOVED:
        for node in NEW_NODES:
            cluster.add_node(node)
        cluster.start(*NEW_NODES)
        for old, new in zip(OLD_NODES, NEW_NODES, strict=True):
            await asyncio.to_thread(cluster.run, "node", "replace", old, new, "--timeout", "60s")
        cluster.kill(*OLD_NODES)
        for row in rows:
            await row.connect(NEW_NODES, NEW_HOSTS)


async def play(fault: str, cluster: Cluster, rows: list[Row]) -> None:
    library = cluster.folder / "network.so"
    call("cc", "-shared", "-fPIC", "-o", library, SOURCES / "network.c")
    if any(row.client == "C" for row in rows):
        build_c_program(cluster.folder)
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(600):
        for row in rows:
            stack.callback(row.network.close)
            variables = {**cluster.environment, **row.network.variables, "SHARDKV_URL": row.url, "LD_PRELOAD": library}
            command = command_of(row.client, cluster.folder)
            row.program = await stack.enter_async_context(running(row.name, command, variables))
        await asyncio.gather(*(row.prepare() for row in rows))
        began: asyncio.Future[float] = asyncio.Future()
        async with asyncio.TaskGroup() as tasks:
            for row in rows:
                tasks.create_task(row.recover(began))
            await asyncio.sleep(1)
            await inject(fault, cluster, rows)
            began.set_result(monotonic())


def check(fault: str, table: Sequence[tuple[str, str, str]]) -> None:
    has_grpc = any(client in GRPC_CLIENTS for client, _, _ in table)
    with Cluster(policy={"shards": 6}, etcd_members=0, disks=False, grpc=has_grpc) as cluster:
        assert cluster.credentials
        network = f"127.{random.randrange(2, 250)}"
        rows = [Row(cluster, fault, *row, f"{network}.{number}") for number, row in enumerate(table)]
        asyncio.run(play(fault, cluster, rows))
        cluster.send(signal.SIGCONT, *(["n1"] if fault != MOVED else NEW_NODES))
        options = Options(tls=cluster.credentials.authority, token=cluster.credentials.token, timeout=60)
        with Client(cluster.url, options=options) as client:
            counters = {item.key.decode(): int(item.value or 0) for item in client.scan()}
    failures = []
    for row in rows:
        twice = sum(counters.get(key, 0) > 1 for key in row.program.keys)
        lost = sum(is_acknowledged and key not in counters for key, is_acknowledged in row.program.keys.items())
        time = "never" if row.seconds is None else f"{row.seconds:.1f} s"
        line = f"{fault:21} {row.name:36} {time:>7}; failed calls {len(row.program.errors)}, twice {twice}, lost {lost}"
        print(line)
        if twice or lost or row.seconds is None or (IS_MEASURING and row.seconds > TARGET_SECONDS):
            failures.append(f"{line}: {row.program.errors[-1:]}")
    assert not failures, "\n".join(failures)


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("client", CLIENTS)
def test_the_whole_table(fault: str, client: str) -> None:
    check(fault, list(itertools.product([client], WAYS, ACTIVITIES)))


@pytest.mark.parametrize("fault", [FORGOTTEN, SLOW])
def test_each_client_at_one_address(fault: str) -> None:
    check(fault, [(client, ONE_ADDRESS, BUSY) for client in ("Swift", "Python", "C")])
