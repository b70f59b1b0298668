"""Disk write volume.

The [application workload](comparison.md#workloads) runs on ext4 in memory, so few writes share an fsync. A slower disk
receives fewer bytes. *Sessions* is the volume of the values that clients write. At the fixed rates, checkpoints would
add about 1 to the ratio.

Details:

There are 40,000 sessions, all of which every host stores. The nodes and etcd share a file system on a loop device. The
results per host are a third of the device's counters, which include the file system's journal. Only the closed-loop run
spans several checkpoints.
"""

from __future__ import annotations

import os
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from cluster import SHARDS, ReferenceCluster
from figures.workloads import APPLICATION, SESSIONS
from harness import call, install
from report import Report

OPTIONS = {
    "seconds": (float, 10.0, 1.0, "of a run at a fixed rate"),
    "requests": (int, 450_000, 5000, "of the closed loop"),
    "sessions": (int, 40_000, 1000, "in the cluster"),
    "shards": SHARDS,
}
PARTS = {
    "the application, 200 calls a second": {"rate": 200},
    "the application, 2,000 calls a second": {"rate": 2000},
    "the application, closed loop": {},
}
SESSION_BYTES_PER_CALL = 2 / 11 * (200 + 4096) / 2
"""Two of eleven calls set a session, because the release of a lock is a call too."""


@contextmanager
def own_file_system() -> Iterator[Path]:
    install("mkfs.ext4:e2fsprogs")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-", dir="/dev/shm")))
        image, mounted = folder / "image", folder / "mounted"
        mounted.mkdir()
        # Otherwise the kernel initializes the file system in the background, during the measurement.
        call("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "4G")
        call("mount", "-o", "loop", image, mounted)
        stack.callback(call, "umount", mounted)
        yield mounted


def written_bytes(folder: Path) -> int:
    """The bytes that the folder's block device has written. The kernel counts them in sectors of 512."""
    device = folder.stat().st_dev
    return 512 * int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6])


def add_row(report: Report, load: str, calls_per_second: float, disk_bytes_per_call: float) -> None:
    disk_bytes_per_second = disk_bytes_per_call * calls_per_second
    report.row(
        {
            "load": load,
            "calls/s": f"{calls_per_second:,.0f}",
            "sessions, MB/s": f"{SESSION_BYTES_PER_CALL * calls_per_second / 1e6:.2f}",
            "a host's disk, MB/s": f"{disk_bytes_per_second / 1e6:.2f}",
            "disk / sessions": f"{disk_bytes_per_call / SESSION_BYTES_PER_CALL:.1f}",
            "a host's disk, GB a day": f"{disk_bytes_per_second * 86_400 / 1e9:,.0f}",
        }
    )


def measure(report: Report, options: Namespace, parts: Mapping[str, Mapping[str, object]]) -> None:
    with own_file_system() as folder, ReferenceCluster(options.shards, folder=folder) as cluster:
        server = cluster.routed()
        # Writes that name no view are forwarded, so a node may hand over its primary roles meanwhile.
        keys = {"keys": options.sessions, "view": 0}
        server.fill(connections=2, depth=4, **SESSIONS | keys)
        # The checkpoint that the sessions have started belongs to no load.
        time.sleep(options.seconds)
        for name, rate in parts.items():
            length = {"seconds": options.seconds} if rate else {"seconds": 600, "requests": options.requests}
            before = written_bytes(folder)
            measured = server.run(**APPLICATION | keys, **rate, **length, warmup=0)
            disk_bytes_per_call = (written_bytes(folder) - before) / len(cluster.nodes) / measured["ops"]
            add_row(report, name, measured["ops_per_second"], disk_bytes_per_call)
