"""Puts servers that were built with ThreadSanitizer under load. scripts/test.sh threads builds them, and runs this."""

from __future__ import annotations

import argparse
import json
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness import Cluster, HarnessError, Process, call, flags, in_a_ring
from harness.results import revision

NODES = ("n1", "n2", "n3")
RATES = {"get_qps": 100, "set_qps": 100, "max_pending": 8, "num_keys": 50, "timeout": "10s"}
LOADS = {
    "a TTL of 300 ms": {"ttl": "300ms"},
    "replicated Sets": {"ttl": "none", "replicate": True},
    "large Sets": {"ttl": "none", "value_bytes": "2KiB"},
}
GRPC = "gRPC without call ids, at all nodes (responses of any status)"
REPORT = """# Data races

`scripts/test.sh threads --seconds {seconds}`, revision {revision}, {date}.
Three servers of a debug build with ThreadSanitizer run with `--threads 2` and data directories. Under load, one is
killed, restarts and copies its shards. At the end all stop by SIGTERM.

| load | Gets | Sets |
|---|---|---|
{rows}

**Reports: none.** No report is suppressed. `Tests/Support/ThreadSanitizer/locks.c` changes what the sanitizer sees:
- It tells when a contended `Mutex` changes hands.
- Atomic operations of 32 bits, which all locks use, order threads but do not count as accesses. So the use of a freed
  lock alone would go unnoticed.

The run does not cover TLS, etcd, the admin port or a change of the map. The sanitizer does not see accesses inside the
system's libraries, except for calls such as `memcpy`.
"""


class Load:
    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self._cluster, self._seconds, self._rounds = cluster, seconds, 0
        self.succeeded: Counter[tuple[str, str]] = Counter()

    @contextmanager
    def round(self, name: str, grpc_nodes: Sequence[str] = NODES) -> Iterator[None]:
        print(f"== {name}", file=sys.stderr)
        self._rounds += 1
        cluster, key = self._cluster, f"key{self._rounds}"
        common = {"duration": f"{self._seconds}s", **RATES}
        native = [
            cluster.launch("stress", *flags(common | LOADS[kind]), "--json", cluster.folder / kind) for kind in LOADS
        ]
        grpc = [cluster.enter_context(self._grpc_sets(node, key)) for node in grpc_nodes]
        yield
        for process in native + grpc:
            if process.finish() != 0:
                raise HarnessError(f"a load failed: {process.errors[-2000:]}")
        if cluster.run("get", key) != "v":
            raise HarnessError("no Set over gRPC took effect")
        for kind in LOADS:
            summary = json.loads((cluster.folder / kind).read_text())
            self.succeeded.update({(kind, method): summary[method]["succeeded"] for method in ("get", "set")})
        self.succeeded[GRPC, "set"] += sum(int(re.findall(r"status codes: (\d+)", each.output)[0]) for each in grpc)

    def _grpc_sets(self, node: str, key: str) -> Process:
        """All nodes get Sets of one key without a call id, so two of them forward the Sets to the primary."""
        body = self._cluster.nodes[node].folder / "set"
        # A gRPC message of 9 bytes: SetRequest { key: four bytes, value: "v" }.
        body.write_bytes(b"\0\0\0\0\x09\x0a\x04" + key.encode() + b"\x12\x01v")
        options = flags({"duration": self._seconds, "clients": 4, "rps": 20, "data": body})
        url = f"http://{self._cluster.nodes[node].options['grpc_listen']}/kv.Kv/Set"
        return Process("h2load", *options, "-H", "content-type: application/grpc", "-H", "te: trailers", url)


def exercise(cluster: Cluster, load: Load) -> None:
    cluster.start()
    cluster.wait_ready()
    with load.round("all nodes serve"):
        pass
    with load.round("a node is killed"):
        time.sleep(1)
        cluster.kill("n1")
    with load.round("it restarts and copies", grpc_nodes=NODES[1:]):
        cluster.start("n1")
    cluster.wait_ready()
    with load.round("all nodes serve again"):
        pass
    for node in cluster.nodes.values():
        node.process.terminate()
    for name in NODES:
        cluster.wait_for_exit(name)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/test.sh threads")
    parser.add_argument("server", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--result", type=Path)
    options = parser.parse_args()
    bare = {"shard_map": in_a_ring(3, 3), "etcd_members": 0, "secure": False, "admin": False}
    with Cluster(**bare, grpc=True, options={"threads": 2}, start=False) as cluster:
        for node in cluster.nodes.values():
            node.program = [options.server]
            node.environment["TSAN_OPTIONS"] = f"log_path={cluster.folder}/race history_size=4"
        load = Load(cluster, options.seconds)
        try:
            exercise(cluster, load)
        finally:
            if reports := "".join(file.read_text() for file in cluster.folder.glob("race.*")):
                sys.exit(call("swift", "demangle", "--simplified", given=reports))
    counts = {kind: (load.succeeded[kind, "get"], load.succeeded[kind, "set"]) for kind in [*LOADS, GRPC]}
    if any(0 in counts[kind] for kind in LOADS):
        sys.exit(f"error: no Get or no Set of a load succeeded: {counts}")
    rows = "\n".join(f"| {kind} | {gets} | {sets} |" for kind, (gets, sets) in counts.items())
    report = REPORT.format(seconds=options.seconds, revision=revision(), date=time.strftime("%Y-%m-%d"), rows=rows)
    print(report)
    if options.result:
        options.result.write_text(report)


main()
