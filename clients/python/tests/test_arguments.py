"""Every argument of every call, with wrong types and with values at the edges: refused before anything is sent."""

from __future__ import annotations

import array
import asyncio
import datetime
import decimal
import math
from pathlib import Path
from typing import Any

import pytest
from fakes import EVERY_CALL, WRITES, FakeCluster, patient

from shardkv import AsyncClient, Client, Do, If, InvalidArgumentError, Options, ShardKVError, ShardMapError, StatusCode
from shardkv.arguments import LONGEST_SECONDS, data, seconds
from shardkv.frames import Method

Call = tuple[str, tuple[Any, ...], dict[str, Any]]


WRONG_URLS = (
    "redis://h:1 shardkv:// shardkv://h:1, shardkv://u:p@h:1 shardkv://h:1/0 shardkv://h?a shardkv://h:0".split()
)


def released() -> memoryview:
    """A view that its owner has given back."""
    view = memoryview(b"key")
    view.release()
    return view


CALLS: list[Call] = [(name, arguments, {}) for name, arguments in EVERY_CALL.items()]
ONE_KEY = [call for call in CALLS if not call[0].endswith("_many")]
MANY_KEYS = [call for call in CALLS if call[0] in ("get_many", "delete_many")]


def named(*names: str) -> list[Call]:
    return [call for call in CALLS if call[0] in names]


WITH_TTL = named("set", "set_if_absent", "compare_and_set", "get_and_set", "increment", "set_many")
WITH_VERSION = named("set", "delete", "touch")


def with_option(calls: list[Call], name: str, *values: Any) -> list[Call]:
    """Each call with each value."""
    return [(call, arguments, {name: value}) for call, arguments, _ in calls for value in values]


def with_argument(calls: list[Call], place: int, *values: Any) -> list[Call]:
    """Each call with each value in that place, if it has one."""
    return [
        (call, (*arguments[:place], value, *arguments[place + 1 :]), {})
        for call, arguments, _ in calls
        for value in values
        if place < len(arguments)
    ]


WRONG_TYPES: list[Call] = [
    *with_argument(ONE_KEY, 0, None, 5, 1.5, True, ["key"], object()),
    *with_argument(named("set", "set_if_absent"), 1, None, 5, 1.5, True, ["value"], {"a": 1}, object()),
    *(call for place in (1, 2) for call in with_argument(named("compare_and_set"), place, None, 5, True, ["value"])),
    *(("increment", ("key", by), {}) for by in (None, 1.0, "1", True, decimal.Decimal(1))),
    *with_argument(MANY_KEYS, 0, "key", b"key", None, 5, [None], [5]),
    *with_argument(named("set_many"), 0, "key", None, [("a", "b")], {"a": None}, {5: "a"}, {"a": 5}),
    *with_option(CALLS, "timeout", "1", b"1", True, [1], 1j),
    *with_option(WITH_TTL, "ttl", "1", b"1", True, [1], 1j),
    *with_option(WITH_VERSION, "if_version", None),
    *with_option(WITH_VERSION, "if_value", None, 5),
    *(call for name in ("keep_ttl", "if_absent", "if_present") for call in with_option(named("set"), name, 1, None)),
    *with_option(named("increment"), "limit", 1.5, "1"),
    ("transact", (If.absent("key"),), {}),
    ("transact", ([Do.get("key")],), {}),
    ("transact", (), {"then": Do.get("key")}),
    ("transact", (), {"otherwise": ["key"]}),
    ("watch", ("key",), {"after": None}),
    *with_option(WITH_VERSION, "if_version", "5", (1, 2), 1.5, True),
]
WRONG_VALUES: list[Call] = [
    *with_argument(ONE_KEY, 0, "", b"", bytearray(), "\ud800", released()),
    *with_argument(MANY_KEYS, 0, ["\ud800"], [released()], ["key", ""]),
    *with_argument(named("set_many"), 0, {"key": "1", "": "1"}, {"key": "\ud800"}),
    *(("increment", ("key", by), {}) for by in (2**63, -(2**63) - 1, 10**5000)),
    *with_option(CALLS, "timeout", math.nan, decimal.Decimal("sNaN")),
    *with_option(WITH_TTL, "ttl", 0, 0.0, -1, -0.001, math.nan, -math.inf, decimal.Decimal("sNaN")),
    *with_option(WITH_VERSION, "if_version", 0, -1, 2**64),
    *with_option(WITH_TTL, "ttl", datetime.timedelta(0), datetime.timedelta(-1)),
    ("set", ("key", "1"), {"if_absent": True, "if_value": "0"}),
    ("transact", (), {}),
    ("watch", ("",), {}),
]


@pytest.mark.parametrize("calls, kind", [(WRONG_TYPES, TypeError), (WRONG_VALUES, InvalidArgumentError)])
async def test_what_is_wrong_is_refused_and_nothing_is_sent(
    cluster: FakeCluster, calls: list[Call], kind: type[Exception]
) -> None:
    def session() -> None:
        with Client(cluster.path) as client:
            for name, arguments, options in calls:
                with pytest.raises(kind):
                    getattr(client, name)(*arguments, **options)
                    pytest.fail(f"{name}{arguments} {options}")

    async with cluster, cluster.client() as client:
        for name, arguments, options in calls:
            with pytest.raises(kind):
                await getattr(client, name)(*arguments, **options)
                pytest.fail(f"{name}{arguments} {options}")
        await asyncio.to_thread(session)
    assert not cluster.requests(Method.GET, *WRITES)


