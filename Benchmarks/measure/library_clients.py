"""Runs the programs of Benchmarks/RedisLibraries.

Each takes a mode and ports of 127.0.0.1. After each request it prints the time in ms since 1970, and `ok` or the error.
"""

from __future__ import annotations

import re
import sys
import time
from collections import Counter
from functools import cache

from harness import ROOT, TOOLS, call
from harness.programs import provide
from processes import Process
from programs import VERSIONS, redis_py_folder

FOLDER = ROOT / "Benchmarks/RedisLibraries"
STREAK = 90
"""So many successes in a row show that a client works. They use each of its keys three times."""


@cache
def commands() -> dict[str, list[object]]:
    """The command of each library."""
    provide("provide_redis_libraries")
    go_folder = TOOLS / "go-redis"
    go, go_client = go_folder / "usr/lib/go-1.24", go_folder / "client"
    variables = {"GOROOT": str(go), "GOPATH": f"{go_folder}/usr/share/gocode", "GO111MODULE": "off", "CGO_ENABLED": "0"}
    call(go / "bin/go", "build", "-o", go_client, FOLDER / "client.go", environment=variables)
    for package in ("php-redis", "node-redis"):
        VERSIONS[package] = call("dpkg-query", "--show", "--showformat=${Package} ${Version}", package)
    VERSIONS["go-redis"] = "go-redis " + call("dpkg", "--field", *go_folder.glob("*go-redis*.deb"), "Version").strip()
    return {
        "phpredis": ["php", FOLDER / "client.php"],
        "node-redis": ["env", "NODE_PATH=/usr/share/nodejs", "node", FOLDER / "client.js"],
        "go-redis": [go_client],
        "redis-py": ["env", f"PYTHONPATH={redis_py_folder()}", sys.executable, FOLDER / "client.py"],
    }


def libraries(mode: str) -> list[str]:
    """node-redis 4 has no Sentinel client."""
    return [library for library in commands() if (library, mode) != ("node-redis", "Sentinel")]


class LibraryClient(Process):
    """Its times are in seconds since 1970."""

    def __init__(self, library: str, mode: str, ports: list[int]) -> None:
        super().__init__(*commands()[library], mode, *ports)
        self.library, self.mode = library, mode

    def outcomes(self, since: float) -> list[tuple[float, str]]:
        lines = re.findall(r"(?m)^(\d+) (.*)\n", self.output)
        return [(int(at) / 1000, outcome) for at, outcome in lines if int(at) / 1000 >= since]

    def works(self, since: float) -> bool:
        return self.is_running and [outcome for _, outcome in self.outcomes(since)[-STREAK:]] == ["ok"] * STREAK

    def figures(self, began: float, ended: float) -> dict[str, object]:
        """The cells of a table's row, about an event between these times."""
        outcomes = self.outcomes(began)
        errors = Counter(re.sub(r"127\.0\.0\.1:\d+", "…", outcome) for _, outcome in outcomes if outcome != "ok")
        successes = [began, *(at for at, outcome in outcomes if outcome == "ok"), time.time()]
        last_failure = max((at for at, outcome in outcomes if outcome != "ok"), default=began)
        error = errors.most_common(1)[0][0][:70] if errors else ""
        return {
            "requests": len(outcomes),
            "failed": sum(errors.values()),
            "longest gap, s": f"{max(later - earlier for earlier, later in zip(successes, successes[1:])):.1f}",
            "last failure, s": f"{last_failure - began:.1f}" if errors else "",
            "recovers": "yes" if self.works(ended) else "**no**",
            "commonest error": error if self.is_running else "the program has exited",
        }
