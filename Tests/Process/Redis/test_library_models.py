"""Models of how the .NET, Java and Node.js libraries find their servers. CI cannot install the libraries themselves."""

from __future__ import annotations

import itertools
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
import redis
from harness import Cluster, eventually
from servers import connect
from test_discovery import primary_first
from wire import Wire


def listed_ports(wire: Wire) -> set[int]:
    """Returns the ports in CLUSTER NODES, or none if the server refuses the command."""
    return set(map(int, re.findall(r":(\d+)@", wire.ask("CLUSTER NODES")[0])))


class Multiplexer(ExitStack):
    """A standalone client that sends its commands round-robin to all standalone masters that it discovers.

    StackExchange.Redis discovers servers in CLUSTER NODES, and Lettuce's master/replica mode in INFO.
    """

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        seed = self.enter_context(Wire(cluster))
        ports = listed_ports(seed) | set(map(int, re.findall(r",port=(\d+)", seed.ask("INFO replication")[0])))
        others = [self.enter_context(Wire(cluster, port=port)) for port in ports]
        self.servers = [seed, *(wire for wire in others if "mode:standalone" in wire.ask("INFO server")[0])]

    def pipeline(self, commands: list[str]) -> list[str]:
        routes = list(zip(itertools.cycle(self.servers), commands))
        for wire, command in routes:
            wire.send(command)
        return [wire.read() for wire, _ in routes]


def test_a_multiplexer_keeps_the_order_of_its_commands(cluster: Cluster, client: redis.Redis) -> None:
    with Multiplexer(cluster) as multiplexer:
        assert len(multiplexer.servers) == 1
        values = [str(number) for number in range(1000)]
        replies = multiplexer.pipeline([command for value in values for command in (f"SET k {value}", "GETDEL k")])
        assert replies[1::2] == values


def test_the_standalone_port_lists_no_replicas(cluster: Cluster) -> None:
    for name in cluster.nodes:
        with Wire(cluster, name) as wire:
            assert wire.ask("ROLE", "SENTINEL replicas db0", "SENTINEL slaves db0") == ["[master :0 []]", "[]", "[]"]
            assert "mode standalone role master" in wire.ask("HELLO 2")[0]


def read_new_master(subscriber: Wire, name: str) -> int:
    """Returns the port in the next +switch-master message for this name. Fails if the connection closes first."""
    for message in iter(subscriber.read, ""):
        if f" +switch-master {name} " in message:
            return int(message.rstrip("]").split()[-1])
    pytest.fail("the sentinel closed the connection without announcing a new master")


def test_a_stopping_master_announces_its_successor_after_its_last_write(own: Cluster) -> None:
    """Jedis moves only when it receives the message. go-redis then resends the commands that have no reply yet."""
    primary, other, _ = primary_first(own)
    with ThreadPoolExecutor() as pool, ExitStack() as stack, connect(own, other) as client:
        jedis, lettuce, idle, transaction, waiter, busy = (stack.enter_context(Wire(own, primary)) for _ in range(6))
        jedis.ask("SENTINEL get-master-addr-by-name shop", "SUBSCRIBE +switch-master")
        lettuce.ask("HELLO 3", "PSUBSCRIBE *")
        assert transaction.ask("MULTI", "INCR late") == ["+OK", "+QUEUED"]
        waiter.send("BLPOP jobs 0")
        client.set("large", b"x" * 200_000)
        stalled = stack.enter_context(Wire(own, primary))
        stalled.send(*["GET large"] * 200, "INCR late")

        def count() -> int:
            """Keeps 50 writes queued. Each PING makes the port wait for the write before it."""
            acknowledged = 0
            busy.send(*["INCR count", "PING"] * 50)
            for reply in iter(busy.read, ""):
                if reply != "+PONG":
                    acknowledged = int(reply[1:])
                    busy.send("INCR count", "PING")
            return acknowledged

        counting = pool.submit(count)
        eventually("the client is writing", lambda: client.get("count"))
        stopping = pool.submit(own.stop, primary)
        successor = read_new_master(jedis, "shop")
        count_at_announcement = int(client.get("count"))
        for wire, command in (idle, "INCR late"), (transaction, "EXEC"):
            with suppress(OSError):
                assert wire.ask(command) == [""]
        with suppress(OSError):
            assert ":1" not in iter(stalled.read, "")
        assert read_new_master(lettuce, "db0") != own.nodes[primary].redis_port
        stopping.result()
        assert counting.result() == count_at_announcement
        with Wire(own, port=successor) as wire:
            assert wire.ask("GET count", "INCR late") == [str(count_at_announcement), ":1"]
