"""The clusters that are measured: the reference cluster, and bare ones, to which a benchmark adds one feature."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import harness
from harness import ROOT, Network, eventually, fetch, free_port
from processes import Process, cores_for, prefer
from programs import MeasureError, c_program, messages, shardkv
from servers import Server, listed
from wire import GET_VIEW, Connection

Owners = dict[str, list[str]]
"""Of each shard, numbered from 1, the nodes that hold it."""
Command = Sequence[object]


def all_on(*nodes: str, shards: int = 8) -> Owners:
    return {str(shard): list(nodes) for shard in range(1, shards + 1)}


def in_a_ring(nodes: int, shards: int, replicas: int) -> Owners:
    return {str(shard): names for shard, names in enumerate(harness.in_a_ring(nodes, shards, replicas), 1)}


def by_number(owners: Owners) -> list[list[str]]:
    return [owners[shard] for shard in sorted(owners, key=int)]


def stored_owners(name: str) -> Owners:
    return json.loads((ROOT / f"shardmaps/{name}.json").read_text())["shards"]


class Cluster:
    """Nodes n1, n2, … with a map file, and without disks, TLS and etcd. All serve when the `with` begins."""

    def __init__(
        self,
        size: int,
        owners: Owners,
        threads: int = 0,
        program: Command | dict[str, Command] = (),
        network: Network | None = None,
        etcd_members: int = 1,
        delay_microseconds: int = 0,
        **options: object,
    ) -> None:
        """With `threads`, servers have cores of their own. `program` runs `shardkv`; the options are the servers'.

        A program or option that is a dict has a value for each node. The delay is that of each way between all hosts.
        In a network, each node and each member of etcd has its own host.
        """
        self._size, self.owners, self._delay = size, owners, delay_microseconds
        self._program, self._options = program or [shardkv()], {"threads": threads or 1, **options}
        self._cores, self._load_cores = cores_for(threads) if threads else ([], [])
        self._place = {"network": network, "etcd_members": etcd_members if network else 0}
        self.nodes: dict[str, Server] = {}
        """The running nodes."""

    def _layout(self) -> dict[str, Any]:
        """The harness's arguments that place the shards."""
        return {"shard_map": by_number(self.owners)}

    def _routing(self) -> dict[str, object]:
        """Writes name no view where the node may have to forward them."""
        return {"shards": len(self.owners), "view": int(len(self.ports) == 1)}

    def __enter__(self) -> Cluster:
        bare = {"disks": False, "secure": False, "admin": False, **self._place, **self._layout()}
        with ExitStack() as stack:
            self._servers = stack.enter_context(
                harness.Cluster(self._size, **bare, program=shardkv(), cores=self._cores, start=False)
            )
            self.folder, self.map, self.etcd = self._servers.folder, self._servers.map, self._servers.etcd
            for member in self.etcd.processes.values() if self.etcd else ():
                prefer(member.id)
            if self._delay:
                # The map names a relay before each server, so that every connection passes through one.
                behind = {node: free_port() for node in self.ports}
                self._options["listen"] = {node: f"127.0.0.1:{port}" for node, port in behind.items()}
                pairs = [port for node in behind for port in (self.ports[node], behind[node])]
                stack.enter_context(Process(c_program("delay-relay"), self._delay, *pairs))
            for node in self.ports:
                self.start(node)
            self.wait_ready()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def ports(self) -> dict[str, int]:
        return {name: node.port for name, node in self._servers.nodes.items()}

    @property
    def processes(self) -> list[harness.Process]:
        return [node.process for node in self.nodes.values()]

    def add(self, node: str) -> str:
        """Prepares another node, and returns its address."""
        return self._servers.add_node(node).address

    def start(self, name: str) -> None:
        def own(value: Any) -> Any:
            return value[name] if isinstance(value, dict) else value

        node = self._servers.nodes[name]
        node.program = own(self._program)
        node.options |= {option: own(value) for option, value in self._options.items()}
        self._servers.start(name)
        prefer(node.process.id)
        self.nodes[name] = Server(node.process, "kv", node.port, self._load_cores, self._routing())

    def stop(self, node: str) -> None:
        del self.nodes[node]
        self._servers.stop(node)

    def kill(self, node: str) -> None:
        del self.nodes[node]
        self._servers.kill(node)

    def restart(self, node: str) -> Server:
        """Shuts a server down cleanly, restarts it, and waits until it serves."""
        self.stop(node)
        self.start(node)
        self.wait_ready()
        return self.nodes[node]

    def write_map(self, name: str, ports: dict[str, int]) -> Path:
        """A map file for clients."""
        return self._servers.write_map(by_number(self.owners), ports, name)

    def move(self, owners: Owners) -> None:
        self.owners = owners
        self._servers.write_map(by_number(owners))

    def wait_ready(self) -> None:
        self._servers.wait_ready()

    def wait_settled(self) -> None:
        """Waits until each shard's first node is its primary, which takes some seconds longer."""
        for _ in range(200):
            if all(self.view(shard)[1] == nodes[0] for shard, nodes in self.owners.items()):
                return self.wait_ready()
            time.sleep(0.3)
        raise MeasureError("the primaries are not those that the map lists first")

    def command(self, *words: object) -> str:
        return self._servers.run(*words)

    def launch(self, *words: object) -> harness.Process:
        return self._servers.launch(*words)

    def view(self, shard: str) -> tuple[int, str]:
        """The number of a shard's view, and its primary."""
        with Connection(self.ports[self.owners[shard][0]], GET_VIEW) as connection:
            request = messages().GetViewRequest(shard=int(shard)).SerializeToString()
            view = messages().View.FromString(connection.call([request])[0])
        return view.epoch, view.members[0].node if view.members else ""

    def routed(self) -> Server:
        """For a load whose clients know the views: they send writes to the primaries, and Gets to all nodes."""
        self.wait_settled()
        primaries = listed(self.ports[nodes[0]] for nodes in self.owners.values())
        routing = {"primaries": primaries, "replicas": listed(self.ports.values()), "view": 1}
        return replace(self.nodes["n1"], routing=routing)

    def keys(self) -> tuple[set[str], set[str]]:
        """The keys on which all replicas agree, and the keys on which they differ."""
        same: set[str] = set()
        different: set[str] = set()
        for shard, owners in self.owners.items():
            # A line is a record, and begins with its key.
            records = [set(self.command("contents", shard, "--node", owner).splitlines()) for owner in owners]
            same |= {record.split()[0] for record in set.intersection(*records)}
            different |= {record.split()[0] for record in set.union(*records) - set.intersection(*records)}
        return same, different


