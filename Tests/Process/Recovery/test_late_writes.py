"""No write lands long after its caller has given up, and a caller hears in time why its write has failed."""

from __future__ import annotations

import contextlib
import itertools
import signal
import socket
import time

import pytest
from direct import settled_members, three_ports
from harness import Cluster, Network, call, eventually
from harness.callers import CALLERS, Caller, GRPCCaller, RedisCaller, new_request_id
from harness.floods import command
from harness.metrics import MetricGrowth

ABSENCE_SECONDS = 10
"""Beyond the promise of docs/concepts/consistency.md: the 4 s of a Redis command, and 5 s more."""


class Orders:
    """Callers at all ports of one node, which each set an order to `pending`, give up, and pay it elsewhere."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        self._cluster = cluster
        self._callers: dict[str, Caller] = {}
        for port, ending in itertools.product(CALLERS, ["closes", "stays"]):
            caller = self._callers[f"{port} {ending}"] = cluster.enter_context(CALLERS[port](cluster, node))
            assert caller.set(f"{port} {ending}", "new").code == "OK"

    def send(self) -> None:
        for key, caller in self._callers.items():
            caller.send_set(key, "pending", seconds=1)
            if key.endswith("closes"):
                caller.stop_sending()

    def pay(self, node: str) -> None:
        for key, first in self._callers.items():
            with type(first)(self._cluster, node) as caller:
                eventually(f"{key} is paid", lambda key=key: caller.set(key, "paid").code == "OK")

    def answers(self) -> dict[str, str]:
        """Waits until the node has read all calls. Returns the codes of those whose callers have stayed."""
        for key, caller in self._callers.items():
            with contextlib.suppress(ConnectionError):
                if key.endswith("closes"):
                    caller.answer()
        return {port: self._callers[f"{port} stays"].answer().code for port in CALLERS}

    def undone(self, node: str) -> list[str]:
        def is_paid(key: str) -> bool:
            with type(self._callers[key])(self._cluster, node) as caller:
                answer = caller.get(key)
            assert answer.code == "OK", answer
            return b"paid" in answer.content

        return [key for key in self._callers if not is_paid(key)]

    def go_on(self, was_cut_off: bool = False) -> None:
        """The old connections must become usable again. Only a node that is cut off sends its Redis clients away."""
        for port in CALLERS:
            caller = self._callers[f"{port} stays"]
            if was_cut_off and isinstance(caller, RedisCaller):
                continue
            eventually(f"{port} writes again", lambda caller=caller: caller.set("next", "1", 2).code == "OK")


def wait_for_retransmissions(network: Network, host: str) -> None:
    def are_acknowledged() -> bool:
        return "backoff:" not in call(*network.on(host), "ss", "--tcp", "--info", "--numeric", "state", "connected")

    eventually(f"the old packets of {host} have arrived", are_acknowledged, pause=0.3)


@pytest.mark.waits
@pytest.mark.parametrize(("place", "threads"), [(0, 4), (1, 1)], ids=["primary", "follower"])
def test_a_waking_node_undoes_no_write(place: int, threads: int) -> None:
    with three_ports(options={"threads": threads}) as cluster:
        members = settled_members(cluster)
        hung, other = members[place], members[2]
        orders, worker = Orders(cluster, hung), cluster.enter_context(RedisCaller(cluster, hung))
        assert worker.set("lock", "held").code == "OK"
        cluster.send(signal.SIGSTOP, hung)
        orders.send()
        # More than one read takes, and with a transaction, a script and a message.
        old = [("SET", "data", "x" * 1000)] * 40 + [("MULTI",), ("INCR", "count"), ("EXEC",), ("PUBLISH", "news", 1)]
        old += [("EVAL", "return redis.call('incr', KEYS[1])", 1, "count"), ("FLUSHDB",)]
        worker.socket.sendall(b"".join(command(*words) for words in old))
        orders.pay(other)
        time.sleep(ABSENCE_SECONDS)
        # This command is fresh, but must not overtake those that are discarded.
        worker.send("DEL", "lock")
        cluster.send(signal.SIGCONT, hung)
        codes = orders.answers()
        replies = [worker.answer().code for _ in range(len(old) + 1)]
        # A command that follows the last reply immediately is not part of the failed pipeline.
        assert "earlier command" not in str(worker.get("lock").content)
        settled_members(cluster)
        assert orders.undone(other) == []
        assert codes == {"native": "UNAVAILABLE", "grpc": "DEADLINE_EXCEEDED", "redis": "TRYAGAIN"}
        assert set(replies[:40] + replies[-4:]) == {"TRYAGAIN"}
        assert worker.ask("MGET", "data", "count", "lock").content == [b"", b"", b"held"]
        orders.go_on()


def test_a_deposed_primary_does_not_repeat_the_write_of_a_client_that_has_left(network: Network) -> None:
    """All of it takes less than the command's 4 s, so its age does not stop the write."""
    with three_ports(network=network) as cluster:
        primary, _, other = settled_members(cluster)
        with RedisCaller(cluster, primary) as first, RedisCaller(cluster, other) as second:
            for host in cluster.nodes.keys() - {primary}:
                network.cut(host, [network.addresses[primary]])
            first.send_set("order", "pending")
            first.stop_sending()
            eventually("the order is paid", lambda: second.set("order", "paid").code == "OK")
            for host in cluster.nodes.keys() - {primary}:
                network.mend(host)
            assert first.answer().code in ("INDETERMINATE", "TRYAGAIN")
            settled_members(cluster)
            assert second.get("order").content == b"paid"


