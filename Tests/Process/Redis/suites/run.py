"""Runs third-party test suites against the Redis port: see scripts/test.sh redis-suites."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

import redis
from harness import Cluster

HERE = Path(__file__).resolve().parent
# The other files test what the port does not offer, such as streams, replication and ACL commands, or need no server.
FILES = {
    "tcl": "type/string type/incr type/hash type/set type/list type/zset keyspace expire scan multi protocol pubsub "
    "scripting",
    "redis-py": "test_commands test_lock test_pipeline test_scripting test_encoding test_pubsub",
}
RULES = tomllib.loads((HERE / "skipped.toml").read_text())["skip"]
if "--short" in sys.argv:
    RULES += [{"reason": rule["reason"], "not_run": rule.get("long", [])} for rule in RULES]


def missing_commands(folder: Path, port: int) -> str:
    """The commands of Redis that the port does not list."""
    with redis.Redis(port=port, protocol=2) as client:
        ours = {name.upper() for name in client.command()}
    theirs = {path.stem.partition("-")[0].upper() for path in (folder / "redis/src/commands").glob("*.json")}
    return " ".join(theirs - ours)


def run_file(folder: Path, suite: str, file: str, port: int) -> list[list[str]]:
    """Returns the outcome, the name and a detail of each case."""
    missing = missing_commands(folder, port)
    excluded = [pattern for rule in RULES for pattern in rule.get("not_run", [])]
    if suite == "tcl":
        source, command = "redis", ["tclsh", str(HERE / "driver.tcl"), str(port), file, missing, *excluded]
    else:
        url = f"redis://localhost:{port}/0"
        source, command = "redis-py", [sys.executable, "-m", "pytest", f"tests/{file}.py", f"--redis-url={url}"]
        command += [
            "-p",
            "outcomes",
            "-qs",
            "--tb=native",
            "--assert=plain",
            "--timeout=30",
            "-m",
            "not onlycluster and not redismod",
        ]
    variables = {"PYTHONPATH": str(HERE), "MISSING_COMMANDS": missing, "EXCLUDED_CASES": "\n".join(excluded)}
    log = folder / f"{Path(file).name}.log"
    with log.open("w") as output:
        ended = subprocess.run(
            command, cwd=folder / source, env=os.environ | variables, stdout=output, stderr=output, check=False
        )
    lines = log.read_text(errors="replace").splitlines()
    cases = [line.split("\t")[1:] for line in lines if line.startswith("CASE\t")]
    # pytest exits with 1 if a case has failed.
    if not cases or ended.returncode not in ((0,) if suite == "tcl" else (0, 1)):
        cases.append(["failed", "(the whole file)", f"see {log}"])
    return cases


def evaluate(outcome: str, name: str, detail: str) -> tuple[str, str]:
    """Applies skipped.toml to the outcome of a case."""
    for rule in RULES if outcome != "skipped" else []:
        if any(fnmatchcase(name, pattern) for pattern in rule.get("failing", []) + rule.get("not_run", [])):
            if outcome == "passed":
                return "failed", "it passes, so remove it from skipped.toml"
            return "skipped", f"listed: {rule['reason']}"
    return outcome, detail


def main(folder: Path, chosen: set[str]) -> int:
    if unknown := chosen - {*FILES, *" ".join(FILES.values()).split()}:
        sys.exit(f"error: there is no suite or file {unknown.pop()}; choose from {FILES}")
    tallies: dict[str, Counter[str]] = {suite: Counter() for suite in FILES}
    # The suites open many connections of their own, without TLS or a password.
    with (
        Cluster(redis=True, secure=False, etcd_members=1, policy={"shards": 4}) as cluster,
        (folder / "outcomes.tsv").open("w") as table,
    ):
        for suite, files in FILES.items():
            for file in (file for file in files.split() if not chosen or {suite, file} & chosen):
                for raw_outcome, case, raw_detail in run_file(folder, suite, file, cluster.nodes["n1"].redis_port):
                    name = f"{file}: {case}"
                    outcome, detail = evaluate(raw_outcome, name, raw_detail)
                    print(outcome, name, detail, sep="\t", file=table, flush=True)
                    cause = "a missing command" if detail.startswith("the port lacks") else detail.partition(":")[0]
                    tallies[suite][f"skipped ({cause})" if outcome == "skipped" else outcome] += 1
                    if outcome == "failed":
                        print(f"FAILED {name}\n    {detail.removeprefix(case)[:300]}", flush=True)
                cluster.check_running()
    for suite, tally in tallies.items():
        print(f"{suite}:", ", ".join(f"{count} {outcome}" for outcome, count in sorted(tally.items())) or "not run")
    return int(any(tally["failed"] for tally in tallies.values()))


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), set(sys.argv[2:]) - {"--short"}))
