"""After a stall that is shorter than a write's timeout, a node refuses the writes of clients that have left."""

from __future__ import annotations

import contextlib
import itertools
import signal
import socket
import ssl
import struct
import time

import pytest
from direct import settled_members, three_ports
from harness import Cluster, eventually
from harness.callers import CALLERS, Caller, new_request_id
from harness.floods import command, field

STALL_SECONDS = 1.0
"""Long enough to be dropped, but no longer than the sleep of an idle event loop."""


def reset_on_close(link: socket.socket) -> None:
    link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def leave(caller: Caller, ending: str) -> None:
    if ending == "half-close":
        caller.stop_sending()
    elif ending == "close_notify":
        caller.socket.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            caller.socket.unwrap()
        caller.socket.settimeout(60)
    else:
        if ending == "reset":
            reset_on_close(caller.socket)
        caller.close()


@pytest.mark.waits
@pytest.mark.parametrize(("place", "threads"), [(0, 4), (1, 1)], ids=["primary", "follower"])
def test_a_short_hang_undoes_no_write(place: int, threads: int) -> None:
    with three_ports(options={"threads": threads}) as cluster:
        members = settled_members(cluster)
        hung, other = members[place], members[2]
        survivors = {port: cluster.enter_context(kind(cluster, other)) for port, kind in CALLERS.items()}
        cases = list(itertools.product(CALLERS, ["close", "reset", "half-close", "close_notify"]))
        callers = {case: cluster.enter_context(CALLERS[case[0]](cluster, hung)) for case in cases}
        patient = cluster.enter_context(CALLERS["native"](cluster, hung))
        worker = cluster.enter_context(CALLERS["redis"](cluster, hung))
        worker.send("BLPOP", "jobs", 0)
        for (port, ending), caller in callers.items():
            assert caller.set(f"{port} {ending}", "new").code == "OK"

        cluster.send(signal.SIGSTOP, hung)
        time.sleep(0.1)
        patient.send_set("patient", "1")
        for (port, ending), caller in callers.items():
            caller.send_set(f"{port} {ending}", "pending")
            leave(caller, ending)
        worker.close()
        time.sleep(STALL_SECONDS)
        eventually("the failover is complete", lambda: survivors["redis"].set("probe", "1").code == "OK")
        for port, ending in cases:
            assert survivors[port].set(f"{port} {ending}", "paid").code == "OK"
        assert survivors["redis"].ask("RPUSH", "jobs", "one").content == 1
        cluster.send(signal.SIGCONT, hung)

        codes = {port: callers[port, "half-close"].answer().code for port in CALLERS}
        assert patient.answer().code == "OK"
        settled_members(cluster)
        assert [case for case in cases if b"paid" not in survivors[case[0]].get(" ".join(case)).content] == []
        assert survivors["redis"].ask("LLEN", "jobs").content == 1
        assert codes == {"native": "UNAVAILABLE", "grpc": "UNAVAILABLE", "redis": "TRYAGAIN"}


@pytest.mark.waits
@pytest.mark.parametrize("port", CALLERS)
@pytest.mark.parametrize(("count", "value_bytes"), [(30, 10_000), (120, 15_000)])
def test_a_close_is_noticed_behind_a_pipeline_that_fills_the_socket(port: str, count: int, value_bytes: int) -> None:
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0, redis=True, grpc=True) as cluster:
        endings = ["close", "half-close", "close_notify"]
        callers = {name: cluster.enter_context(CALLERS[port](cluster, "n1")) for name in [*endings, "patient"]}
        for caller in callers.values():
            assert caller.get("patient").code == "OK"
        cluster.send(signal.SIGSTOP, "n1")
        time.sleep(0.1)
        for name, caller in callers.items():
            for _ in range(count):
                caller.send_set(name, "x" * value_bytes)
            if name in endings:
                leave(caller, name)
        time.sleep(STALL_SECONDS)
        cluster.send(signal.SIGCONT, "n1")
        refusal = "TRYAGAIN" if port == "redis" else "UNAVAILABLE"
        assert {callers["half-close"].answer().code for _ in range(count)} == {refusal}
        assert {callers["patient"].answer().code for _ in range(count)} == {"OK"}
        assert [name for name in callers if b"xxx" in callers["patient"].get(name).content] == ["patient"]


@pytest.mark.waits
@pytest.mark.parametrize("port", CALLERS)
def test_closed_pipelines_that_exceed_the_connection_memory_are_not_executed(port: str) -> None:
    names = [f"closed-{number}" for number in range(12)]
    options = {"max_connection_memory": "4MiB"}
    with Cluster(
        1, policy={"shards": 1, "replicas": 1}, etcd_members=0, redis=True, grpc=True, options=options
    ) as cluster:
        callers = {name: cluster.enter_context(CALLERS[port](cluster, "n1")) for name in names}
        for caller in callers.values():
            assert caller.get("absent").code == "OK"
        cluster.send(signal.SIGSTOP, "n1")
        time.sleep(0.1)
        for name, caller in callers.items():
            for _ in range(30):
                caller.send_set(name, "x" * 15_000)
            caller.close()
        time.sleep(STALL_SECONDS)
        cluster.send(signal.SIGCONT, "n1")
        reader = cluster.enter_context(CALLERS[port](cluster, "n1"))
        eventually("the closed connections are gone", lambda: cluster.nodes["n1"].metric("connections") <= 2)
        assert [name for name in names if b"xxx" in reader.get(name).content] == []


