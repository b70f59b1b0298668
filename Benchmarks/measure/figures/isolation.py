"""The latency of Gets while other clients send expensive requests to the same server.

10,000 Gets a second, at a server with one thread. The other clients repeat their requests without a pause, on the
load's core when that is idle. Runs with them and without take turns; a ratio is the median of all pairs, and the least
and the greatest.
"""

from __future__ import annotations

import os
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from threading import Event

from cluster import one_node
from programs import messages
from report import Report
from samples import in_turns, middle, ratios, spread
from servers import Result, Server
from wire import GET_SHARD_CONTENTS, GET_STATUS, Connection

OPTIONS = {"rounds": (int, 7, 1, "pairs of runs"), "seconds": (float, 1.0, 0.3, "of a run")}
KEYS, TARGET = 1000, 2
Client = tuple[int, list[list[bytes]]]
"""A method, and the batches of requests that a client sends in turn."""


def repeat(server: Server, client: Client, end: Event) -> int:
    """Returns how many requests were answered. The thread must not delay the load generator."""
    os.sched_setaffinity(0, server.cores or os.sched_getaffinity(0))
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    (method, batches), count = client, 0
    with Connection(server.port, method) as connection:
        while not end.is_set():
            count += len(connection.call(batches[count % len(batches)]))
    return count


def compare(name: str, server: Server, clients: list[Client], report: Report, options: Namespace) -> None:
    gets = partial(server.run, keys=KEYS, rate=10_000, seconds=options.seconds)

    def disturbed() -> Result:
        end = Event()
        with ThreadPoolExecutor(len(clients)) as threads:
            counts = [threads.submit(repeat, server, client, end) for client in clients]
            try:
                run = gets()
            finally:
                end.set()
        return {**run, "others": sum(count.result() for count in counts)}

    runs = in_turns(options.rounds, {"without": gets, "with": disturbed})
    cells = {f"p99 µs {kind}": f"{middle(results, 'p99_us'):,.0f}" for kind, results in runs.items()}
    cells[f"with / without, target {TARGET}"] = spread(ratios(runs["with"], runs["without"], "p99_us"))
    report.row({"": name, **cells, "their requests in a run": f"{middle(runs['with'], 'others'):,.0f}"})


def reader(server: Server, shard: int) -> Client:
    """Finds the pages of a shard beforehand, so that the client decodes nothing during a run."""
    pages, token = [], b""
    with Connection(server.port, GET_SHARD_CONTENTS) as connection:
        while token or not pages:
            request = messages().GetShardContentsRequest(shard=shard, page_token=token, max_page_bytes=1 << 20)
            pages.append([request.SerializeToString()])
            token = messages().GetShardContentsResponse.FromString(connection.call(pages[-1])[0]).next_page_token
    return GET_SHARD_CONTENTS, pages


def shards(report: Report, options: Namespace) -> None:
    with one_node() as server:
        server.fill(keys=800_000, depth=64)
        readers = [reader(server, shard + 1) for shard in range(8)]
        compare("8 clients read shards of 100,000 keys, in pages of 1 MiB", server, readers, report, options)


def status(report: Report, options: Namespace) -> None:
    with one_node() as server:
        server.fill(keys=800_000, depth=64)
        compare("1,000 pipelined status requests", server, [(GET_STATUS, [[b""] * 1000])], report, options)


def tombstones(report: Report, options: Namespace) -> None:
    """Tombstones stay for a minute, so the runs must not take longer."""
    with one_node(shards=1) as server:
        server.fill(keys=KEYS + 1_000_000, depth=64)
        server.fill("delete", first=KEYS, keys=1_000_000, depth=64)
        compare("a client reads a shard of a million tombstones", server, [reader(server, 1)], report, options)


PARTS = {"shards": shards, "status": status, "tombstones": tombstones}
