"""Nodes that stand still, as a whole or in part."""

from __future__ import annotations

import ctypes
import os
import shutil
import signal
import time
from pathlib import Path
from urllib.error import HTTPError

import pytest
from direct import one_shard, wait_settled
from harness import Cluster, Node, eventually, fetch

PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 0x4206, 0x4207, 0x40000000


def test_an_overdue_failover_is_logged_and_shown() -> None:
    with one_shard(etcd_members=1) as cluster:
        wait_settled(cluster)
        cluster.etcd.kill(*cluster.etcd.addresses)
        cluster.kill("n1")
        eventually("n2 logs it", lambda: "failover from n1 is taking longer" in cluster.nodes["n2"].process.errors)
        assert (["n1"], "critical") in [
            (each["nodes"], each["severity"]) for each in cluster.problems("failover_overdue")
        ]
        cluster.etcd.start(*cluster.etcd.addresses)
        eventually("the report goes", lambda: not cluster.problems("failover_overdue"))


def health(node: Node) -> int:
    try:
        fetch(node.admin_url("/healthz"))
    except HTTPError as error:
        return error.code
    return 200


def stop_loop(node: Node) -> int:
    """Stops only the thread of the event loop, and returns its id."""
    tasks = Path(f"/proc/{node.process.id}/task").iterdir()
    (thread,) = (int(task.name) for task in tasks if (task / "comm").read_text() == "loop-0\n")
    if any(ctypes.CDLL(None).ptrace(request, thread, None, None) for request in (PTRACE_SEIZE, PTRACE_INTERRUPT)):
        pytest.skip("this process may not trace its children")
    os.waitpid(thread, WAIT_FOR_THREADS)
    return thread


@pytest.mark.waits
def test_a_stuck_loop_fails_the_health_check_and_ends_its_node_but_a_pause_does_not() -> None:
    with Cluster(2, shard_map=[["n1"], ["n2"]], etcd_members=0) as cluster:
        stuck, paused = cluster.nodes.values()
        paused.process.send(signal.SIGSTOP)
        thread = stop_loop(stuck)
        try:
            eventually("the health check fails", lambda: health(stuck) == 503)
            eventually("the node exits", lambda: ") Z " in Path(f"/proc/{thread}/stat").read_text())
        finally:
            # A process can be reaped only after its traced thread.
            stuck.process.send(signal.SIGKILL)
            os.waitpid(thread, WAIT_FOR_THREADS)
        cluster.wait_for_exit("n1", [os.EX_SOFTWARE])
        paused.process.send(signal.SIGCONT)
        time.sleep(2)
        assert health(paused) == 200
        assert ["has been stalled" in node.process.errors for node in (stuck, paused)] == [True, False]


@pytest.mark.waits
def test_a_loop_that_is_stuck_while_the_start_waits_is_noticed() -> None:
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0, secure=False) as cluster:
        node = cluster.nodes["n1"]
        cluster.kill()
        shutil.rmtree(cluster.folder / "registry")
        cluster.start()
        eventually("the node waits for a rebuild", lambda: "the start waits" in node.process.errors)
        thread = stop_loop(node)
        try:
            eventually("the node notices", lambda: "has been stalled" in node.process.errors)
        finally:
            node.process.send(signal.SIGKILL)
            os.waitpid(thread, WAIT_FOR_THREADS)
