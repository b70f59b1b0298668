"""The cost of the write-ahead log, restarts and checkpoints.

Values of 32 B, keys of 16 B, one thread, one replica. `logged`: on disk within a second; `durable`: answered after the
flush. A ratio is that of two runs side by side: the median of all rounds, followed by their range. CPU is that
of all threads.
"""

from __future__ import annotations

import os
import re
import socket
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from cluster import Cluster, all_on, metric, one_node
from harness import free_port
from processes import Process, free_threads
from programs import MeasureError
from report import Report
from samples import in_turns, middle, ratios, spread
from servers import Server, serving

OPTIONS = {
    "rounds": (int, 5, 3, "runs of each"),
    "seconds": (float, 3.0, 1.0, "of a run: the log is flushed twice a second"),
    "keys": (int, 10_000_000, 200_000, "of a restart and of a checkpoint"),
}
CPU_TARGET, DURABLE_TARGET, RESTART_TARGET, WRITTEN_TARGET = 1.35, 0.90, 5, 2.5


@contextmanager
def ours(level: str, **options: Any) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder:
        disk = {} if level == "memory" else {"data-dir": f"{folder}/data", "durability": level}
        with one_node(**disk, **options) as server:
            yield server


@contextmanager
def valkey(*options: object) -> Iterator[Server]:
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure."))
        yield stack.enter_context(serving("valkey", options=["--dir", folder, *options]))


def sets(report: Report, options: Namespace) -> None:
    """CPU of a Set with a log beside one without."""
    with ExitStack() as stack:
        servers = {
            "memory": stack.enter_context(ours("memory")),
            "logged": stack.enter_context(ours("logged")),
            "valkey": stack.enter_context(valkey()),
            "valkey everysec": stack.enter_context(valkey("--appendonly", "yes", "--appendfsync", "everysec")),
        }
        for server in servers.values():
            server.fill(depth=64)
        for depth in (1, 16, 64):
            load = {"get_percent": 0, "depth": depth, "seconds": options.seconds, "warmup": options.seconds / 5}
            runs = in_turns(options.rounds, {name: partial(one.run, **load) for name, one in servers.items()})
            own = ratios(runs["logged"], runs["memory"], "server_cpu_us")
            peers = ratios(runs["valkey everysec"], runs["valkey"], "server_cpu_us")
            report.row(
                {
                    "CPU of a Set": f"P={depth}",
                    "logged, µs": f"{middle(runs['logged'], 'server_cpu_us'):.2f}",
                    "logged / memory": spread(own) + (f", target {CPU_TARGET}" if depth == 16 else ""),
                    "Valkey everysec / none": spread(peers),
                    "logged / Valkey everysec": spread(
                        ratios(runs["logged"], runs["valkey everysec"], "server_cpu_us")
                    ),
                }
            )


def flushes(records: int, seconds: float) -> dict[str, float]:
    """The disk alone: appends keys and values of so many records to a file with room set aside, and flushes."""
    data, room, count = os.urandom(48 * records), 64 << 20, 0
    with tempfile.TemporaryFile(buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, room)
        began = time.monotonic()
        while time.monotonic() - began < seconds and file.tell() < room:
            file.write(data)
            os.fdatasync(file.fileno())
            count += records
        return {"ops_per_second": count / (time.monotonic() - began)}


