"""The cost of expiry: Sets with a TTL, mass expiry, and an idle server."""

from __future__ import annotations

import time
from argparse import Namespace
from functools import partial

from cluster import one_node
from report import Report
from samples import in_turns, ratios, spread
from servers import result

OPTIONS = {"rounds": (int, 5, 2, "runs of each kind"), "seconds": (float, 3, 0.5, "of a run")}


def sets(report: Report, options: Namespace) -> None:
    report.text("## A Set with a time to live\n\nServer CPU, µs, and how many times that of a Set without.")
    with one_node() as server:
        server.fill(keys=100_000, depth=64)
        run = partial(server.run, get_percent=0, keys=100_000, depth=16, seconds=options.seconds, warmup=0.3)
        kinds = {"none": 0, "10 minutes": 600_000, "2 seconds": 2_000}
        samples = in_turns(options.rounds, {name: partial(run, ttl_ms=ttl) for name, ttl in kinds.items()})
    for name, results in samples.items():
        compared = ratios(results, samples["none"], "server_cpu_us")
        report.row({"": name, "µs": spread([each["server_cpu_us"] for each in results]), "ratio": spread(compared)})


def burst(report: Report, options: Namespace) -> None:
    """Keys that are set as fast as possible, with one time to live: they expire as fast."""
    count, ttl = (100_000, 3) if options.quick else (1_000_000, 16)
    others = {"rate": 20_000, "get_percent": 90, "keys": 100_000}
    report.text(f"## {count:,} keys expire at once\n\nLatency of other requests, 20,000 a second, in µs.")
    with one_node() as server:
        server.fill(keys=100_000, depth=64)
        before = server.run(**others, seconds=ttl / 3)
        began = time.monotonic()
        server.fill(first=1_000_000, keys=count, value_bytes=256, ttl_ms=1000 * ttl, depth=64)
        loaded, full, returned = time.monotonic(), server.process.resident_bytes, ""
        time.sleep(max(0, began + ttl - 1 - time.monotonic()))
        run = server.start("run", **others, seconds=11 + loaded - began)
        while run.is_running and not returned:
            # The memory of the values: of each key a tombstone stays for a minute.
            if server.process.resident_bytes <= full - count * 256 * 0.8:
                returned = f"{time.monotonic() - loaded - ttl:.1f}"
            time.sleep(0.1)
        during = result(run)
        for name, latencies in (("before", before), ("while they expire", during)):
            report.row({"": name, **{field: latencies[field] for field in ("p99_us", "p999_us", "max_us")}})
    ratio = f"{during['p999_us'] / before['p999_us']:.2f}"
    report.row({"p99.9 during / before": ratio, "memory is free after, s": returned or "over 10"})


def idle(report: Report, options: Namespace) -> None:
    count, seconds = (1_000_000, 5) if options.quick else (10_000_000, 40)
    with one_node() as server:
        server.fill(keys=count, ttl_ms=1000, ttl_spread_ms=3_600_000, depth=64)
        time.sleep(seconds / 5)
        began, before = time.monotonic(), server.process.cpu_seconds
        time.sleep(seconds)
        busy = (server.process.cpu_seconds - before) / (time.monotonic() - began)
    report.text("## An idle server")
    report.row({"keys that expire within an hour": f"{count:,}", "% of a core": f"{100 * busy:.2f}"})


PARTS = {"sets": sets, "burst": burst, "idle": idle}
