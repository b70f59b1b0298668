"""The programs that measure and that are measured: built from this repository, or fetched into .build/tools."""

from __future__ import annotations

import importlib
import os
import shutil
import sys
from functools import cache
from pathlib import Path
from typing import Any

from harness import ROOT, TOOLS, HarnessError, call, install

VERSIONS: dict[str, str] = {}
"""The versions of the programs that this run used."""


class MeasureError(HarnessError):
    """Tells the user why a figure cannot be measured."""


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


@cache
def shardkv() -> Path:
    named = os.environ.get("SHARDKV_BINARY")
    program = Path(named).resolve() if named else release_build()
    VERSIONS["ShardKV"] = call(program, "--version").strip()
    return program


def release_build() -> Path:
    install()
    note("building shardkv")
    build = ["swift", "build", "-c", "release", "--package-path", ROOT, "--product", "shardkv"]
    call(*build)
    return Path(call(*build, "--show-bin-path").strip()) / "shardkv"


@cache
def c_program(name: str, *options: str) -> Path:
    """A program of Benchmarks/LoadGenerator, compiled if its sources have changed."""
    folder, program = ROOT / "Benchmarks/LoadGenerator", TOOLS / name
    changed = max(source.stat().st_mtime for source in folder.rglob("*.[ch]"))
    if not program.exists() or program.stat().st_mtime < changed:
        install("cc:gcc")
        TOOLS.mkdir(parents=True, exist_ok=True)
        core = [f"-I{folder}/core/include", *folder.glob("core/*.c")]
        call("cc", "-std=gnu17", "-O2", folder / f"{name}.c", *core, *options, "-lm", "-lssl", "-o", program)
    return program


def python_package(name: str, *requirement: str) -> Path:
    """The folder of a package of PyPI."""
    folder = TOOLS / name
    if not folder.exists():
        install("pip3:python3-pip")
        note(f"fetching {name}")
        call("pip3", "install", "--quiet", "--target", folder, *requirement)
    return folder


@cache
def valkey_server() -> list[object]:
    """The command of Valkey's server: the one on this machine, or else that of conda-forge."""
    program = shutil.which("valkey-server") or TOOLS / "valkey-server/bin/valkey-server"
    if not Path(program).exists():
        if not shutil.which("micromamba"):
            raise MeasureError("Valkey is missing: put valkey-server 9.1 or micromamba on the PATH")
        note("fetching valkey-server")
        call("micromamba", "create", "-y", "-p", TOOLS / "valkey-server", "-c", "conda-forge", "valkey-server=9.1")
    VERSIONS["Valkey"] = call(program, "--version").partition(" sha=")[0].strip()
    return [program]


def redis_py_folder() -> Path:
    folder = python_package("redis-py", "redis[hiredis]")
    VERSIONS["redis-py"] = ", ".join(sorted(each.stem for each in folder.glob("*redis-*.dist-info")))
    return folder


@cache
def redis_py() -> Any:
    """The module `redis`."""
    sys.path.insert(1, str(redis_py_folder()))
    return importlib.import_module("redis")
