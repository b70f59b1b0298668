"""Calls while the client is closed, and while the interpreter ends. Each call and each process has to end."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from typing import Any

import pytest
from fakes import EVERY_CALL, WRITES, FakeCluster, Refusal, Request, always, eventually, patient
from programs import play

from shardkv import (
    AsyncClient,
    BatchError,
    Client,
    ClientClosedError,
    Reason,
    ShardKVError,
    StatusCode,
)
from shardkv.frames import Method


async def test_a_finalizer_may_use_and_close_a_client_while_the_interpreter_ends(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import ast, sys
            from shardkv import Client

            class Cache:
                def __init__(self):
                    self.path = sys.argv[1]
                    self.client = Client(self.path, options=PATIENT)
                    self.client.set("key", "value")

                def __del__(self):
                    for name, arguments in every_call.items():
                        getattr(self.client, name)(*arguments)
                    print("done")
                    self.client.close()

            every_call = ast.literal_eval(sys.argv[2])
            cache = Cache()
            """,
            cluster,
            repr(EVERY_CALL),
        )
    assert lines == ["done"]


async def test_until_the_interpreter_ends_calls_work(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import atexit, sys, threading

            def at_exit():
                client.set("key", "at exit")
                print(client.get("key"))

            atexit.register(at_exit)
            from shardkv import Client

            def later():
                threading.main_thread().join()
                print(client.get("key"))

            def for_ever():
                while True:
                    client.get("key")

            client = Client(sys.argv[1], options=PATIENT)
            client.set("key", "value")
            threading.Thread(target=later).start()
            threading.Thread(target=for_ever, daemon=True).start()
            """,
            cluster,
        )
    assert lines == ["b'value'", "b'at exit'"]


async def test_an_interrupt_ends_a_call_and_not_the_client(cluster: FakeCluster) -> None:
    async def interrupt(request: Request) -> None:
        os.kill(int(request.message.value), signal.SIGALRM)

    async with cluster:
        cluster.write_map(["n1"])
        cluster["n1"].script = lambda request: (
            interrupt(request) if request.method is Method.SET else asyncio.sleep(0, b"")
        )
        lines = await play(
            """
            import os, signal, sys
            from shardkv import Client
            with Client(sys.argv[1], options=PATIENT) as client:
                signal.signal(signal.SIGALRM, signal.default_int_handler)
                try:
                    client.set("key", str(os.getpid()), timeout=600)
                except KeyboardInterrupt:
                    print("interrupted")
                print(client.get("key"))
            """,
            cluster,
        )
    assert lines == ["interrupted", "None"]
    assert cluster["n1"].greetings == 2, "a connection that an interrupt may have left in the middle of a frame ends"


async def test_a_call_in_a_signals_handler(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import signal, sys
            from shardkv import Client, ClientClosedError

            def handle(*_):
                client.set("key", "value")
                if next(turns):
                    signal.setitimer(signal.ITIMER_REAL, 0.0005)
                else:
                    client.close()

            turns = iter(range(100, -1, -1))
            client = Client(sys.argv[1], options=PATIENT)
            signal.signal(signal.SIGALRM, handle)
            signal.setitimer(signal.ITIMER_REAL, 0.01)
            try:
                while True:
                    client.get("key")
            except ClientClosedError as error:
                print(error)
            """,
            cluster,
        )
    assert lines in ([f"CANCELLED: the client {verb} closed"] for verb in ("is", "was"))


async def test_a_client_that_nobody_holds_any_more_closes_its_connections(cluster: FakeCluster) -> None:
    async with cluster:
        await asyncio.to_thread(lambda: Client(cluster.path, options=patient()).set("key", "value"))
        await eventually(lambda: not any(node.has_connections for node in cluster.nodes.values()))