class ReferenceCluster(harness.Cluster):
    """The harness's default cluster. Its nodes share one core, and n1 runs under the command `wrapper`.

    The other arguments are the harness's.
    """

    def __init__(self, nodes: int = 3, wrapper: Sequence[object] = (), **departures: Any) -> None:
        cores, load_cores = cores_for(1)
        super().__init__(nodes, **departures, program=shardkv(), cores=cores, start=False)
        with self.starting():
            self.nodes["n1"].program = [*wrapper, *self.nodes["n1"].program]
            self.start()
            self.wait_ready()
            self.processes = [node.process for node in self.nodes.values()]
            for process in [*self.processes, *self.etcd.processes.values()]:
                prefer(process.id)
            primaries = eventually("the planned primaries lead their shards", self._primaries, pause=0.3)
            routing = {"primaries": listed(primaries), "view": 1}
            routing |= {"tls": True, "token": self.credentials.token} if self.credentials else {}
            self.routed = Server(self.processes[0], "kv", primaries[0], load_cores, routing)
            """For a load whose clients send each write to its shard's primary."""

    def _primaries(self) -> list[int] | None:
        """The port of each shard's primary, unless one is still going to change."""
        shards = self.status()["shards"]
        if any(shard["members"][:1] != shard["wanted"][:1] for shard in shards):
            return None
        return [self.nodes[shard["members"][0]].port for shard in shards]


@contextmanager
def one_node(shards: int = 8, **options: Any) -> Iterator[Server]:
    """A server of ours with all shards, on cores of its own."""
    with Cluster(1, all_on("n1", shards=shards), **{"threads": 1, **options}) as cluster:
        yield cluster.nodes["n1"]


def metric(address: str, pattern: str) -> float:
    """A sample of a node's /metrics. The pattern is for its name behind `shardkv_`, with its labels."""
    text = fetch(f"http://{address}/metrics").decode()
    sample = re.search(rf"^shardkv_{pattern} (\S+)", text, re.IGNORECASE | re.MULTILINE)
    if not sample:
        raise MeasureError(f"/metrics has no shardkv_{pattern}")
    return float(sample[1])
