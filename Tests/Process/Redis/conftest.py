from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster
from servers import connect


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """The reference cluster, shared by all tests that stop no node. Databases 8 to 15 are for tests that shard them."""
    policy = {"shards": shards} if (shards := os.environ.get("SHARDKV_TEST_SHARDS")) else None
    with Cluster(redis=True, policy=policy) as started:
        yield started


@pytest.fixture
def client(cluster: Cluster) -> Iterator[redis.Redis]:
    """The operator's client of database 0 at n1. The database is empty."""
    with connect(cluster) as connected:
        connected.flushdb()
        yield connected
    cluster.check_running()


@pytest.fixture(scope="session")
def sharded(cluster: Cluster) -> int:
    cluster.run("redis", "shard", 13)
    return 13


@pytest.fixture(params=["ordinary", "sharded"])
def database(request: pytest.FixtureRequest) -> int:
    """Runs a test with an ordinary database, and with a sharded one."""
    return 0 if request.param == "ordinary" else int(request.getfixturevalue("sharded"))


@pytest.fixture
def own() -> Iterator[Cluster]:
    """A small cluster for one test that stops nodes."""
    with Cluster(redis=True, policy={"shards": 4}) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def import_node() -> Iterator[Cluster]:
    policy = {"shards": 4, "replicas": 1, "max_value_bytes": "256KiB"}
    with Cluster(1, redis=True, etcd_members=0, policy=policy) as cluster:
        cluster.run("redis", "shard", 1)
        yield cluster


@pytest.fixture
def target(import_node: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """An empty node to import into. Its database 1 is sharded."""
    connect(import_node).flushall()
    import_node.environment["TMPDIR"] = str(tmp_path_factory.mktemp("t"))
    return import_node