async def test_closing_ends_the_calls_of_other_threads(cluster: FakeCluster) -> None:
    def work(client: Client, call: str, arguments: tuple[Any, ...]) -> None:
        with pytest.raises(ShardKVError):
            while True:
                getattr(client, call)(*arguments, timeout=600)
        ended.append(call)

    def session() -> None:
        client = Client(cluster.path, options=patient())
        threads = [threading.Thread(target=work, args=(client, *call)) for call in EVERY_CALL.items()]
        threads += [threading.Thread(target=client.close) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(30)
        assert sorted(ended) == sorted(EVERY_CALL)
        ended.clear()

    ended: list[str] = []
    async with cluster:
        for _ in range(4):
            await asyncio.to_thread(session)
        for node in cluster.nodes.values():
            node.script = always(None)
        for _ in range(2):
            await asyncio.to_thread(session)


@pytest.mark.parametrize("is_hung", [False, True])
async def test_closing_at_every_moment_of_every_call(cluster: FakeCluster, is_hung: bool) -> None:
    """A write that may have left is done or in doubt; nothing else is."""
    async with cluster:
        for name, arguments in EVERY_CALL.items():
            for steps in (0, 1, 2, 3, 5, 8, 13):
                async with cluster.client() as client:
                    await cluster.connect(client)
                    for node in cluster.nodes.values():
                        node.script = always(None) if is_hung else None
                        node.requests.clear()
                    call = asyncio.create_task(getattr(client, name)(*arguments))
                    for _ in range(steps):
                        await asyncio.sleep(0)
                try:
                    await asyncio.wait_for(call, 30)
                except BatchError as error:
                    outcomes: list[ShardKVError] = list(error.failures.values())
                except ShardKVError as error:
                    outcomes = [error]
                else:
                    continue
                assert all(error.is_indeterminate or isinstance(error, ClientClosedError) for error in outcomes)
                has_left = bool(cluster.requests(*WRITES))
                assert any(error.is_indeterminate for error in outcomes) or not has_left


async def test_closing_ends_a_call_that_waits_before_its_next_attempt(cluster: FakeCluster) -> None:
    later = always(Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY, retry_after_ms=60_000))
    async with cluster:
        for node in cluster.nodes.values():
            node.script = later
        async with cluster.client() as client:
            calls = [
                asyncio.create_task(call) for call in (client.get("a", timeout=600), client.delete("a", timeout=600))
            ]
            await eventually(lambda: len(cluster.requests(Method.GET, Method.DELETE)) >= 4)
        for call in calls:
            with pytest.raises(ShardKVError):
                await asyncio.wait_for(call, 30)


async def test_what_makes_the_keys_may_use_the_client(cluster: FakeCluster) -> None:
    def session() -> None:
        with Client(cluster.path, options=patient()) as client:
            client.set("a", "b")
            assert client.get_many(key for key in ("a", "b") if client.get(key)) == {"a": b"b"}

    async with cluster:
        await asyncio.to_thread(session)


async def test_an_asyncio_client_is_open_in_one_event_loop_at_a_time(cluster: FakeCluster) -> None:
    client = (await cluster.start()).client()

    async def opened() -> None:
        await client.__aenter__()
        with pytest.raises(ClientClosedError, match="open already"):
            await client.__aenter__()

    async def used() -> None:
        assert await client.get("key") is None

    async with cluster:
        async with client:
            with pytest.raises(ClientClosedError, match="another event loop"):
                await asyncio.to_thread(asyncio.run, client.get("key"))
            with pytest.raises(ClientClosedError, match="another event loop"):
                await asyncio.to_thread(asyncio.run, client.close())
            assert await client.get("key") is None
        await asyncio.to_thread(asyncio.run, opened())
        await asyncio.to_thread(asyncio.run, used())
    await client.close()


async def test_a_client_closed_while_it_opens_stays_closed(cluster: FakeCluster) -> None:
    async with cluster:
        cluster["n1"].hello = None
        client = AsyncClient(nodes=[f"127.0.0.1:{cluster['n1'].port}"], options=patient())
        opening = asyncio.create_task(client.connect())
        await eventually(lambda: cluster["n1"].has_connections)
        await client.close()
        with pytest.raises(ShardKVError):
            await opening
        with pytest.raises(ClientClosedError):
            await client.get("key")