async def test_whatever_has_bytes_is_stored(cluster: FakeCluster) -> None:
    numbers = array.array("i", [1, 2, 3])
    given: list[Any] = [b"some", bytearray(b"some"), memoryview(b"some"), memoryview(b"s.o.m.e")[::2], "some"]
    async with cluster, cluster.client() as client:
        for value in given:
            await client.set(value, value)
            assert await client.get(value) == b"some"
            key = "some" if isinstance(value, str) else b"some"
            assert await client.get_many([value, "some"]) == {key: b"some", "some": b"some"}
        await client.set("numbers", numbers)  # type: ignore[arg-type]
        assert await client.get("numbers") == numbers.tobytes()
        await client.set("grün", "")
        assert await client.get("grün".encode()) == b""


async def test_times_may_be_any_number(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for timeout in (5, 5.5, decimal.Decimal(5), 1e300, 10**400, math.inf):
            await client.set("key", "value", timeout=timeout, ttl=timeout)  # type: ignore[arg-type]
            assert await client.get("key", timeout=timeout) == b"value"  # type: ignore[arg-type]
            assert await client.get_many(["key"], timeout=timeout)  # type: ignore[arg-type]
        await client.set("key", "value", ttl=datetime.timedelta(days=2), timeout=datetime.timedelta(minutes=1))
    last = cluster.requests(Method.SET)[-1]
    assert last.message.ttl_ms == 2 * 86_400_000 and 30_000 < last.timeout_ms <= 60_000
    assert Options(timeout=datetime.timedelta(seconds=2)).timeout == 2  # type: ignore[arg-type]
    assert seconds("timeout", math.inf) == LONGEST_SECONDS


async def test_no_time_left_is_a_passed_deadline_and_nothing_is_sent(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for timeout in (0, -1, -math.inf):
            for name, arguments in EVERY_CALL.items():
                with pytest.raises(ShardKVError) as caught:
                    await getattr(client, name)(*arguments, timeout=timeout)
                assert caught.value.code is StatusCode.DEADLINE_EXCEEDED and not caught.value.is_indeterminate
    assert not cluster.requests(Method.GET, *WRITES)


def test_more_than_any_server_takes_is_refused_at_once() -> None:
    with pytest.raises(InvalidArgumentError, match="value is too large: 1073741825 bytes"):
        data("value", bytes(2**30 + 1))


@pytest.mark.parametrize(
    "arguments, kind",
    [
        *(({"cluster": url}, ValueError) for url in WRONG_URLS),
        ({"cluster": "map.json", "nodes": ["h:1"]}, ValueError),
        ({"cluster": 5}, TypeError),
        *(({"cluster": path}, ShardMapError) for path in ("", "/", "a\0b", "\ud800")),
        ({"cluster": b"map.json"}, TypeError),
        ({"nodes": "127.0.0.1:9000"}, TypeError),
        ({"nodes": 9000}, TypeError),
        ({"nodes": None}, TypeError),
        *(({"nodes": [node]}, ValueError) for node in ("", "host", "host:0", "host:65536", ":9000", "host:٣")),
        ({"nodes": [("127.0.0.1", 9000)]}, TypeError),
        ({"cluster": "map.json", "options": {"timeout": 1}}, TypeError),
    ],
)
def test_what_a_client_is_made_of(arguments: dict[str, Any], kind: type[Exception]) -> None:
    async def session() -> None:
        async with AsyncClient(**arguments):
            pass

    with pytest.raises(kind):
        asyncio.run(session())
    with pytest.raises(kind):
        Client(**arguments)


@pytest.mark.parametrize(
    "options, kind",
    [
        *(({name: 0}, ValueError) for name in ("timeout", "attempt_timeout", "connect_timeout", "hedge_after")),
        *(({name: "1"}, TypeError) for name in ("timeout", "retry_ratio", "retry_floor", "max_concurrent_keys")),
        ({"replicate": 1}, TypeError),
        ({"timeout": math.nan}, ValueError),
        ({"timeout": None}, TypeError),
        ({"retry_ratio": -0.1}, ValueError),
        ({"max_concurrent_keys": 0}, ValueError),
        ({"max_concurrent_keys": 1.5}, TypeError),
    ],
)
def test_options(options: dict[str, Any], kind: type[Exception]) -> None:
    with pytest.raises(kind, match=next(iter(options))):
        Options(**options)


async def test_who_did_not_get_a_lock_cannot_break_it(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        await client.set_if_absent("lock", "owner")
        token: Any = await client.set_if_absent("lock", "other")
        with pytest.raises(TypeError, match="leave if_version out"):
            await client.set("lock", "other", if_version=token)
        with pytest.raises(TypeError, match="leave if_version out"):
            await client.delete("lock", if_version=token)
        assert await client.get("lock") == b"owner"


async def test_endless_options(cluster: FakeCluster) -> None:
    options = patient(timeout=math.inf, attempt_timeout=math.inf, connect_timeout=math.inf, hedge_after=math.inf)
    async with cluster, cluster.client(options=options) as client:
        await client.set("key", "value")
        assert await client.get("key") == b"value"


async def test_the_map_is_found_after_the_process_has_changed_its_folder(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    async with cluster:
        monkeypatch.chdir(cluster.path.parent)
        client = AsyncClient(cluster.path.name, options=patient())
        monkeypatch.chdir("/")
        async with client:
            assert await client.get("key") is None
