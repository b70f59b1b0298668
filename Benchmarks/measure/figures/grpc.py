"""Server CPU for a Get over gRPC that the node answers itself.

h2load reads one key with a value of 32 B on 16 connections, each with the given number of streams. The length of the
responses is checked. The server has one core. Figures are the median of all rounds, followed by their range.
"""

from __future__ import annotations

import re
import tempfile
from argparse import Namespace
from dataclasses import replace
from functools import partial

from cluster import one_node
from harness import free_port
from processes import Process
from programs import MeasureError, debian_program, messages
from report import Report
from samples import spread
from servers import Result, Server
from wire import grpc_message

OPTIONS = {"rounds": (int, 5, 1, "runs of each")}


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


def gets(report: Report, options: Namespace) -> None:
    port = free_port()
    with one_node(grpc_listen=f"127.0.0.1:{port}") as server:
        server.fill(keys=1000)
        answer = messages().GetResponse(value=bytes(32), was_found=True).SerializeToString()
        run = partial(h2load, replace(server, port=port), "/kv.Kv/Get", 64_000, answer)
        for streams in (1, 16, 64):
            cpu = spread([run(streams)["cpu"] for _ in range(options.rounds)])
            report.row({"streams": streams, "ShardKV, µs": cpu, "target, µs": 10 if streams == 16 else "–"})


PARTS = {"gets": gets}
