"""Server CPU for a Get over gRPC that the node answers itself, beside an echo server of grpc-swift-2.

h2load asks for one key with a value of 32 B, on 16 connections with so many streams each. The length of the answers is
checked. Each server has one core. Figures are the median of all rounds, and the least and the greatest. The first build
of grpc-swift-2 takes many minutes: `--only ShardKV` leaves it out.
"""

from __future__ import annotations

import re
import tempfile
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from cluster import one_node
from harness import eventually, free_port
from processes import Process, cores_for
from programs import MeasureError, debian_program, grpc_peer, messages
from report import Report
from samples import in_turns, ratios, spread
from servers import Result, Server
from wire import GRPCConnection, grpc_message

OPTIONS = {"rounds": (int, 5, 1, "runs of each")}
Run = Callable[[int], Result]


def request() -> bytes:
    return messages().GetRequest(key=b"key-000000000000").SerializeToString()


def h2load(server: Server, path: str, calls: int, answer: bytes, streams: int) -> Result:
    with tempfile.NamedTemporaryFile(buffering=0) as body:
        body.write(grpc_message(request()))
        command = [*debian_program("h2load", "nghttp2-client"), "-n", calls, "-c", 16, "-m", streams, "-d", body.name]
        command += ["-H", "content-type: application/grpc", "-H", "te: trailers"]
        before = server.process.cpu_seconds
        with Process(*command, f"http://127.0.0.1:{server.port}{path}", cores=server.cores) as load:
            load.finish()
            # A call that fails has the HTTP status 200 too, but no message.
            if not re.search(rf"\({calls * len(grpc_message(answer))}\) data", load.output):
                raise MeasureError(f"answers are missing or wrong: {load.output[-1000:]}{load.errors}")
    return {"cpu": (server.process.cpu_seconds - before) * 1e6 / calls}


@contextmanager
def ours() -> Iterator[Run]:
    port = free_port()
    with one_node(grpc_listen=f"127.0.0.1:{port}") as server:
        server.fill(keys=1000)
        answer = messages().GetResponse(value=bytes(32), was_found=True).SerializeToString()
        yield partial(h2load, replace(server, port=port), "/kv.Kv/Get", 64_000, answer)


@contextmanager
def peer() -> Iterator[Run]:
    port, path, (cores, load_cores) = free_port(), "/shardkv.benchmark.Echo/Echo", cores_for(1)
    with Process(grpc_peer(), "serve", "--port", port, cores=cores) as process:
        with eventually("grpc-peer listens", partial(GRPCConnection, port, path)) as connection:
            connection.call([request()])
        yield partial(h2load, Server(process, "grpc", port, load_cores), path, 8000, request())


PARTS = {"ShardKV": ours, "grpc-swift-2": peer}


def measure(report: Report, options: Namespace, parts: dict[str, Any]) -> None:
    with ExitStack() as stack:
        servers = {name: stack.enter_context(start()) for name, start in parts.items()}
        for streams in (1, 16, 64):
            runs = in_turns(options.rounds, {name: partial(run, streams) for name, run in servers.items()})
            cells = {f"{name}, µs": spread([run["cpu"] for run in results]) for name, results in runs.items()}
            if len(runs) == len(PARTS):
                cells[" / ".join(runs)] = spread(ratios(*runs.values(), "cpu"))
            report.row({"streams": streams, **cells, "target, µs": 10 if streams == 16 else "–"})
