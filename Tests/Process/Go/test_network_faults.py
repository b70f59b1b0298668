"""The clients' table of network faults at the gRPC port, and each recipe with a hung node behind one address."""

from __future__ import annotations

import asyncio
import itertools
import signal

import pytest
from client_network import ClientNetwork
from client_programs import STUB_PYTHON, STUBS
from harness import ROOT, Cluster, Process, free_port
from test_client_faults import ACTIVITIES, FAULTS, GRPC_CLIENTS, WAYS, check

RUBY = f"$stdout.sync = true; load '{ROOT}/examples/grpc/example.rb'; puts 'released'"
RECIPES = {
    "Python": ([*STUB_PYTHON, ROOT / "examples/grpc/example.py"], "fencing token", "watch: logged out"),
    "Ruby": (["ruby", "-I", STUBS, "-e", RUBY], "fencing token", "released"),
    "C++": ([STUBS / "example"], None, "green"),
}
"""The command, the line after which its node hangs (by default from the start), and its last line."""


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("client", GRPC_CLIENTS)
def test_the_whole_table(fault: str, client: str) -> None:
    check(fault, list(itertools.product([client], WAYS, ACTIVITIES)))


@pytest.mark.parametrize("language", RECIPES)
def test_a_recipe_leaves_a_hung_node(language: str) -> None:
    command, cue, last_line = RECIPES[language]

    def follow(recipe: Process) -> list[str]:
        if cue:
            assert any(line.startswith(cue) for line in recipe.pipe), recipe.errors
            cluster.send(signal.SIGSTOP, "n1")
        return [line.strip() for line in recipe.pipe]

    async def play() -> None:
        balancer, port = ClientNetwork("127.0.0", cluster.folder), free_port()
        balancer.is_balancing = True
        await balancer.relay(1, port, [node.grpc_port for node in cluster.nodes.values()])
        if not cue:
            cluster.send(signal.SIGSTOP, "n1")
        with Process(*command, f"127.0.0.1:{port}", environment=cluster.environment, pipe=True) as recipe:
            lines = await asyncio.wait_for(asyncio.to_thread(follow, recipe), 120)
            assert lines[-1:] == [last_line], recipe.errors
        balancer.close()

    with Cluster(2, shard_map=[["n2"]], etcd_members=0, disks=False, grpc=True) as cluster:
        asyncio.run(play())
