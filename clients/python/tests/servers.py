"""Clusters of real servers; SHARDKV_BINARY names the program."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from harness import Cluster

BINARY = os.environ.get("SHARDKV_BINARY")


def small_cluster(folder: Path, nodes: int = 3, shards: int = 4, secure: bool = False, start: bool = True) -> Cluster:
    """All nodes have all shards of a map file. For a quick start there are no disks and no etcd."""
    if not BINARY:
        pytest.skip("SHARDKV_BINARY does not name the server's program")
    everywhere = [[f"n{number + 1}" for number in range(nodes)]] * shards
    return Cluster(
        nodes,
        shard_map=everywhere,
        hash_tags=True,
        etcd_members=0,
        disks=False,
        secure=secure,
        admin=False,
        folder=folder,
        start=start,
    )


def shell(cluster: Cluster, program: list[str], lines: bytes, *options: str) -> bytes:
    """What a client's shell answers to these lines."""
    command = [*program, "shell", "--timeout", "60s", "--shardmap", str(cluster.map), *options]
    environment = os.environ | cluster.environment
    return subprocess.run(command, input=lines, capture_output=True, timeout=240, env=environment).stdout
