"""A client of ShardKV, a sharded, replicated in-memory key-value store.

from shardkv import Client

with Client("shardkv://127.0.0.1:9000,127.0.0.1:9001") as client:
    client.set("key", "value", ttl=60)
    client.get("key")
"""

from .blocking import Client
from .client import AsyncClient
from .errors import (
    BatchError,
    BeginAgainError,
    ClientClosedError,
    IndeterminateWriteError,
    InvalidArgumentError,
    LimitError,
    LockLostError,
    LockTimeoutError,
    RetryBudgetExhaustedError,
    ShardKVError,
    ShardMapError,
    StepRefusedError,
)
from .locks import AsyncLock, Lock
from .operations import Do, Entry, If, Outcome
from .options import Options
from .replica_errors import ReplicaFailure
from .scans import Item
from .shard_map import ShardMap
from .status import Reason, StatusCode
from .watches import AsyncWatch, Change, Watch

__all__ = [
    "AsyncClient",
    "AsyncLock",
    "AsyncWatch",
    "BatchError",
    "BeginAgainError",
    "Change",
    "Client",
    "ClientClosedError",
    "Do",
    "Entry",
    "If",
    "IndeterminateWriteError",
    "InvalidArgumentError",
    "Item",
    "LimitError",
    "Lock",
    "LockLostError",
    "LockTimeoutError",
    "Options",
    "Outcome",
    "Reason",
    "ReplicaFailure",
    "RetryBudgetExhaustedError",
    "ShardKVError",
    "ShardMap",
    "ShardMapError",
    "StatusCode",
    "StepRefusedError",
    "Watch",
]