def durable(report: Report, options: Namespace) -> None:
    """Throughput of durable writes beside logged ones."""
    report.text(
        "The disk alone: each flush covers half the Sets in flight, as when a server works on the other half. A\n"
        "server's threads first share one core. With `any`, only its event loop is held to that core."
    )
    with ExitStack() as stack:
        servers = {level: stack.enter_context(ours(level)) for level in ("logged", "durable")}
        for level in ("always", "everysec"):
            servers[level] = stack.enter_context(valkey("--appendonly", "yes", "--appendfsync", level))
        for connections, depth, cores in ((1, 1, "one"), (16, 16, "one"), (64, 64, "one"), (64, 64, "any")):
            for server in servers.values() if cores == "any" else ():
                free_threads(server.process.id, but="loop-0" if server.protocol == "kv" else "valkey-server")
            load = {"get_percent": 0, "connections": connections, "depth": depth, "seconds": options.seconds}
            in_flight = connections * depth
            turns = {name: partial(one.run, **load) for name, one in servers.items()}
            turns["disk"] = partial(flushes, max(1, in_flight // 2), options.seconds)
            runs = in_turns(options.rounds, turns)
            speed = ratios(runs["durable"], runs["logged"], "ops_per_second")
            report.row(
                {
                    "Sets in flight": f"{in_flight:,}",
                    "cores": cores,
                    "durable, Sets/s": f"{middle(runs['durable'], 'ops_per_second'):,.0f}",
                    "p99 µs": f"{middle(runs['durable'], 'p99_us'):,.0f}",
                    "durable / logged": spread(speed) + (f", target {DURABLE_TARGET}" if in_flight == 4096 else ""),
                    "disk alone / logged": spread(ratios(runs["disk"], runs["logged"], "ops_per_second")),
                    "Valkey always / everysec": spread(ratios(runs["always"], runs["everysec"], "ops_per_second")),
                    "durable / Valkey always": spread(ratios(runs["durable"], runs["always"], "ops_per_second")),
                }
            )


def restart(report: Report, options: Namespace) -> None:
    """CPU seconds of a start, for each GB of memory. Valkey starts from its snapshot, which is its faster way."""
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder, ExitStack() as stack:
        cluster = stack.enter_context(
            Cluster(1, all_on("n1"), threads=1, data_dir=f"{folder}/data", durability="logged")
        )
        cluster.nodes["n1"].fill(depth=64, keys=options.keys)
        with serving("valkey", options=["--dir", folder]) as peer:
            peer.fill(depth=64, keys=options.keys)
            with socket.create_connection(("127.0.0.1", peer.port)) as connection:
                connection.sendall(b"SAVE\r\n")
                connection.recv(100)

        def cost(process: Process) -> dict[str, float]:
            seconds, gigabytes = process.cpu_seconds, process.resident_bytes / 1e9
            return {"seconds": seconds, "GB": gigabytes, "per GB": seconds / gigabytes}

        def start_valkey() -> dict[str, float]:
            with serving("valkey", options=["--dir", folder]) as peer:
                return cost(peer.process)

        runs = in_turns(options.rounds, {"ours": lambda: cost(cluster.restart("n1").process), "Valkey": start_valkey})
    for name, results in runs.items():
        per_gigabyte = spread([result["per GB"] for result in results])
        report.row(
            {
                f"restart with {options.keys:,} keys": name,
                "memory": f"{middle(results, 'GB'):.2f} GB",
                "CPU": f"{middle(results, 'seconds'):.1f} s",
                "CPU s per GB": per_gigabyte + (f", target {RESTART_TARGET}" if name == "ours" else ""),
                "per GB / Valkey's": spread(ratios(results, runs["Valkey"], "per GB")),
            }
        )


def checkpoint(report: Report, options: Namespace) -> None:
    """Keys are overwritten until a checkpoint begins. The server may use all cores, as the checkpoint has a thread."""
    with ExitStack() as stack:
        data = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure.")), "data")
        admin = f"127.0.0.1:{free_port()}"
        server = stack.enter_context(one_node(threads=0, data_dir=data, durability="logged", admin_listen=admin))

        def is_under_way() -> bool:
            """The manifest names the files of a checkpoint when it is complete."""
            numbers = [int(file.name.partition("-")[2]) for file in data.glob("checkpoint-*")]
            return bool(numbers) and f"checkpoint {max(numbers)} " not in (data / "manifest").read_text()

        server.fill(depth=64, keys=options.keys)
        count, step = options.keys, min(options.keys, 20_000)
        while not is_under_way():
            if count > 5 * options.keys + 10_000_000:
                raise MeasureError(f"no checkpoint was seen during {count:,} Sets")
            server.fill(depth=64, keys=step)
            count += step
        run = partial(server.run, keys=options.keys, get_percent=50, rate=10_000, seconds=0.5, warmup=0.01)
        during = [run()]
        while is_under_way():
            during.append(run())
        written = int(re.findall(r"\bwrite_bytes: (\d+)", Path(f"/proc/{server.process.id}/io").read_text())[0])
        after = [run() for _ in during]
        usual, slow = (metric(admin, f'checkpoint_slices_total{{speed="{each}"}}') for each in ("usual", "slow"))
        wall, cpu = (metric(admin, f'checkpoint_longest_slice_seconds{{clock="{each}"}}') for each in ("wall", "cpu"))
    report.text("A checkpoint locks one stripe at a time, for one slice. Wall time includes the machine's own stalls.")
    cells = {"longest, CPU": f"{cpu * 1000:.2f} ms, target 1", "longest, wall": f"{wall * 1000:.2f} ms"}
    report.row({"slices of a checkpoint": f"{usual + slow:,.0f}", **cells, "above 1 ms, wall": f"{slow:,.0f}"})
    report.text("10,000 Gets and Sets a second, in runs of 0.5 s.")
    for name, runs in (("during a checkpoint", during), ("after it", after)):
        cells = {f"{each}, ms": spread([run[f"{each}_us"] / 1000 for run in runs]) for each in ("p99", "max")}
        report.row({f"{options.keys:,} keys": name, "runs": len(runs), **cells})
    cells = {"per byte of keys and values": f"{written / count / 48:.2f}"}
    report.row({"bytes written, log and checkpoint": f"{count:,} Sets", **cells, "target": WRITTEN_TARGET})


PARTS = {"sets": sets, "durable": durable, "restart": restart, "checkpoint": checkpoint}
