"""Our own servers, as nodes of a shard map that can be replaced while they run."""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from machines import Machines
from processes import Process, cores_for, flags, free_port
from programs import ROOT, MeasureError, c_program, call, messages, shardkv
from servers import Server, listed
from wire import GET_VIEW, Connection

Owners = dict[str, list[str]]
"""Of each shard, numbered from 1, the nodes that hold it."""
Command = Sequence[object]


def all_on(*nodes: str, shards: int = 8) -> Owners:
    return {str(shard): list(nodes) for shard in range(1, shards + 1)}


def in_a_ring(nodes: int, shards: int, replicas: int) -> Owners:
    return {str(shard + 1): [f"n{(shard + place) % nodes + 1}" for place in range(replicas)] for shard in range(shards)}


def stored_owners(name: str) -> Owners:
    return json.loads((ROOT / f"shardmaps/{name}.json").read_text())["shards"]


class Cluster:
    """Nodes n1, n2, … on free ports of 127.0.0.1, or of machines. All serve when the `with` begins."""

    def __init__(
        self,
        size: int,
        owners: Owners,
        threads: int = 0,
        program: Command | dict[str, Command] = (),
        machines: Machines | None = None,
        delay_microseconds: int = 0,
        **options: object,
    ) -> None:
        """With `threads`, servers have cores of their own. `program` runs `shardkv`; the options are the servers'.

        A program or option that is a dict has a value for each node. The delay is that of each way between all hosts.
        """
        self._program, self._options = program or [shardkv()], {"threads": threads or 1, **options}
        self._machines, self._delay = machines, delay_microseconds
        self.owners, self.ports = owners, {f"n{number + 1}": free_port() for number in range(size)}
        self._cores, self._load_cores = cores_for(threads) if threads else ([], [])

    def __enter__(self) -> Cluster:
        with ExitStack() as stack:
            self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure.")))
            self.hosts = {node: self._machines.add(node) for node in self.ports} if self._machines else {}
            if self._machines:
                self._options |= {"insecure": True, "registry": self._machines.registry(self.folder)}
            if self._delay:
                # The map names a relay before each server, so that every connection passes through one.
                behind = {node: free_port() for node in self.ports}
                self._options["listen"] = {node: f"127.0.0.1:{port}" for node, port in behind.items()}
                pairs = [port for node in behind for port in (self.ports[node], behind[node])]
                stack.enter_context(Process(c_program("delay-relay"), self._delay, *pairs))
            self.map = self.write_map("servers", self.ports)
            self.nodes: dict[str, Server] = {}
            self._stack = stack
            for node in self.ports:
                self.start(node)
            # First all signals, then all waits: nodes that end hand over to each other.
            stack.callback(lambda: [node.process.terminate() for node in self.nodes.values()])
            self.wait_ready()
            self._stack = stack.pop_all()
        return self

    def restart(self, node: str) -> Server:
        """Ends a server in order and starts it again; it serves then."""
        self.stop(node)
        self.start(node)
        self.wait_ready()
        return self.nodes[node]

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def processes(self) -> list[Process]:
        return [node.process for node in self.nodes.values()]

    def start(self, node: str) -> None:
        place = self._machines.on(node) if self._machines else []

        def own(value: Any) -> Any:
            return value[node] if isinstance(value, dict) else value

        options = {name: own(value) for name, value in self._options.items()} | {"shardmap": self.map, "node": node}
        process = Process(*place, *own(self._program), "server", *flags(options), cores=self._cores)
        # Writes name no view where the node may have to forward them.
        routing = {"shards": len(self.owners), "view": int(len(self.ports) == 1)}
        self.nodes[node] = Server(self._stack.enter_context(process), "kv", self.ports[node], self._load_cores, routing)

    def stop(self, node: str) -> None:
        """As an operator does: the node hands its shards over, and ends."""
        process = self.nodes.pop(node).process
        process.terminate()
        if process.finish() != 0:
            raise MeasureError(f"{node} failed: {process.errors[-1000:]}")

    def write_map(self, name: str, ports: dict[str, int]) -> Path:
        """Replaces a map's file at once, as an operator does."""
        nodes = {node: {"address": self.hosts.get(node, "127.0.0.1"), "port": port} for node, port in ports.items()}
        new = self.folder / f"{name}.new"
        new.write_text(json.dumps({"numShards": len(self.owners), "nodes": nodes, "shards": self.owners}))
        return new.replace(self.folder / f"{name}.json")

    def move(self, owners: Owners) -> None:
        self.owners = owners
        self.write_map("servers", self.ports)

    def wait_ready(self) -> None:
        """Until each shard is served by all its nodes."""
        with Process(shardkv(), "status", "--wait-ready", 300, "--shardmap", self.map) as status:
            while status.is_running:
                for name, node in self.nodes.items():
                    if not node.process.is_running:
                        code = node.process.finish()
                        raise MeasureError(f"{name} ended with code {code}: {node.process.errors[:3000]}")
                time.sleep(0.02)
            if status.finish() != 0:
                raise MeasureError(f"the cluster is not ready: {status.output}{status.errors}")

    def wait_settled(self) -> None:
        """Until each shard's first node is its primary, which takes some seconds longer."""
        for _ in range(200):
            if all(self.view(shard)[1] == nodes[0] for shard, nodes in self.owners.items()):
                return self.wait_ready()
            time.sleep(0.3)
        raise MeasureError("the primaries are not those that the map lists first")

    def command(self, *words: object) -> str:
        return call(shardkv(), *words, "--shardmap", self.map)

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
        """Those that all owners of their shard have, and those of which they do not have the same."""
        same: set[str] = set()
        different: set[str] = set()
        for shard, owners in self.owners.items():
            # A line is a record, and begins with its key.
            records = [set(self.command("contents", shard, "--node", owner).splitlines()) for owner in owners]
            same |= {record.split()[0] for record in set.intersection(*records)}
            different |= {record.split()[0] for record in set.union(*records) - set.intersection(*records)}
        return same, different


@contextmanager
def one_node(shards: int = 8, **options: Any) -> Iterator[Server]:
    """A server of ours with all shards, on cores of its own."""
    with Cluster(1, all_on("n1", shards=shards), **{"threads": 1, **options}) as cluster:
        yield cluster.nodes["n1"]


def metric(address: str, pattern: str) -> float:
    """A sample of a node's /metrics. The pattern is for its name behind `shardkv_`, with its labels."""
    with closing(HTTPConnection(address)) as connection:
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
    sample = re.search(rf"^shardkv_{pattern} (\S+)", text, re.IGNORECASE | re.MULTILINE)
    if not sample:
        raise MeasureError(f"/metrics has no shardkv_{pattern}")
    return float(sample[1])
