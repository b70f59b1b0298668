"""Takes a program that was built with a sanitizer through failovers under load. scripts/test.sh sanitizers runs it."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import random
import re
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import extras
from access import Access, Ports
from checked_load import KINDS, CheckedLoad
from extras import CALL_ERRORS, Connections, new_key, session
from harness import Cluster, HarnessError, Node, call, eventually, fetch
from harness.results import revision

WAIT_SECONDS = 600
SESSION_TTL_SECONDS = 600
"""That of the load's sessions, so that a long run does not fill the memory."""
SERVER_OPTIONS = {"threads": 4, "max_memory": "256MiB"}
"""With less, the sanitized script workers would take all the memory that the records leave."""
POLICY = {"shards": 16}
"""On a busy machine, a sanitized node cannot rejoin 256 shards without missing its heartbeats."""
TITLES = {"address": "AddressSanitizer", "thread": "ThreadSanitizer"}
HEADING = """# {title}

`scripts/test.sh sanitizers {sanitizer} --seconds {seconds}`, revision {revision}, {date}.
docs/internals/testing.md#sanitizers describes the run, and what the sanitizer cannot see.

"""
SUMMARY = """**Findings: none.**
The load ran for {seconds:.0f} s. In the end the records used {fullness:.0%} of their memory.

| failovers | violations |
|---|---|
| {failovers} | 0 |

| the primary of the Redis database | times |
|---|---|
{faults}

| the ledger has recorded | times |
|---|---|
{loads}
"""


@contextlib.contextmanager
def crash(cluster: Cluster, name: str) -> Iterator[None]:
    """is killed, and restarts"""
    cluster.kill(name)
    yield
    cluster.start(name)


@contextlib.contextmanager
def hang(cluster: Cluster, name: str) -> Iterator[None]:
    """hangs, and continues"""
    cluster.send(signal.SIGSTOP, name)
    yield
    cluster.send(signal.SIGCONT, name)


@contextlib.contextmanager
def drain(cluster: Cluster, name: str) -> Iterator[None]:
    """hands its shards over, and restarts"""
    cluster.stop(name)
    yield
    cluster.start(name)


FAULTS = (crash, hang, drain)


def announce(step: str) -> None:
    print(time.strftime("%H:%M:%S"), step, file=sys.stderr)


def fullness(node: Node) -> float:
    return node.metric("memory_limited_bytes") / node.metric("memory_limit_bytes")


def fill(cluster: Cluster) -> None:
    """Fills two thirds of the memory with sessions in Redis database 0, which expire over the next two hours."""
    node = cluster.nodes["n1"]
    deadline = time.monotonic() + WAIT_SECONDS
    last_error = None
    with Connections(Access.to(cluster), Ports.of(node)) as to:
        while time.monotonic() < deadline:
            cluster.check_running()
            try:
                if fullness(node) >= 2 / 3:
                    return
                for _ in range(20):
                    commands = to.redis.pipeline(transaction=False)
                    for _ in range(25):
                        commands.set(new_key("visit"), session(), ex=random.randint(1, 7200))
                    commands.execute()
            except CALL_ERRORS as error:
                last_error = error
                time.sleep(1)
    raise HarnessError(f"the memory is not filled after {WAIT_SECONDS} s; the last error: {last_error}")


def redis_primary(cluster: Cluster) -> Node | None:
    """The primary of Redis database 0, or None if the node that was asked cannot tell."""
    with contextlib.suppress(*CALL_ERRORS), Connections(Access.to(cluster), Ports.of(cluster.nodes["n1"])) as to:
        _, port = to.redis.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0")
        return next(node for node in cluster.nodes.values() if node.redis_port == int(port))
    return None


def check_script_workers(node: Node) -> None:
    """A confined worker cannot write a sanitizer's report. It exits, which its server counts as `memory_limit`."""
    metrics = fetch(node.admin_url("/metrics")).decode()
    losses = dict(re.findall(r'(?m)^shardkv_script_workers_killed_total{.*reason="(\w+)".*} (\S+)', metrics))
    if float(losses["memory_limit"]) or float(losses["violation"]):
        raise HarnessError(f"a script worker of {node.name} has crashed: {losses}")