@pytest.mark.waits
def test_a_large_value_that_has_waited_through_a_stall_is_stored_whole() -> None:
    value = "".join(f"{number:08}" for number in range(200_000))
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0, redis=True) as cluster:
        callers = {port: cluster.enter_context(CALLERS[port](cluster, "n1")) for port in ("native", "redis")}
        cluster.send(signal.SIGSTOP, "n1")
        time.sleep(0.1)
        for port, caller in callers.items():
            caller.send_set(port, value)
        time.sleep(STALL_SECONDS)
        cluster.send(signal.SIGCONT, "n1")
        for port, caller in callers.items():
            assert caller.answer().code == "OK"
            assert value.encode() in caller.get(port).content


@pytest.mark.waits
def test_a_waking_node_grants_no_lock_to_a_waiter_that_has_left() -> None:
    def send_lock(caller: Caller, key: str, owner: bytes, times: bytes) -> None:
        caller.send_call("Lock", field(1, key.encode()) + field(2, owner) + times + field(9, new_request_id()), 60)

    # The encoded fields `ttl_ms: 2000`, and `ttl_ms: 60000, wait_ms: 60000`.
    brief, patient = b"\x18\xd0\x0f", b"\x18\xe0\xd4\x03\x38\xe0\xd4\x03"
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0, grpc=True) as cluster:
        holder = cluster.enter_context(CALLERS["native"](cluster, "n1"))
        waiters = {port: cluster.enter_context(CALLERS[port](cluster, "n1")) for port in ("native", "grpc")}
        for key, waiter in waiters.items():
            send_lock(holder, key, b"holder", brief)
            assert holder.answer().code == "OK"
            send_lock(waiter, key, b"waiter", patient)
        time.sleep(0.2)
        cluster.send(signal.SIGSTOP, "n1")
        time.sleep(0.1)
        for key, waiter in waiters.items():
            # The node reads this request first, and the end of the connection only after the wait has ended.
            waiter.send_get(key)
            waiter.stop_sending()
        time.sleep(2)
        cluster.send(signal.SIGCONT, "n1")
        for key, waiter in waiters.items():
            with contextlib.suppress(ConnectionError):
                waiter.answer()
                waiter.answer()
            answer = holder.get(key)
            assert answer.code == "OK" and b"waiter" not in answer.content


def connect(cluster: Cluster, node: str) -> socket.socket:
    address = cluster.nodes[node].host, cluster.nodes[node].redis_port
    return cluster.enter_context(socket.create_connection(address, 60))


def send_and_half_close(link: socket.socket, commands: bytes) -> None:
    """Sends the FIN in the same packet as the last command, so that the node cannot read the command first."""
    link.sendall(commands, socket.MSG_MORE)
    link.shutdown(socket.SHUT_WR)


def reply_codes(link: socket.socket) -> list[bytes]:
    with link.makefile("rb") as replies:
        return [line.split()[0] for line in replies]


@pytest.mark.waits
def test_only_a_stalled_node_refuses_a_client_that_sends_and_closes() -> None:
    """Runs without TLS, so that a client can also send before the node has accepted its connection."""
    policy = {"shards": 1, "replicas": 1}
    with Cluster(1, policy=policy, etcd_members=0, secure=False, redis=True, options={"threads": 4}) as cluster:
        node = "n1"
        idle = [connect(cluster, node) for _ in range(4)]
        time.sleep(1.9)
        for link in idle:
            send_and_half_close(link, command("SET", "served", 1) * 300)
            assert reply_codes(link) == [b"+OK"] * 300

        accepted = [connect(cluster, node) for _ in range(5)]
        for link in accepted:
            link.sendall(command("PING"))
            assert link.recv(7) == b"+PONG\r\n"
        cluster.send(signal.SIGSTOP, node)
        time.sleep(0.1)
        for link in (accepted.pop(), connect(cluster, node)):
            link.sendall(command("SET", "late", 1))
            reset_on_close(link)
            link.close()
        links = [*accepted, connect(cluster, node)]
        for link in links:
            send_and_half_close(link, command("PING") + command("SET", "late", "x" * 100) * 300)
        time.sleep(STALL_SECONDS)
        cluster.send(signal.SIGCONT, node)
        for link in links:
            assert reply_codes(link) == [b"+PONG"] + [b"-TRYAGAIN"] * 300

        time.sleep(0.5)
        fresh = connect(cluster, node)
        send_and_half_close(fresh, command("SET", "served", 2) + command("EXISTS", "late"))
        assert reply_codes(fresh) == [b"+OK", b":0"]


@pytest.mark.waits
@pytest.mark.parametrize(("place", "threads"), [(0, 1), (1, 2)], ids=["primary", "follower"])
def test_a_recovered_cluster_forwards_the_write_of_a_new_client_that_sends_and_closes(place: int, threads: int) -> None:
    """The follower does not retry for such a client, so the primary must trust its idle connections again."""
    with three_ports(secure=False, options={"threads": threads}) as cluster:
        members = settled_members(cluster)

        def write_on_each_loop() -> None:
            for link in [connect(cluster, members[1]) for _ in range(2 * threads)]:
                send_and_half_close(link, command("INCR", "served"))
                assert reply_codes(link)[0].startswith(b":")

        with connect(cluster, members[1]) as patient:
            patient.sendall(command("SET", "served", 0))
            assert patient.recv(5) == b"+OK\r\n"
        write_on_each_loop()
        cluster.send(signal.SIGSTOP, members[place])
        # Old packets can arrive for as long again, so this leaves time for the node to rejoin.
        time.sleep(15)
        cluster.send(signal.SIGCONT, members[place])
        assert settled_members(cluster)[0] == members[0]
        time.sleep(3)
        write_on_each_loop()
