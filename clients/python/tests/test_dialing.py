"""Host names: what cannot be looked up is an error, and keeps neither a call nor the process."""

from __future__ import annotations

import socket
from typing import Any

import pytest
from fakes import FakeCluster, patient
from programs import play

from shardkv import AsyncClient, ShardKVError, StatusCode


@pytest.mark.parametrize("host", ["a" * 70 + ".invalid", "a..b"])
async def test_a_name_that_does_not_exist(host: str) -> None:
    with pytest.raises(ShardKVError, match="cannot connect") as caught:
        async with AsyncClient(nodes=[f"{host}:1"], options=patient()) as client:
            await client.connect()
    assert caught.value.code is StatusCode.UNAVAILABLE


async def test_a_process_ends_while_a_name_is_looked_up(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import socket, threading
            from shardkv import Client, Options, ShardKVError

            def look_up(host, *arguments, flags=0, **options):
                if flags:
                    raise socket.gaierror("not a number")
                look_ups.append(host)
                threading.Event().wait()

            look_ups = []
            socket.getaddrinfo = look_up
            for _ in range(3):
                try:
                    Client(nodes=["host:1"], options=Options(timeout=0.2, connect_timeout=60)).connect()
                except ShardKVError as error:
                    print(error.code.name)
            """,
            cluster,
        )
    assert lines == ["DEADLINE_EXCEEDED"] * 3


async def test_each_address_of_a_host_is_tried(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first one refuses, the second one is silent, the third one is well."""
    await cluster.start(1)
    node = cluster["n1"]
    node.shard_map = cluster.map_content(["n1"])
    silent = socket.create_server(("127.0.0.1", 0), backlog=0)
    fill = [socket.socket() for _ in range(3)]
    for each in fill:  # the queue is full: further connections get no answer
        each.setblocking(False)
        each.connect_ex(silent.getsockname())

    def look_up(host: str, port: int, *, flags: int = 0, **_: Any) -> list[Any]:
        if flags:
            raise socket.gaierror("not a number")
        targets = [("127.0.0.1", 1), silent.getsockname(), ("127.0.0.1", node.port)]
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", target) for target in targets]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    async with cluster, AsyncClient("shardkv://host", options=patient(connect_timeout=6)) as client:
        await client.connect()
        assert node.has_connections
    for each in (silent, *fill):
        each.close()
