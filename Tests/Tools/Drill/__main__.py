"""The drill. scripts/test.sh drill runs it, and describes its options."""

from __future__ import annotations

import argparse
import contextlib
import re
import resource
import signal
import sys
import tempfile
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from time import monotonic

import backups
import report
import steps
import turnover
import upgrade
import window
from access import Access, connect_redis
from drill import Drill
from harness import HarnessError
from ledger import REDIS_WRITES, summarize_failures
from load import OWN_LIBRARY

FULL = {"size": 2 << 30, "clients": 200, "rate": 1000, "seconds": 3.0, "wait_seconds": 300, "window_size": 100_000}
SMALL = {"size": 32 << 20, "clients": 100, "rate": 600, "seconds": 0.5, "wait_seconds": 120, "window_size": 5000}


def size(text: str) -> int:
    if not (parts := re.fullmatch(r"(\d+)([KMG])iB", text)):
        raise argparse.ArgumentTypeError(f"{text} is not a size such as 500MiB or 2GiB")
    return int(parts[1]) << 10 * (1 + "KMG".index(parts[2]))


def positive(text: str) -> int:
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text} is not a whole number above 0")
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/test.sh drill", usage="see scripts/test.sh drill --help", add_help=False
    )
    parser.add_argument("--small", action="store_true")
    parser.add_argument("--without-disks", action="store_true")
    parser.add_argument("--turnover", action="store_true")
    parser.add_argument("--followed", action="store_true")
    parser.add_argument("--size", type=size)
    for option in ("--clients", "--rate", "--threads", "--shards"):
        parser.add_argument(option, type=positive)
    parser.add_argument("--no-flush", action="store_true")
    parser.add_argument("--result", type=Path)
    parser.add_argument("--upgrade-to", type=Path)
    parser.add_argument("--older-client", type=Path)
    given = parser.parse_args()
    if given.upgrade_to and given.rate:
        parser.error("an upgrade runs at half of the capacity that it measures, so leave out --rate")
    if given.upgrade_to and given.followed:
        parser.error("an upgrade always runs continuous backups, so leave out --followed")
    parser.set_defaults(**(SMALL if given.small else FULL))
    options = parser.parse_args()
    if options.result and not options.result.parent.is_dir():
        parser.error(f"--result: there is no directory {options.result.parent}")
    if bool(options.upgrade_to) != bool(options.older_client):
        parser.error("--upgrade-to and --older-client need each other; scripts/test.sh upgrade gives both")
    return options


@contextlib.contextmanager
def step(drill: Drill, title: str | None) -> Iterator[None]:
    """Times a step, and prints the violations that it has found and the reasons of its failed calls."""
    print(f"{title} …", file=sys.stderr, flush=True)
    began_at, known, known_problems = monotonic(), len(drill.violations), len(drill.reported_problems)
    known_failures = len(drill.ledger.failures)
    drill.current_step = str(title)
    yield
    new = len(drill.violations) - known
    drill.steps.append((str(title), monotonic() - began_at, new))
    lines = [f"{key!r}: {detail}" for _, key, detail in islice(drill.violations.values(), known, known + 5)]
    lines += [f"status reports: {summary}" for summary in drill.reported_problems[known_problems:]]
    summary = f"  {monotonic() - began_at:.1f} s, {new} violations"
    failures = summarize_failures(drill.ledger.failures[known_failures:])
    print(summary, *failures, *lines, sep="\n  ", file=sys.stderr, flush=True)
    drill.findings += [f"after {title}: {line}" for line in lines]


def run(drill: Drill) -> None:
    with contextlib.ExitStack() as first_cluster:
        with step(drill, "the cluster starts, and the data is loaded"):
            drill.cluster = first_cluster.enter_context(drill.new_cluster("first"))
            access = Access.to(drill.cluster)
            drill.data_bytes = drill.bulk.load(access)
            with connect_redis(drill.cluster) as port:
                window.load(port, drill.options.window_size)
            drill.start_load([drill.options.older_client or OWN_LIBRARY] * 2)
        with_disks = steps.SMALL if drill.options.small else steps.UNDER_LOAD
        actions = steps.WITHOUT_DISKS if drill.options.without_disks else with_disks
        if drill.options.upgrade_to:
            actions = upgrade.STEPS
        if drill.options.turnover:
            actions = turnover.STEPS
        if drill.options.followed:
            actions = [backups.follow, *actions, backups.stop_following]
        for action in actions:
            with step(drill, action.__doc__):
                drill.load.resume(drill.cluster)
                drill.run_load()
                drill.cluster.wait_ready(drill.options.wait_seconds)
                action(drill)
                drill.wait_ready()
                drill.run_load()
                drill.ledger.record(drill.load.pause())
                drill.check(drill.cluster, is_complete=action is actions[-1])
    if not drill.ledger.counts[REDIS_WRITES]:
        raise HarnessError("no write through the Redis port was acknowledged; that takes 10 clients or more")
    if drill.options.upgrade_to:
        upgrade.require_reads_at_all_ports(drill)
        afterwards = upgrade.AFTERWARDS
    elif drill.options.turnover:
        afterwards = []
    else:
        afterwards = [backups.restore_what_was_followed] if drill.options.followed else steps.AFTERWARDS
    for action in afterwards:
        with step(drill, action.__doc__):
            action(drill)


def main() -> None:
    options = parse_options()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    # An exit lets each `with` end its processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    failure = None
    with tempfile.TemporaryDirectory(prefix="shardkv-backup-") as folder:
        drill = Drill(options, backups=Path(folder))
        try:
            run(drill)
        except Exception as error:
            failure = error
    page = report.page(drill, failure)
    print(page, end="", flush=True)
    if options.result:
        options.result.write_text(page)
    if not report.has_passed(drill, failure):
        sys.exit(report.diagnosis(drill, failure))


if __name__ == "__main__":
    main()
