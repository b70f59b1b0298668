"""Against real servers: SHARDKV_BINARY names the program."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import random
import re
import subprocess
import sys
import time
from collections.abc import AsyncIterator

import pytest
from fakes import patient
from harness import Cluster
from servers import BINARY, shell

from shardkv import AsyncClient, Client, Reason, ShardKVError, StatusCode

pytestmark = pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
EVERY_BYTE = bytes(range(256))
PATIENT = patient(attempt_timeout=5, retry_floor=1000)


PYTHON = [sys.executable, "-m", "shardkv"]
SWIFT = [str(BINARY)]


def test_a_first_session(healthy: Cluster) -> None:
    with Client(healthy.map, options=PATIENT) as client:
        assert client.get("apple") is None
        client.set("apple", "red")
        assert client.get("apple") == b"red"
        client.set("apple", "green", ttl=600)
        entry = client.get_entry("apple")
        assert entry and entry.value == b"green" and entry.ttl and 0 < entry.ttl <= 600
        assert client.delete("apple")
        assert not client.delete("apple")
        assert client.get("apple") is None
        client.set("apple", "")
        assert client.get("apple") == b""


def test_keys_and_values_of_every_byte_and_size(healthy: Cluster) -> None:
    # On a busy machine, a shorter attempt would send the largest value again while it is still being replicated.
    options = patient(timeout=180, attempt_timeout=60, retry_floor=1000)
    with Client(healthy.map, options=options) as client:
        keys = [bytes([value]) for value in range(256)] + [EVERY_BYTE, b"\0" * 65536]
        client.set_many({key: key[::-1] for key in keys})
        assert client.get_many(keys) == {key: key[::-1] for key in keys}
        for size in (0, 1, 16_383, 16_384, 1 << 20, 4 << 20):
            value = random.Random(size).randbytes(size)
            client.set("sized", value)
            assert client.get("sized") == value


def test_a_value_expires_on_all_replicas(healthy: Cluster) -> None:
    with Client(healthy.map, options=PATIENT) as client:
        client.set("brief", "x", ttl=0.2)
        client.set("lasting", "x", ttl=600)
        assert client.get("brief") in (b"x", None)
        while client.get("brief") is not None:
            time.sleep(0.01)
        assert [client.get("brief") for _ in range(6)] == [None] * 6
        assert client.get("lasting") == b"x"


def test_limits_are_the_servers(healthy: Cluster) -> None:
    with Client(healthy.map, options=PATIENT) as client:
        with pytest.raises(ShardKVError) as caught:
            client.set(bytes(65537), "x")
        assert caught.value.code is StatusCode.INVALID_ARGUMENT
        with pytest.raises(ShardKVError) as caught:
            client.set("x", bytes((4 << 20) + 70_000))
        assert caught.value.reason is Reason.TOO_LARGE
        assert not caught.value.is_indeterminate
        client.set("x", "y")
        assert client.get("x") == b"y"


def test_many_tasks_share_a_client(healthy: Cluster) -> None:
    async def session() -> None:
        async with AsyncClient(healthy.map, options=PATIENT) as client:

            async def one(number: int) -> None:
                for turn in range(10):
                    await client.set(f"key-{number}", str(turn))
                    assert await client.get(f"key-{number}") == str(turn).encode()

            await asyncio.gather(*(one(number) for number in range(50)))

    asyncio.run(session())


def test_reads_and_writes_survive_a_killed_node(real: Cluster) -> None:
    with Client(real.map, options=PATIENT) as client:
        keys = [f"key-{number}" for number in range(60)]
        client.set_many(dict.fromkeys(keys, "before"))
        real.kill("n1")
        assert client.get_many(keys) == {key: b"before" for key in keys}
        client.set_many(dict.fromkeys(keys, "after"))
        assert client.get_many(keys) == {key: b"after" for key in keys}


def test_replicated_sets_are_read_at_once_and_survive_a_killed_node(real: Cluster) -> None:
    with Client(real.map, options=dataclasses.replace(PATIENT, replicate=True)) as client:
        for turn in range(120):
            if turn == 60:
                real.kill("n1")
            assert client.set(f"key-{turn % 8}", str(turn))
            assert client.get(f"key-{turn % 8}") == str(turn).encode()


@contextlib.asynccontextmanager
async def under_writes(client: AsyncClient) -> AsyncIterator[dict[str, int]]:
    """Meanwhile twenty tasks write a key each, over and over; of each key, what was acknowledged last."""
    is_over = False
    written: dict[str, int] = {}

    async def write(key: str) -> None:
        turn = 0
        while not is_over:
            await client.set(key, str(turn))
            written[key] = turn
            turn += 1
            await asyncio.sleep(0.002)

    tasks = [asyncio.create_task(write(f"key-{number}")) for number in range(20)]
    yield written
    is_over = True
    await asyncio.gather(*tasks)


def test_no_acknowledged_write_is_lost_while_shards_move(real: Cluster) -> None:
    moves = [(["n2", "n3"], ["n1", "n3"]), (["n3", "n1"], ["n3", "n2"]), (["n1", "n2"], ["n1", "n2"])]

    async def session() -> None:
        async with AsyncClient(real.map, options=PATIENT) as client:
            async with under_writes(client) as written:
                for move in moves:
                    await asyncio.sleep(0.3)
                    real.write_map([*move, *move])
                    await asyncio.to_thread(real.wait_ready)
            for key, turn in written.items():
                assert await client.get(key) == str(turn).encode()

    asyncio.run(session())


def test_no_acknowledged_write_is_lost_while_nodes_restart_empty_one_by_one(real: Cluster) -> None:
    async def session() -> None:
        async with AsyncClient(real.map, options=PATIENT) as client:
            async with under_writes(client) as written:
                for name in real.nodes:
                    await asyncio.sleep(0.2)
                    real.kill(name)
                    await asyncio.sleep(0.2)
                    real.start(name)
                    await asyncio.to_thread(real.wait_ready)
            for key, turn in written.items():
                assert await client.get(key) == str(turn).encode()

    asyncio.run(session())


def test_the_shells_of_both_languages_read_each_others_values(healthy: Cluster) -> None:
    quoted = b'"' + b"".join(b"\\x%02x" % byte for byte in EVERY_BYTE) + b'"'
    for key, writer, reader in ((b"by-python", PYTHON, SWIFT), (b"by-swift", SWIFT, PYTHON)):
        assert shell(healthy, writer, b"set %s %s\n" % (key, quoted)) == b"OK\n"
        assert shell(healthy, reader, b"get %s\n" % key) == shell(healthy, writer, b"get %s\n" % key)
    session = (
        b'set a ""\nget a\nset a OK\nget a\nset "k\\x00y" "v\\n"\nget "k\\x00y"\nget none\nset a b -5\nwhat\nget\n'
    )
    assert codes(shell(healthy, PYTHON, session)) == codes(shell(healthy, SWIFT, session))


def test_a_pipe_learns_that_a_command_failed(healthy: Cluster) -> None:
    command = [*PYTHON, "shell", "--timeout", "60s", "--shardmap", str(healthy.map)]
    for line, code in ((b"get a", 0), (b"what", 2), (b"set a b -1", 2)):
        assert subprocess.run(command, input=line, capture_output=True, timeout=60).returncode == code


def codes(replies: bytes) -> list[bytes]:
    """Errors without their texts, which each client words for itself."""
    return [re.sub(rb"^(ERROR [A-Z_]+) .*", rb"\1", line) for line in replies.splitlines()]
