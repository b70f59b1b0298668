"""Measures ShardKV, and compares it with other servers.

`all` measures every result, and writes docs/results. Each of its steps is also a command, which prints Markdown; --save
writes that to docs/results too. Missing programs are installed or built first. SHARDKV_BINARY=PROGRAM measures that
program instead of building one.
"""

from __future__ import annotations

import argparse
import importlib
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "Tests/Support"))

import application_clients
import index
import measure_tests
from harness import HarnessError, etcd_program, install
from harness.results import RESULTS
from long_runs import RECORDED, save_run
from programs import VERSIONS, MeasureError, c_program, note, shardkv, valkey_server
from report import Report
from targets import MEASURED

STEP_LIMIT_SECONDS = 15 * 60


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text} is no regular expression: {error}") from None


def parser() -> argparse.ArgumentParser:
    style = argparse.RawDescriptionHelpFormatter
    whole = argparse.ArgumentParser(prog="measure", description=__doc__, formatter_class=style)
    commands = whole.add_subparsers(dest="command", required=True, metavar="COMMAND")
    everything = commands.add_parser("all", help="Measures all results in about an hour, and writes docs/results.")
    everything.add_argument("--quick", type=Path, metavar="DIR", help="only try each step, and write to this folder")
    for name in MEASURED:
        figure = importlib.import_module(f"figures.{name.replace('-', '_')}")
        about = f"{figure.__doc__}\nParts: {', '.join(figure.PARTS)}"
        command = commands.add_parser(name, help=about.partition("\n")[0], description=about, formatter_class=style)
        command.set_defaults(figure=figure)
        command.add_argument("--only", type=pattern, default="", metavar="REGEX", help="only the parts that match")
        command.add_argument("--quick", action="store_true", help="less of everything: a look, not a figure")
        command.add_argument("--save", nargs="?", type=Path, const=RESULTS, metavar="DIR", help="[docs/results]")
        for option, (kind, usual, quick, meaning) in figure.OPTIONS.items():
            command.add_argument(f"--{option}", type=kind, help=f"{meaning} [{usual}; quick: {quick}]")
    commands.add_parser("test", help="Tests this tool and the load generator, in a minute.")
    commands.add_parser("index", help="Prints all targets, and writes the index and the chart, as each --save does.")
    recorder = commands.add_parser("record", help="Runs a long test, and replaces its row in docs/results.")
    recorder.add_argument("test", choices=RECORDED)
    recorder.add_argument("script", help="such as scripts/test.sh")
    recorder.add_argument("arguments", nargs=argparse.REMAINDER)
    return whole


def refuse_debug_build() -> None:
    shardkv()
    if "+debug" in VERSIONS["ShardKV"]:
        raise MeasureError("docs/results takes no figures of a debug build; unset SHARDKV_BINARY")


def measure(options: argparse.Namespace) -> None:
    figure = options.figure
    for option, (_, usual, quick, _) in figure.OPTIONS.items():
        if getattr(options, option) is None:
            setattr(options, option, quick if options.quick else usual)
        if getattr(options, option) <= 0:
            raise MeasureError(f"--{option} must be above 0")
    parts = {name: part for name, part in figure.PARTS.items() if options.only.search(name)}
    if not parts:
        raise MeasureError(f"--only {options.only.pattern} matches no part; --help lists them")
    is_published = options.save and options.save.resolve() == RESULTS
    if is_published:
        refuse_debug_build()
        if options.quick or options.only.pattern:
            raise MeasureError("docs/results takes only whole measurements; name another folder after --save")
    if options.save:
        options.save.mkdir(parents=True, exist_ok=True)
    report = Report(figure.__doc__)
    if hasattr(figure, "measure"):
        figure.measure(report, options, parts)
    else:
        for name, part in parts.items():
            note(name)
            part(report, options)
    report.finish()
    if options.save:
        report.save(options.save, options.command)
    if is_published:
        index.write()


def run_step(*arguments: object) -> bool:
    """Runs a command in a process of its own, so that its failure affects no other. Returns whether it succeeded."""
    command = [sys.executable, Path(__file__).parent, *arguments]
    with subprocess.Popen(command, env={**os.environ, "SHARDKV_BINARY": str(shardkv())}) as step:
        try:
            return step.wait(STEP_LIMIT_SECONDS) == 0
        except subprocess.TimeoutExpired:
            note(f"error: the step has not ended after {STEP_LIMIT_SECONDS} s")
            return False
        finally:
            step.terminate()


def measure_all(options: argparse.Namespace) -> None:
    """Everything is built and fetched first, so that a missing program is noticed at once."""
    if os.geteuid() != 0:
        raise MeasureError("run this as root: `applications` and `pauses` create network namespaces")
    install("ip:iproute2", "nft:nftables", "strace:strace")
    for provide in (etcd_program, valkey_server, application_clients.commands, shardkv):
        provide()
    c_program("load-generator")
    if not options.quick:
        refuse_debug_build()
    arguments = ["--quick", f"--save={options.quick}"] if options.quick else ["--save"]
    outcomes, failed = [], []
    for name in MEASURED:
        note(f"== {name}")
        began = time.monotonic()
        if not run_step(name, *arguments):
            failed.append(name)
        outcomes.append(f"== {name}: {time.monotonic() - began:.0f} s" + (", FAILED" if name in failed else ""))
        note(outcomes[-1])
    note("\n".join(["", *outcomes]))
    if failed:
        again = (f"  python3 Benchmarks/measure {name} {' '.join(arguments)}" for name in failed)
        raise MeasureError("\n".join(["the failed steps have kept their earlier figures. To repeat them:", *again]))


def record(options: argparse.Namespace) -> None:
    """A failed run is recorded too, unless it ended without a result, as after a failed build."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "result.md")
        code = subprocess.call(["env", options.script, *options.arguments, "--result", file])
        if not file.exists():
            raise MeasureError(f"the test ended with code {code} and without a result, so its row is unchanged")
        save_run(options.test, options.arguments, file.read_text(), has_passed=code == 0)
    index.write()
    sys.exit(code)


def show_index(_: argparse.Namespace) -> None:
    print(index.all_targets())
    index.write()


def main() -> None:
    options = parser().parse_args()
    # Servers and generators have thousands of connections.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    # An exit lets each `with` end its processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        others = {
            "all": measure_all,
            "test": lambda _: measure_tests.run(),
            "index": show_index,
            "record": record,
        }
        others.get(options.command, measure)(options)
    except HarnessError as error:
        sys.exit(f"error: {error}")
    except (BrokenPipeError, KeyboardInterrupt):
        os._exit(130)


main()