@pytest.mark.waits
@pytest.mark.parametrize(
    ("place", "is_rejected"),
    [pytest.param(0, False, marks=pytest.mark.long), (1, False), (1, True)],
    ids=["primary", "follower", "rejected"],
)
def test_a_node_that_was_cut_off_executes_no_old_packet(network: Network, place: int, is_rejected: bool) -> None:
    with three_ports(network=network) as cluster:
        members = settled_members(cluster)
        absent, other = members[place], members[2]
        orders = Orders(cluster, absent)
        isolate = network.reject if is_rejected else network.cut
        isolate(absent, [*network.addresses.values(), Network.OWN_ADDRESS])
        orders.send()
        time.sleep(ABSENCE_SECONDS)
        orders.pay(other)
        network.mend(absent)
        codes = orders.answers()
        settled_members(cluster)
        assert orders.undone(other) == []
        assert "OK" not in codes.values()
        orders.go_on(was_cut_off=True)


@pytest.mark.waits
def test_a_node_with_blocked_ports_executes_no_old_packet(network: Network) -> None:
    """The other nodes answer its heartbeats throughout."""
    with three_ports(network=network) as cluster:
        _, blocked, other = settled_members(cluster)
        orders, node = Orders(cluster, blocked), cluster.nodes[blocked]
        sources = [*network.addresses.values(), Network.OWN_ADDRESS]
        network.block_ports(blocked, [node.port, node.grpc_port, node.redis_port], sources)
        orders.send()
        time.sleep(ABSENCE_SECONDS)
        orders.pay(other)
        network.mend(blocked)
        codes = orders.answers()
        settled_members(cluster)
        assert orders.undone(other) == []
        assert "OK" not in codes.values()
        orders.go_on()


@pytest.mark.waits
def test_the_last_member_executes_no_old_packet(network: Network) -> None:
    """Only the node that is cut off reaches etcd, so it drops the others. TCP's next attempt comes after 25 s."""
    with three_ports(network=network) as cluster:
        *others, last = settled_members(cluster)
        orders, addresses = Orders(cluster, last), [network.addresses[name] for name in others]
        network.cut("e1", addresses)
        network.cut(last, [*addresses, Network.OWN_ADDRESS])
        orders.send()
        time.sleep(1.5 * ABSENCE_SECONDS)
        for host in (last, "e1"):
            network.mend(host)
        orders.pay(others[0])
        codes = orders.answers()
        assert orders.undone(others[0]) == []
        assert "OK" not in codes.values()


@pytest.mark.waits
def test_a_node_that_is_cut_off_sends_sentinel_clients_to_another(network: Network) -> None:
    with three_ports(network=network) as cluster:
        asked = settled_members(cluster)[0]

        def master(sentinel: str) -> str:
            with RedisCaller(cluster, sentinel) as caller:
                host, _ = caller.ask("SENTINEL", "get-master-addr-by-name", "db0").content
            return next(name for name, node in cluster.nodes.items() if node.host == host.decode())

        absent = master(asked)
        with RedisCaller(cluster, absent) as caller:
            network.cut(absent, network.addresses.values())
            eventually("it names another master", lambda: master(absent) != absent)
            assert caller.set("k", "v").code in ("TRYAGAIN", "INDETERMINATE")
            with pytest.raises(ConnectionError):
                caller.answer()
        with RedisCaller(cluster, master(absent)) as caller:
            eventually("that one writes", lambda: caller.set("k", "v").code == "OK")


