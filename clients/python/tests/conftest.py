from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from fakes import FakeCluster
from harness import Cluster
from hypothesis import HealthCheck, settings
from servers import small_cluster

# How long an example takes is the machine's affair, and each run tries the same examples.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True)
settings.load_profile("untimed")

# The tests must not reach a developer's own cluster.
for variable in ("URL", "SHARDMAP", "TOKEN", "TLS_CA", "TLS_CERTIFICATE", "TLS_KEY", "TLS_SERVER_NAME"):
    os.environ.pop(f"SHARDKV_{variable}", None)


@pytest.fixture
def cluster(tmp_path: Path) -> FakeCluster:
    """Three nodes, once it is entered."""
    return FakeCluster(tmp_path / "map.json")


@pytest.fixture
def real(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers that the test may kill."""
    with small_cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def healthy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three servers that the tests of a file share, each with keys of its own."""
    with small_cluster(tmp_path_factory.mktemp("healthy")) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def _no_error_of_asyncio(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """An exception that nobody took out of its future is a mistake of ours."""
    yield
    records = caplog.get_records("call")
    assert [record.getMessage() for record in records if record.levelno >= logging.ERROR] == []
