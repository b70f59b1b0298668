"""The clusters that are measured: the reference cluster, and the bare one whose instructions are counted."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import harness
from harness import eventually
from harness.overload import SlowCores
from processes import load_core, prefer, server_core
from programs import MeasureError, messages, shardkv
from servers import Server, listed
from wire import GET_VIEW, Connection

SHARDS = (int, 256, 8, "of the cluster")
"""The option of each command that starts the reference cluster. 256 is the default of `shardkv init`."""


class ReferenceCluster(harness.Cluster):
    """The harness's default cluster. Each planned primary leads its shard when this returns."""

    def __init__(
        self,
        shards: int,
        nodes: int = 3,
        *,
        is_pinned: bool = False,
        wrapper: Sequence[object] = (),
        data_folders: Sequence[Path] = (),
        **departures: Any,
    ) -> None:
        """is_pinned: all nodes share one core, and the load generator has another.
        wrapper: a command under which n1 runs.
        data_folders: of n1, n2, …
        departures: the harness's other arguments.
        """
        cores, self._load_cores = (server_core(), load_core()) if is_pinned else ([], [])
        departures.setdefault("program", shardkv())
        super().__init__(nodes, policy={"shards": shards}, **departures, cores=cores, start=False)
        with self.starting():
            for member in self.etcd.processes.values() if self.etcd else ():
                prefer(member.id)
            self.nodes["n1"].program = [*wrapper, *self.nodes["n1"].program]
            for node, folder in zip(self.nodes.values(), data_folders):
                node.options["data_dir"] = folder
            self.prepare()
            self.start()
            self.settle()

    def prepare(self) -> None:
        """Lets a subclass change the nodes before their first start."""

    @property
    def processes(self) -> list[harness.Process]:
        return [node.process for node in self.nodes.values()]

    def start(self, *names: str) -> None:
        super().start(*names)
        for name in names or self.nodes:
            prefer(self.nodes[name].process.id)

    def is_settled(self, status: Any = None) -> bool:
        """Each shard has its planned members, and the planned primary. A node that returns takes its primaries back."""
        return all(
            shard["members"][:1] == shard["wanted"][:1] and set(shard["members"]) == set(shard["wanted"])
            for shard in (status or self.status())["shards"]
        )

    def settle(self) -> None:
        self.wait_ready()
        eventually("the planned primaries lead their shards", self.is_settled, pause=0.3)

    def join(self, name: str) -> None:
        """Starts a new node, and waits until it has copied nine tenths of its share, and no copy is under way."""
        self.add_node(name)
        self.start(name)

        def has_its_share() -> bool:
            replicas = [member for shard in self.status()["shards"] for member in shard["members"]]
            return replicas.count(name) >= int(0.9 * len(replicas) / len(self.nodes)) and self.is_settled()

        eventually(f"{name} has its share of the shards", has_its_share, seconds=600, pause=1)

    def routed(self) -> Server:
        """For a load whose clients send each write to its shard's present primary."""
        primaries = [self.nodes[shard["members"][0]].port for shard in self.status()["shards"]]
        routing = {"primaries": listed(primaries), "view": 1}
        routing |= {"tls": True, "token": self.credentials.token} if self.credentials else {}
        return Server(self.processes[0], "kv", primaries[0], self._load_cores, routing)


class SlowCluster(ReferenceCluster):
    """The reference cluster with all ports. `cores` can limit each of its threads to a share of a core."""

    def __init__(self, shards: int, loops: int) -> None:
        super().__init__(shards, grpc=True, redis=True, options={"threads": loops})

    def prepare(self) -> None:
        self.cores = SlowCores(self)


class BareCluster(harness.Cluster):
    """Nodes that follow a map file and hold all its shards, without disks, TLS and etcd. n1 is the primary."""

    def __init__(self, programs: Mapping[str, Sequence[object]], shards: int, grpc: bool = False) -> None:
        """programs: the command that runs `shardkv`, for each of n1, n2, …"""
        bare = {"disks": False, "secure": False, "admin": False, "etcd_members": 0, "options": {"threads": 1}}
        self._shards = shards
        super().__init__(
            len(programs), shard_map=[list(programs)] * shards, **bare, grpc=grpc, program=shardkv(), start=False
        )
        with self.starting():
            for name, program in programs.items():
                self.nodes[name].program = program
                self.start(name)
                prefer(self.nodes[name].process.id)
            self.wait_ready()

    def server(self, name: str) -> Server:
        """Writes name no view where the node may have to forward them."""
        node = self.nodes[name]
        return Server(node.process, "kv", node.port, (), {"shards": self._shards, "view": int(len(self.nodes) == 1)})

    def settle(self) -> None:
        """Waits until n1 is the primary of each shard, which takes some seconds longer than `wait_ready`."""
        for _ in range(200):
            if all(self.view(shard)[1] == "n1" for shard in range(1, self._shards + 1)):
                return self.wait_ready()
            time.sleep(0.3)
        raise MeasureError("the primaries are not those that the map lists first")

    def view(self, shard: int) -> tuple[int, str]:
        """The number of a shard's view, and its primary."""
        with Connection(self.nodes["n1"].port, GET_VIEW) as connection:
            request = messages().GetViewRequest(shard=shard).SerializeToString()
            view = messages().View.FromString(connection.call([request])[0])
        return view.epoch, view.members[0].node if view.members else ""