@pytest.mark.waits
def test_a_write_that_was_forwarded_into_a_cut_does_not_land_later(network: Network) -> None:
    with three_ports(network=network) as cluster:
        primary, absent, other = settled_members(cluster)
        orders = Orders(cluster, absent)
        # The receivers drop the packets, so the sender's kernel retransmits them.
        for host in (other, primary):
            network.cut(host, [network.addresses[absent]])
        orders.send()
        # The node keeps answering while it is cut off.
        assert "OK" not in orders.answers().values()
        orders.pay(other)
        time.sleep(ABSENCE_SECONDS - 4)
        for host in (other, primary):
            network.mend(host)
        wait_for_retransmissions(network, absent)
        settled_members(cluster)
        assert orders.undone(other) == []
        orders.go_on(was_cut_off=True)


@pytest.mark.waits
def test_a_stall_ages_large_writes_on_new_connections_but_no_waiting_worker() -> None:
    """Without TLS, so that a client can write to a node that has not accepted it yet."""
    with three_ports(secure=False) as cluster:
        _, hung, other = settled_members(cluster)

        def send(node: str, *commands: bytes) -> socket.socket:
            address = cluster.nodes[node].host, cluster.nodes[node].redis_port
            link = cluster.enter_context(socket.create_connection(address, 60))
            link.sendall(b"".join(commands))
            return link

        worker = send(hung, command("BLPOP", "jobs", 0))
        eventually("it waits", lambda: b"blocked_clients:1" in send(hung, command("INFO", "clients")).recv(200))
        cluster.send(signal.SIGSTOP, hung)
        large = send(hung, command("SET", "large", "x" * 300_000))
        behind = send(hung, *[command("GET", "k" * 200)] * 2000, command("SET", "behind", 1), command("QUIT"))
        time.sleep(ABSENCE_SECONDS)
        cluster.send(signal.SIGCONT, hung)
        assert large.recv(9) == b"-TRYAGAIN"
        with behind.makefile("rb") as replies:
            assert replies.readlines()[-2].startswith(b"-TRYAGAIN")
        assert send(other, command("RPUSH", "jobs", "one")).recv(200) == b":1\r\n"
        assert worker.recv(200).endswith(b"one\r\n")


@pytest.mark.waits
def test_a_caller_hears_the_refusal_and_the_metrics_count_it() -> None:
    with three_ports() as cluster:
        *dead, last = settled_members(cluster)
        cluster.kill(*dead)
        with RedisCaller(cluster, last) as first:
            eventually("the node refuses", lambda: first.set("order", "1").code == "TRYAGAIN")
        # The node may be cut off, so on an idle connection it would refuse a write at once as possibly late.
        callers = {port: cluster.enter_context(kind(cluster, last)) for port, kind in CALLERS.items()}
        growth = MetricGrowth(cluster, last)
        for caller in callers.values():
            caller.send_set("order", "1", seconds=2, request_id=new_request_id())
        for port, caller in callers.items():
            answer = caller.answer()
            assert answer.code == ("TRYAGAIN" if port == "redis" else "UNAVAILABLE") and "shard" in answer.content
            calls = {"port": port, "method": caller.SET}
            eventually("the call is counted", lambda calls=calls: growth.total("request_seconds_count", **calls), 20)
            assert growth.by("code", "request_errors_total", **calls) == {answer.code: 1}
            # The node has retried for most of the timeout, and all that counts as one call.
            assert growth.total("request_seconds_sum", **calls) > 1


def test_a_write_in_doubt_says_so_and_whether_a_retry_is_safe() -> None:
    with three_ports() as cluster:
        primary, *followers = settled_members(cluster)
        assert cluster.etcd
        redis = cluster.enter_context(RedisCaller(cluster, followers[0]))
        with_id, without_id = (cluster.enter_context(GRPCCaller(cluster, followers[0])) for _ in range(2))
        assert [caller.set("order", "new").code for caller in (redis, with_id, without_id)] == ["OK"] * 3
        # Without etcd there is no failover. The primary dies with the writes unread, which the follower cannot know.
        cluster.etcd.kill(*cluster.etcd.addresses)
        cluster.send(signal.SIGSTOP, primary)
        with_id.send_set("order", "1", seconds=3, request_id=new_request_id())
        without_id.send_set("order", "2", seconds=3)
        redis.send_set("order", "3")
        time.sleep(1.5)
        cluster.kill(primary)
        answers = [caller.answer() for caller in (with_id, without_id, redis)]
        assert [answer.code for answer in answers] == ["UNAVAILABLE", "UNKNOWN", "INDETERMINATE"], answers
        assert [answer.forbids_retry for answer in answers[:2]] == [False, True]
