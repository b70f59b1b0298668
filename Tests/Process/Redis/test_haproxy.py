"""Runs the HAProxy configuration of docs/guides/redis-clients.md, as it is printed there."""

from __future__ import annotations

import contextlib
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from harness import ROOT, TOOLS, Cluster, Process, SimulatedDisk, eventually, free_port
from redis.backoff import NoBackoff
from redis.retry import Retry


@contextlib.contextmanager
def haproxy(cluster: Cluster, folder: Path, changes: dict[str, str] | None = None) -> Iterator[int]:
    assert cluster.credentials
    port = free_port()
    text = (ROOT / "docs/guides/redis-clients.md").read_text().split("```haproxy")[1].split("```")[0].rstrip(" ")
    places = {"127.0.0.1:6379": f"127.0.0.1:{port}", "/etc/haproxy/ca.pem": str(cluster.credentials.authority)}
    for name, node in cluster.nodes.items():
        admin_port = str(node.options["admin_listen"]).rpartition(":")[2]
        places[f"10.0.0.{name[1]}:9102"] = f"{node.host}:{node.redis_port}"
        places[f"verifyhost {name} port 9100"] = f"verifyhost {name} port {admin_port}"
    for placeholder, value in (places | (changes or {})).items():
        assert placeholder in text
        text = text.replace(placeholder, value)
    (folder / "haproxy.cfg").write_text(text)
    libraries = {"LD_LIBRARY_PATH": ":".join(map(str, TOOLS.glob("usr/lib/*-linux-gnu")))}
    with Process(TOOLS / "usr/bin/haproxy", "-db", "-f", folder / "haproxy.cfg", environment=libraries):
        yield port


def plain(port: int, password: str | None) -> redis.Redis:
    return redis.Redis("127.0.0.1", port, password=password, protocol=2, retry=Retry(NoBackoff(), 0), socket_timeout=60)


def connected(port: int, cluster: Cluster) -> redis.Redis:
    assert cluster.credentials
    client = plain(port, cluster.credentials.token)

    def answers() -> bool:
        with contextlib.suppress(redis.ConnectionError):
            return bool(client.ping())
        return False

    eventually("HAProxy has a node", answers)
    return client


def test_a_program_without_tls_reaches_every_node(cluster: Cluster, client: redis.Redis, tmp_path: Path) -> None:
    with haproxy(cluster, tmp_path) as port:
        ports = {node.redis_port for node in cluster.nodes.values()}
        seen = set()

        def reaches_all() -> bool:
            seen.add(connected(port, cluster).info("server")["tcp_port"])
            return seen == ports

        eventually("each node has got a connection", reaches_all)
        # Dovecot updates a quota in this way.
        assert connected(port, cluster).pipeline().set("quota", 5).incrby("quota", 2).execute() == [True, 7]
        assert client.get("quota") == b"7"
        with pytest.raises(redis.AuthenticationError):
            plain(port, None).get("quota")


def test_a_node_with_another_name_is_refused(cluster: Cluster, tmp_path: Path) -> None:
    with haproxy(cluster, tmp_path, {"verifyhost n1": "verifyhost n9", "verifyhost n2": "verifyhost n9"}) as port:
        assert {connected(port, cluster).info("server")["tcp_port"] for _ in range(6)} == {
            cluster.nodes["n3"].redis_port
        }


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL])
def test_a_program_without_a_timeout_survives_its_node(own: Cluster, tmp_path: Path, fault: int) -> None:
    with haproxy(own, tmp_path) as port:
        client = connected(port, own)
        client.set("quota", 7)
        serving = client.info("server")["tcp_port"]
        name = next(name for name, node in own.nodes.items() if node.redis_port == serving)
        own.send(fault, name)

        def read() -> list[Any] | None:
            # A timeout of the client would be another exception, and so fail the test.
            with contextlib.suppress(redis.ConnectionError, redis.ResponseError):
                return client.pipeline().get("quota").info("server").execute()
            return None

        quota, server = eventually("another node answers", read)
        assert quota == b"7" and server["tcp_port"] != serving


@pytest.mark.parametrize("slow_step", ["drain", "copy"])
def test_a_clean_restart_cuts_no_running_call(tmp_path: Path, slow_step: str) -> None:
    """The node answers calls, but is not ready for over three checks, because a shard is copied from it or to it."""
    options = {"drain_timeout": "60s", "copy_rate": "1MiB"}
    shards = [["n2"] if slow_step == "drain" else ["n1", "n2", "n3"]]
    end = threading.Event()

    def count(key: str) -> int:
        """Returns how many increments have failed, and yet were executed."""
        acknowledged, client = 0, connected(port, cluster)
        while not end.is_set():
            with contextlib.suppress(redis.ConnectionError):
                client.incr(key)
                acknowledged += 1
            if slow_step == "copy" and acknowledged % 50 == 0:
                client.connection_pool.disconnect()
        return int(client.get(key)) - acknowledged

    with (
        Cluster(redis=True, shard_map=shards, hash_tags=True, etcd_members=1, disks=False, options=options) as cluster,
        haproxy(cluster, tmp_path) as port,
        ThreadPoolExecutor(12) as threads,
    ):
        with connected(port, cluster) as loader:
            for number in range(60):
                loader.set(f"ballast:{number}", bytes(100_000))
        counters = [threads.submit(count, f"counter:{number}") for number in range(12)]
        try:
            time.sleep(1)
            if slow_step == "drain":
                cluster.write_map([["n1"]])
            cluster.stop("n2")
            cluster.start("n2")
            cluster.wait_ready()
        finally:
            end.set()
        assert [counter.result() for counter in counters] == [0] * 12


def test_the_end_of_a_drain_cuts_no_running_call(tmp_path: Path) -> None:
    """Idle connections are used one after another, until the node has exited."""
    with (
        Cluster(redis=True, policy={"shards": 1}, etcd_members=1, start=False) as cluster,
        ThreadPoolExecutor(40) as threads,
    ):
        disks = [SimulatedDisk(node) for node in cluster.nodes.values()]
        cluster.nodes["n2"].options["drain_timeout"] = "1s"
        cluster.start()
        cluster.wait_ready()
        with haproxy(cluster, tmp_path) as port:
            clients = [connected(port, cluster) for _ in range(400)]
            for disk in disks:
                disk.set_flush_delay(0.06)
            cluster.nodes["n2"].process.terminate()
            calls = []
            for client in clients:
                calls.append(threads.submit(client.incr, "count"))
                time.sleep(0.01)
            acknowledged = sum(call.exception() is None for call in calls)
            cluster.wait_for_exit("n2")
            assert int(connected(port, cluster).get("count")) == acknowledged
