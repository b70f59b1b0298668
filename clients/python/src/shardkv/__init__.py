"""A client of ShardKV, a sharded, replicated in-memory key-value store.

from shardkv import Client

with Client("shardmap.json") as client:
    client.set("key", "value", ttl=60)
    client.get("key")
"""

from .blocking import Client
from .client import AsyncClient, Entry
from .errors import (
    BatchError,
    ClientClosedError,
    IndeterminateWriteError,
    InvalidArgumentError,
    RetryBudgetExhaustedError,
    ShardKVError,
    ShardMapError,
)
from .options import Options
from .replica_errors import ReplicaFailure
from .shard_map import ShardMap
from .status import Reason, StatusCode

__all__ = [
    "AsyncClient",
    "BatchError",
    "Client",
    "ClientClosedError",
    "Entry",
    "IndeterminateWriteError",
    "InvalidArgumentError",
    "Options",
    "Reason",
    "ReplicaFailure",
    "RetryBudgetExhaustedError",
    "ShardKVError",
    "ShardMap",
    "ShardMapError",
    "StatusCode",
]
