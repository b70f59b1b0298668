"""The sharded Redis database of the instruction counts, and an MGET of its keys."""

from __future__ import annotations

from harness import Cluster
from harness.callers import Answer, RedisCaller
from programs import MeasureError

DATABASE = 2
KEYS = [f"session:{number:024}" for number in range(16)]
VALUE = "v" * 200


class ShardedCaller(RedisCaller):
    def __init__(self, cluster: Cluster, node: str) -> None:
        super().__init__(cluster, node)
        self.require("SELECT", DATABASE)

    def require(self, *words: object) -> None:
        if (answer := self.ask(*words)).code != "OK":
            raise MeasureError(f"{words[0]} failed: {answer}")

    def send_mget(self) -> None:
        self.send("MGET", *KEYS)

    def mget_answer(self) -> Answer:
        answer = self.answer()
        return answer if answer.content == [VALUE.encode()] * len(KEYS) else answer._replace(code="UNEXPECTED")


def store_sharded_keys(cluster: Cluster) -> None:
    """Sharding needs the cluster's clocks to run."""
    cluster.run("redis", "shard", DATABASE)
    with ShardedCaller(cluster, "n1") as caller:
        for key in KEYS:
            caller.require("SET", key, VALUE, "PX", 1_800_000)
