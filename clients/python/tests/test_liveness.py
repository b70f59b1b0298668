"""Connections that die without a word."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time

from fakes import FakeCluster, Request, patient

from shardkv import ShardKVError
from shardkv.connection import Waiter
from shardkv.frames import Method
from shardkv.liveness import IDLE_SECONDS, PROBE_AFTER_SECONDS, SILENCE_SECONDS, Liveness, Step

LOOK = 0.25
"""Exact in binary."""


def steps(liveness: Liveness, begin: float, end: float) -> dict[float, Step]:
    """What is to be done, and when."""
    found: dict[float, Step] = {}
    for number in range(int((end - begin) / LOOK)):
        now = begin + (number + 1) * LOOK
        if (step := liveness.look(now)) is not Step.NOTHING:
            found[now] = step
        if step is Step.GIVE_UP:
            break
    return found


def after_a_probe_at(time: float) -> dict[float, Step]:
    return {time: Step.PROBE, time + 2 * LOOK: Step.SUSPECT, time + SILENCE_SECONDS: Step.GIVE_UP}


def test_silence_while_an_answer_is_due_is_probed_once_and_then_final() -> None:
    liveness = Liveness(0)
    liveness.sent(0)
    assert steps(liveness, 0, 20) == after_a_probe_at(PROBE_AFTER_SECONDS)


def test_calls_that_come_and_give_up_do_not_hide_the_silence() -> None:
    liveness = Liveness(0)
    found: dict[float, Step] = {}
    for now in range(int(PROBE_AFTER_SECONDS + SILENCE_SECONDS)):
        liveness.sent(now)
        found |= steps(liveness, now, now + 1)
    assert found == after_a_probe_at(PROBE_AFTER_SECONDS)


def test_a_request_without_an_answer_on_a_connection_that_lives() -> None:
    liveness = Liveness(0)
    liveness.sent(0)
    assert steps(liveness, 0, PROBE_AFTER_SECONDS) == {PROBE_AFTER_SECONDS: Step.PROBE}
    liveness.heard(PROBE_AFTER_SECONDS, is_answer_due=False)
    assert steps(liveness, PROBE_AFTER_SECONDS, IDLE_SECONDS) == {}


def test_an_idle_connection_is_probed_now_and_then() -> None:
    assert steps(Liveness(0), 0, 100) == after_a_probe_at(IDLE_SECONDS)


def test_a_large_request_that_makes_progress_is_no_silence() -> None:
    liveness = Liveness(0)
    liveness.sent(0)
    for number in range(1, 100):
        assert liveness.look(number * LOOK, sent_bytes=number, is_blocked=True) is Step.NOTHING
    assert Step.GIVE_UP in steps(liveness, 100 * LOOK, 200 * LOOK).values()


async def test_a_request_that_fits_the_socket_may_cross_a_slow_link(cluster: FakeCluster) -> None:
    """The socket takes all of it at once, and is never full. The PING waits behind it."""

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, bytes_a_second: float) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 15):
                writer.write(data)
                await asyncio.sleep(len(data) / bytes_a_second)

    async def relay(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        answers, server = await asyncio.open_connection("127.0.0.1", port)
        rate = len(value) / (PROBE_AFTER_SECONDS + SILENCE_SECONDS + 1.5)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(carry(requests, server, rate), carry(answers, client, 1e9))

    node, value = (await cluster.start(1))["n1"], bytes(1_000_000)
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 14)
    port, node.port = node.port, listener.getsockname()[1]
    cluster.write_map(["n1"])
    server = await asyncio.start_server(relay, sock=listener, limit=1 << 12)
    with contextlib.closing(server):
        async with cluster, cluster.client(options=patient(timeout=60, attempt_timeout=60)) as client:
            await client.set("key", value)
    assert node.greetings == 1


async def test_requests_that_the_socket_takes_are_no_sign_of_life(cluster: FakeCluster) -> None:
    """Each look finds a request that has yet to leave, and the socket has taken more since the last one."""
    await cluster.start(1)
    async with cluster, cluster.client() as client, asyncio.timeout(60):
        await client.set("key", "value")
        cluster["n1"].freeze()
        link = client._session.link()
        (connection,) = link.connections._all
        while not connection.is_closed:
            link.start("n1", Method.GET, b"", 1, Waiter())
            connection.look(time.monotonic())
            await asyncio.sleep(0.01)


def test_a_process_that_was_held_up_does_not_take_it_for_silence() -> None:
    liveness = Liveness(0)
    liveness.sent(0)
    assert [liveness.look(now) for now in (3600, 7200)] == [Step.PROBE, Step.NOTHING]
    assert Step.GIVE_UP in steps(liveness, 7200, 7300).values()


async def test_a_dead_connection_is_replaced(cluster: FakeCluster) -> None:
    """Whether its calls time out or are cancelled."""
    async with cluster, cluster.client() as client, asyncio.timeout(120):
        await client.set("key", "value")
        for node in cluster.nodes.values():
            node.freeze()
        calls = [asyncio.create_task(client.get("key", timeout=0.2)) for _ in range(3)]
        await asyncio.sleep(0.1)
        calls[0].cancel()
        await asyncio.gather(*calls, return_exceptions=True)
        while True:
            try:
                assert await client.get("key", timeout=0.5) == b"value"
                break
            except ShardKVError:
                pass
        await client.set("key", "another")


async def test_a_slow_answer_is_waited_for(cluster: FakeCluster) -> None:
    async def slow(request: Request) -> bytes:
        await asyncio.sleep(PROBE_AFTER_SECONDS + SILENCE_SECONDS + 0.6)
        return b""

    async with cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            node.script = slow
        await client.set("key", "value")
    assert len(cluster.requests(Method.SET)) == 1
