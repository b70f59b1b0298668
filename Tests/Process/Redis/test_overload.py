"""One token's load does no harm to another's, and programs that connect for each request save their handshakes."""

from __future__ import annotations

import contextlib
import os
import resource
import signal
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import Cluster, eventually
from harness.floods import SET, Flood, Handshakes, client_hello, command, field, request
from servers import connect

RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
LOADS: dict[str, Callable[[Cluster, str], Flood | Handshakes]] = {
    "endless scripts": lambda cluster, token: Flood(cluster, token, [command("EVAL_RO", "while true do end", 0)], 12),
    "forwarded endless scripts": lambda cluster, token: Flood(
        cluster, token, [command("EVAL", "while true do end", 0)], 60
    ),
    "pipelines": lambda cluster, token: Flood(
        cluster, token, [command("ZINCRBY", "board", 1, f"p{number}") for number in range(500)], 100
    ),
    "writes": lambda cluster, token: Flood(
        cluster, token, [request(SET, field(1, b"%d" % key) + field(3, 1)) for key in range(512)], 100, waits=False
    ),
    "handshakes": lambda cluster, _: Handshakes(cluster, "n1", cluster.nodes["n1"].port, 2000),
}


@pytest.fixture(scope="module")
def heavy_token(cluster: Cluster) -> str:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    assert cluster.credentials
    token = cluster.credentials.add_token("heavy", "read,write")
    for node in cluster.nodes:
        eventually("the token works", lambda node=node: Flood(cluster, token, [command("PING")], 1, nodes=[node]))
    return token


@pytest.mark.parametrize("load", LOADS)
def test_locks_are_released_beside_an_overload(cluster: Cluster, heavy_token: str, load: str) -> None:
    def members() -> list[set[str]]:
        return [set(shard["members"]) for shard in cluster.status()["shards"]]

    clients = [connect(cluster, node) for node in cluster.nodes]
    assert all(client.ping() for client in clients)
    with LOADS[load](cluster, heavy_token):
        for client in clients * 3:
            assert client.set(f"lock:{load}", "owner", nx=True, px=60_000)
            assert client.eval(RELEASE, 1, f"lock:{load}", "owner") == 1
        assert members() == [set(cluster.nodes)] * len(members())
    for client in clients:
        client.close()


@pytest.mark.parametrize("port", ["port", "redis_port"])
def test_an_abandoned_handshake_is_not_answered(cluster: Cluster, port: str) -> None:
    """Answering them took all the time that a starved node had for handshakes, so that no client got in."""
    node = cluster.nodes["n1"]

    def first_answer(*, hangs_up: bool) -> bytes:
        with socket.create_connection((node.host, getattr(node, port)), 60) as link:
            # The hello and the end of the stream then arrive in one packet.
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, hangs_up)
            link.sendall(client_hello(cluster, node.host))
            if hangs_up:
                link.shutdown(socket.SHUT_WR)
            return link.recv(1)

    assert first_answer(hangs_up=False) == b"\x16"
    assert first_answer(hangs_up=True) == b""


def children(process: int) -> list[int]:
    """The children of each thread are in the order of their starts."""
    found: list[int] = []
    for path in Path(f"/proc/{process}").glob("task/*/children"):
        with contextlib.suppress(OSError):
            found += map(int, path.read_text().split())
    return found


@contextlib.contextmanager
def slowly_starting_workers(server: int, seconds: float = 0.2) -> Iterator[None]:
    """Each new child of the server stalls, as on a host that is short of CPU."""
    end = threading.Event()

    def hold_up(known: set[int]) -> None:
        while not end.wait(0.001):
            for child in set(children(server)) - known:
                known.add(child)
                with contextlib.suppress(ProcessLookupError):
                    os.kill(child, signal.SIGSTOP)
                    end.wait(seconds)
                    os.kill(child, signal.SIGCONT)

    thread = threading.Thread(target=hold_up, args=(set(children(server)),))
    thread.start()
    try:
        yield
    finally:
        end.set()
        thread.join()


def test_endless_scripts_leave_a_worker_for_other_tokens(cluster: Cluster, heavy_token: str) -> None:
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(cluster, node)) for node in cluster.nodes]
        for node in cluster.nodes.values():
            stack.enter_context(slowly_starting_workers(node.process.id))
        stack.enter_context(LOADS["endless scripts"](cluster, heavy_token))
        for client in clients * 15:
            assert client.eval(RELEASE, 1, "absent", "owner") == 0
            time.sleep(0.1)


def test_a_token_is_not_blamed_for_a_worker_that_got_no_cpu() -> None:
    """A blamed token's scripts would wait for a spare worker, and no new worker starts here."""
    with Cluster(1, redis=True, etcd_members=0, policy={"shards": 1, "replicas": 1}) as cluster:
        client, server = connect(cluster), cluster.nodes["n1"].process.id
        assert client.eval(RELEASE, 1, "absent", "owner") == 0
        eventually("there is a spare worker", lambda: len(children(server)) == 2)
        with slowly_starting_workers(server, seconds=60):
            os.kill(children(server)[0], signal.SIGSTOP)
            assert client.eval(RELEASE, 1, "absent", "owner") == 0


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_resumed_session_needs_its_token_again(cluster: Cluster, version: ssl.TLSVersion) -> None:
    assert cluster.credentials
    context, node, session = cluster.credentials.context(), cluster.nodes["n1"], None
    context.maximum_version = version
    for attempt in range(3):
        plain = socket.create_connection((node.host, node.redis_port), 60)
        with context.wrap_socket(plain, server_hostname=node.host, session=session) as link:
            link.sendall(command("GET", "key"))
            assert link.recv(200).startswith(b"-NOAUTH")
            link.sendall(command("AUTH", cluster.credentials.token))
            assert link.recv(200) == b"+OK\r\n" and link.session_reused == (attempt > 0)
            session = link.session
