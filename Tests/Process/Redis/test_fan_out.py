"""Many subscribers of one topic, which share a node's polls."""

from __future__ import annotations

import contextlib
import signal
import socket
from collections.abc import Iterator

import pytest
from harness import Cluster, eventually
from servers import connect, primary_first
from wire import Wire


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as opened:
        yield opened


def subscribe(wire: Wire, *commands: str) -> Wire:
    assert "subscribe" in wire.ask(*commands)[-1]
    return wire


def text(message: str) -> str:
    return message.rstrip("]").split()[-1]


@pytest.mark.parametrize("command", ["SUBSCRIBE fan", "PSUBSCRIBE fa?", "SUBSCRIBE __keyevent@{}__:set"])
def test_a_message_needs_one_poll_for_all_subscribers(
    cluster: Cluster, database: int, stack: contextlib.ExitStack, command: str
) -> None:
    wires = [stack.enter_context(Wire(cluster, "n2")) for _ in range(60)]
    for index, wire in enumerate(wires):
        subscribe(wire, f"HELLO {2 + index % 2}", command.format(database))
    client = stack.enter_context(connect(cluster, db=database))

    def count_polls_of(numbers: range) -> float:
        before = cluster.nodes["n2"].metric('internal_requests_total{method="Watch"}')
        for number in numbers:
            if "keyevent" in command:
                client.set(str(number), 1, ex=10)
            else:
                client.publish("fan", number)
            messages = [wire.read() for wire in wires]
            assert {text(message) for message in messages} == {str(number)}
            assert [message.startswith(">") for message in messages] == [False, True] * 30
        return cluster.nodes["n2"].metric('internal_requests_total{method="Watch"}') - before

    count_polls_of(range(5))
    # A poll for each subscriber would make 6000. Idle polls and readers that have yet to merge add some.
    assert 100 <= count_polls_of(range(5, 105)) < 3000


def test_a_stalled_subscriber_holds_nobody_up_and_catches_up(cluster: Cluster, stack: contextlib.ExitStack) -> None:
    stalled, *others = (stack.enter_context(Wire(cluster)) for _ in range(3))
    stalled.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    for wire in (stalled, *others):
        subscribe(wire, "SUBSCRIBE stall")
    client = stack.enter_context(connect(cluster))
    messages = [f"{number}{'x' * 100_000}" for number in range(80)]
    for message in messages:
        client.publish("stall", message)
        assert [text(wire.read()) for wire in others] == [message] * 2
    for message in messages:
        reply = stalled.read()
        # On a slow machine, the messages expire first.
        if "may have missed messages" in reply:
            break
        assert text(reply) == message
    client.publish("stall", "last")
    assert [text(wire.read()) for wire in others] == ["last"] * 2


def test_subscribers_come_and_go_through_a_failover(own: Cluster, stack: contextlib.ExitStack) -> None:
    primary, other, _ = primary_first(own)
    client = stack.enter_context(connect(own, other))
    writer = stack.enter_context(Wire(own, other))
    wires: list[tuple[int, Wire]] = []
    for number in range(60):
        if number % 3 == 0:
            wires.append((number, subscribe(stack.enter_context(Wire(own, other)), "SUBSCRIBE news")))
        if number % 10 == 9:
            wires.pop(0)[1].__exit__()
        if number == 31:
            own.send(signal.SIGSTOP, primary)
            eventually("another node takes writes", lambda: writer.ask("SET a 1") == ["+OK"])
        client.publish("news", number)
    for first, wire in wires:
        assert [int(text(wire.read())) for _ in range(first, 60)] == list(range(first, 60))


def test_a_change_of_rights_applies_to_all_who_share_a_poll(cluster: Cluster, stack: contextlib.ExitStack) -> None:
    assert cluster.credentials
    tokens = {name: cluster.credentials.add_token(name, "read", "{db0}:") for name in ("revoked", "kept")}
    wires = {name: [stack.enter_context(Wire(cluster)) for _ in range(5)] for name in tokens}
    for name, token in tokens.items():
        for wire in wires[name]:
            eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])  # noqa: B023
            subscribe(wire, "SUBSCRIBE rights")
    client = stack.enter_context(connect(cluster))
    client.publish("rights", "before")
    assert {text(wire.read()) for wire in wires["revoked"] + wires["kept"]} == {"before"}
    cluster.credentials.revoke("revoked")
    assert {wire.read().split()[0] for wire in wires["revoked"]} == {"-NOAUTH"}
    client.publish("rights", "after")
    assert {text(wire.read()) for wire in wires["kept"]} == {"after"}