def wait_for_each_call(cluster: Cluster, load: CheckedLoad, without: Node | None = None) -> None:
    load.nodes = [Ports.of(node) for node in cluster.nodes.values() if node is not without]
    load.wait_for([*KINDS, *(kind.__doc__ for kind in extras.PAUSE_SECONDS)], meanwhile=cluster.check_running)


def fail_over(cluster: Cluster, load: CheckedLoad, seconds: int) -> Counter[str]:
    """Causes each fault at least once, and goes on for that long. Returns how often each has happened."""
    counts: Counter[str] = Counter()
    end = time.monotonic() + seconds
    faults = itertools.cycle(FAULTS)
    wait_for_each_call(cluster, load)
    while time.monotonic() < end or len(counts) < len(FAULTS):
        fault = next(faults)
        node = eventually("database 0 has a primary", lambda: redis_primary(cluster), WAIT_SECONDS, pause=1)
        check_script_workers(node)
        announce(f"{node.name} {fault.__doc__}")
        with fault(cluster, node.name):
            wait_for_each_call(cluster, load, without=node)
        announce(f"{node.name} catches up")
        wait_for_each_call(cluster, load)
        cluster.wait_ready(WAIT_SECONDS)
        wait_for_each_call(cluster, load)
        load.check()
        counts[fault.__doc__] += 1
    return counts


def exercise(seconds: int) -> str:
    """Returns the summary of a run that has passed."""
    with Cluster(policy=POLICY, grpc=True, redis=True, options=SERVER_OPTIONS, start=False) as cluster:
        announce("the cluster starts")
        cluster.start()
        cluster.wait_ready(WAIT_SECONDS)
        announce("sessions fill its memory")
        fill(cluster)
        announce("the load begins")
        start = time.monotonic()
        access = Access.to(cluster)._replace(is_slow=True)
        nodes = [Ports.of(node) for node in cluster.nodes.values()]
        with CheckedLoad(access, nodes, extras=extras.run, session_ttl=SESSION_TTL_SECONDS) as load:
            faults = fail_over(cluster, load, seconds)
        summary = SUMMARY.format(
            seconds=time.monotonic() - start,
            fullness=fullness(cluster.nodes["n1"]),
            failovers=sum(faults.values()),
            faults="\n".join(f"| {fault} | {count} |" for fault, count in faults.items()),
            loads="\n".join(f"| {name} | {count} |" for name, count in sorted(load.ledger.counts.items())),
        )
        for node in cluster.nodes.values():
            check_script_workers(node)
        announce("all nodes stop")
        cluster.send(signal.SIGTERM)
        for name in cluster.nodes:
            cluster.wait_for_exit(name)
    return summary


@contextlib.contextmanager
def failing_on_findings() -> Iterator[None]:
    """Collects the sanitizers' reports from all servers and commands, and exits with them if there are any."""
    with tempfile.TemporaryDirectory(prefix="shardkv-findings-") as folder:
        common = f"log_path={folder}/report halt_on_error=1"
        # A server exits without freeing its memory. The fuzzer looks for memory that grows.
        os.environ["ASAN_OPTIONS"] = f"{common} detect_leaks=0 {os.environ.get('ASAN_OPTIONS', '')}"
        os.environ["TSAN_OPTIONS"] = f"{common} history_size=4 {os.environ.get('TSAN_OPTIONS', '')}"
        try:
            yield
        finally:
            if reports := "".join(file.read_text(errors="replace") for file in Path(folder).iterdir()):
                sys.exit(call("swift", "demangle", "--simplified", given=reports))


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/test.sh sanitizers")
    parser.add_argument("sanitizer", choices=TITLES)
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--result", type=Path)
    options = parser.parse_args()
    title = TITLES[options.sanitizer]
    heading = HEADING.format(title=title, revision=revision(), date=time.strftime("%Y-%m-%d"), **vars(options))
    if options.result:
        options.result.write_text(heading + "**The run has failed.**\n")
    with failing_on_findings():
        report = heading + exercise(options.seconds)
    print(report)
    if options.result:
        options.result.write_text(report)


if __name__ == "__main__":
    main()
