"""The clusters that are measured: the reference cluster, and a variant with slowed nodes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import harness
from harness import eventually
from harness.callers import RedisCaller
from harness.overload import SlowCores
from processes import load_core, prefer, server_core
from programs import shardkv
from servers import Server, listed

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

    def redis_primary(self) -> str:
        """The node that is the primary of Redis database 0."""
        with RedisCaller(self, "n1") as sentinel:
            _, port = sentinel.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0").content
        return next(node.name for node in self.nodes.values() if node.redis_port == int(port))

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
