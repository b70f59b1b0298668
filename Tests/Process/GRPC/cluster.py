"""Real servers with gRPC ports."""

from __future__ import annotations

import socket

import harness


class Cluster(harness.Cluster):
    """Follows a map file, in which a node may have no shard. For a quick start there are no disks and no etcd.

    A secure one has a token for each permission, and the certificate `web`, which may read.
    """

    def __init__(self, nodes: int, shard_map: list[list[str]], secure: bool = False) -> None:
        super().__init__(nodes, shard_map=shard_map, etcd_members=0, disks=False, secure=secure, grpc=True, start=False)
        self.targets = {name: node.options["grpc_listen"] for name, node in self.nodes.items()}
        with self.starting():
            if self.credentials:
                for permissions in ("read", "write", "read,write", "administer"):
                    self.credentials.add_token(permissions.replace(",", "-"), permissions)
                self.credentials.add_certificate("web", "read")
            self.start()
            self.wait_ready()
            # A cluster is ready without the nodes that have no shard.
            for target in self.targets.values():
                address = tuple(target.split(":"))
                harness.eventually(f"{target} listens", lambda at=address: socket.create_connection(at)).close()
