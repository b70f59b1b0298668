"""Runs the programs of Benchmarks/Applications.

A client's arguments are MODE PREFIX ADDRESS…. It sets a key to a growing number, reads it back, and waits 50 ms. After
two acknowledged writes it takes the next key. For each call it prints the time in ms since 1970, and then
`set KEY VALUE`, `get KEY VALUE` or `failed MESSAGE`.
"""

from __future__ import annotations

import sys
from functools import cache
from pathlib import Path

from harness import ROOT, TOOLS, Process, call
from harness.programs import provide
from hosts import Store
from programs import VERSIONS, python_package, redis_py_folder

FOLDER = ROOT / "Benchmarks/Applications"
LIBRARIES = {
    "native": ["our Python client"],
    "gRPC": ["Go on stubs"],
    "balancer": ["redis-py", "go-redis", "phpredis", "node-redis"],
    "Sentinel": ["redis-py", "go-redis", "phpredis"],
    "Cluster": ["redis-py", "go-redis", "phpredis", "node-redis"],
}
"""By mode. node-redis 4 has no Sentinel client."""


def build_go(compiler: list[object], path: str, *sources: str) -> list[object]:
    program = TOOLS / f"application-{Path(sources[0]).stem}"
    variables = {"GOPATH": path, "GO111MODULE": "off", "CGO_ENABLED": "0"}
    call(*compiler, "build", "-o", program, *(FOLDER / source for source in sources), environment=variables)
    return [program]


@cache
def commands() -> dict[str, list[object]]:
    """The command of each program."""
    for function in ("provide_redis_libraries", "provide_go", "provide_haproxy"):
        provide(function)
    folder = TOOLS / "redis-libraries"
    go_root, go_path = folder / "usr/lib/go-1.24", f"{folder}/usr/share/gocode"
    new_go = ["env", f"GOROOT={go_root}", go_root / "bin/go"]
    VERSIONS["phpredis"] = call("dpkg-query", "--show", "--showformat=${Package} ${Version}", "php-redis")
    for name in ("go-redis", "node-redis"):
        VERSIONS[name] = f"{name} " + call("dpkg", "--field", *folder.glob(f"*{name}*.deb"), "Version").strip()
    packages = [redis_py_folder(), ROOT / "clients/python/src", python_package("protobuf", "protobuf>=4.21")]
    python = ["env", "PYTHONPATH=" + ":".join(map(str, packages)), sys.executable]
    return {
        "our Python client": [*python, FOLDER / "client.py"],
        "Go on stubs": build_go(["go"], f"{ROOT}/.build/go:/usr/share/gocode", "stubs.go", "calls.go"),
        "redis-py": [*python, FOLDER / "client.py"],
        "go-redis": build_go(new_go, go_path, "go-redis.go", "calls.go"),
        "phpredis": ["php", FOLDER / "phpredis.php"],
        "node-redis": ["env", f"NODE_PATH={folder}/usr/share/nodejs", "node", FOLDER / "node-redis.js"],
        "locks": [*python, FOLDER / "locks.py"],
        "load": build_go(new_go, go_path, "load.go"),
    }


def start(program: str, store: Store, *arguments: object) -> Process:
    """The program gets the store's CA and token."""
    variables = dict.fromkeys(["SHARDKV_TLS_CA", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], str(store.authority))
    variables |= {"SHARDKV_TOKEN": store.token, "NO_PROXY": "*"}
    return Process(*commands()[program], *arguments, environment=variables)
