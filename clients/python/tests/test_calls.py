"""What each call means, at real servers. Both clients run the same code, so most tests take the blocking one."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from fakes import patient
from harness import Cluster

from shardkv import (
    AsyncClient,
    Client,
    Do,
    Entry,
    If,
    LimitError,
    LockTimeoutError,
    ShardKVError,
    StatusCode,
    StepRefusedError,
    locks,
)

PATIENT = patient(attempt_timeout=5, retry_floor=1000)


@pytest.fixture
def client(healthy: Cluster) -> Iterator[Client]:
    with Client(healthy.url, options=PATIENT) as client:
        yield client


def ttl_of(client: Client, key: str) -> float | None:
    entry = client.get_entry(key)
    assert entry
    return entry.ttl


def test_conditions(client: Client) -> None:
    assert client.set("color", "red", if_present=True) is None and not client.exists("color")
    first = client.set_if_absent("color", "red")
    assert first and client.set("color", "blue", if_absent=True) is None and client.exists("color")
    second = client.set("color", "green", if_version=first)
    assert second and second > first
    assert not client.compare_and_set("color", "red", "blue")
    assert client.compare_and_set("color", "green", "") and client.set("color", "blue", if_value="")
    assert not client.delete("color", if_version=second) and not client.delete("color", if_value="red")
    assert client.delete("color", if_value="blue")
    assert not client.compare_and_set("color", "", "red")


def test_old_values(client: Client) -> None:
    assert client.get_and_set("code", "") is None
    assert client.get_and_set("code", "1") == b""
    assert client.get_and_set("code", "2", if_absent=True) == b"1"
    assert client.get_and_delete("code") == b"1"
    assert client.get_and_delete("code") is None


def test_times_to_live(client: Client) -> None:
    assert not client.touch("session", 60) and client.get_and_touch("session", 60) is None
    assert not client.exists("session")
    client.set("session", "a", ttl=600, keep_ttl=True)
    client.set("session", "b", keep_ttl=True)
    assert 0 < (ttl_of(client, "session") or 0) <= 600
    assert client.get_and_touch("session", timedelta(hours=1)) == b"b"
    assert not client.touch("session", None, if_value="a")
    assert 600 < (ttl_of(client, "session") or 0) <= 3600
    assert client.touch("session", None) and ttl_of(client, "session") is None


def test_slack(client: Client) -> None:
    client.set("sliding", "a", ttl=600)
    assert client.get_and_touch("sliding", 60, slack=6) == b"a" and (ttl_of(client, "sliding") or 0) > 66
    assert client.touch("sliding", 3600, slack=timedelta(hours=1)) and (ttl_of(client, "sliding") or 0) > 3600
    assert not client.touch("no session", 60, slack=6)


def test_counters(client: Client) -> None:
    with ThreadPoolExecutor(8) as pool:
        sums = list(pool.map(lambda _: client.increment("count", ttl=600), range(40)))
    assert sorted(sums) == list(range(1, 41)) and client.get("count") == b"40"
    assert client.increment("count", 2, ttl=6000, limit=42) == 42
    with pytest.raises(LimitError) as refused:
        client.increment("count", limit=42)
    assert refused.value.counter == 42 and 0 < (refused.value.ttl or 0) <= 600
    assert client.increment("count", -42, limit=0) == 0
    with pytest.raises(LimitError):
        client.increment("count", -1, limit=0)
    for value, code in (("1.5", StatusCode.FAILED_PRECONDITION), (str(2**63 - 1), StatusCode.OUT_OF_RANGE)):
        client.set("count", value)
        with pytest.raises(ShardKVError) as caught:
            client.increment("count")
        assert caught.value.code is code and client.get("count") == value.encode()


def test_transactions(client: Client) -> None:
    version = client.set("{bank}:a", "10")
    assert version
    checks = [
        If.version("{bank}:a", version),
        If.present("{bank}:a"),
        If.value("{bank}:a", "10"),
        If.absent("{bank}:b"),
    ]
    move = [
        Do.increment("{bank}:a", -3),
        Do.increment("{bank}:b", 3),
        Do.increment("{bank}:b", limit=4),
        Do.get("{bank}:b"),
        Do.touch("{bank}:c", 60),
        Do.delete("{bank}:c"),
        Do.set("{bank}:c", "moved"),
    ]
    outcome = client.transact(checks, then=move, otherwise=[Do.get_entry("{bank}:c")])
    assert outcome and outcome.results[:-1] == [7, 3, 4, b"4", False, False]
    again = client.transact(checks, then=move, otherwise=[Do.get_entry("{bank}:c")])
    assert not again and again.results == [Entry(b"moved", None, outcome.results[-1])]
    with pytest.raises(ShardKVError):
        client.transact(then=[Do.delete("{bank}:a"), Do.increment("{bank}:c")])
    assert client.get("{bank}:a") == b"7"
    with pytest.raises(ShardKVError, match="tag") as caught:
        client.transact(then=[Do.set(f"untagged:{number}", "") for number in range(8)])
    assert caught.value.code is StatusCode.INVALID_ARGUMENT and not list(client.scan("untagged:"))


@pytest.mark.parametrize("replicate", [False, True])
def test_a_refused_step_commits_nothing(healthy: Cluster, replicate: bool) -> None:
    balance, savings = keys = [f"{{ada{replicate}}}:{name}" for name in ("balance", "savings")]
    credit = Do.increment(savings, 50)
    with Client(healthy.url, options=patient(attempt_timeout=5, replicate=replicate)) as client:
        client.set(balance, "30", ttl=600)
        before = client.get_many(keys)
        with pytest.raises(StepRefusedError, match=r"then\[1\]") as caught:
            client.transact(then=[credit, Do.increment(balance, -50, limit=0)])
        error = caught.value
        assert (error.in_otherwise, error.index, error.counter) == (False, 1, 30) and 0 < (error.ttl or 0) <= 600
        for step in (
            Do.set(balance, "", if_absent=True),
            Do.delete(balance, if_value="31"),
            Do.touch(balance, 1, if_version=1),
        ):
            with pytest.raises(StepRefusedError) as caught:
                client.transact([If.absent(balance)], otherwise=[credit, credit, step, credit])
            error = caught.value
            assert (error.in_otherwise, error.index, error.counter, error.ttl) == (True, 2, None, None)
        assert client.get_many(keys) == before


def test_a_write_is_guarded_through_renewals_until_the_lock_is_gone(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "RENEW_AFTER_SHARE", 0.00005)  # every 30 ms
    lock, write = client.lock("{guarded}:lock", ttl=600, owner="same"), [Do.increment("{guarded}:writes")]
    with lock:
        first = lock.still_held
        assert next(client.watch(lock.key, after=lock.token)).value == lock.owner
        assert not client.transact([If.version(lock.key, lock.token)], then=write)
        assert client.transact([first], then=write)
        with pytest.raises(TypeError, match="is_held"):
            bool(first)
    assert not client.transact([first], then=write)
    with lock:
        assert not client.transact([first], then=write) and client.transact([lock.still_held], then=write)
    assert client.get("{guarded}:writes") == b"2"


async def test_scan(client: Client, healthy: Cluster) -> None:
    values = {f"scanned:{number}".encode(): bytes(number * 100) for number in range(200)}
    client.set_many(values, ttl=600)
    assert {item.key: item.value for item in client.scan("scanned:") if item.ttl and item.version} == values
    async with AsyncClient(healthy.url, options=PATIENT) as other:
        sizes = {item.key: (item.value, item.size) async for item in other.scan("scanned:", values=False)}
    assert sizes == {key: (b"", len(value)) for key, value in values.items()}


def test_watch(client: Client) -> None:
    version = client.set("watched", "before")
    assert version
    changes = client.watch("watched")
    assert changes.next(timeout=0.05) is None
    client.set("watched:other", "")
    written = client.set("watched", "after")
    change = next(changes)
    assert (change.key, change.value, change.version) == (b"watched", b"after", written)
    assert next(client.watch("watched", after=version)).value == b"after"
    everything = client.watch("watched", prefix=True, existing=True)
    assert {next(everything).key, next(everything).key} == {b"watched", b"watched:other"}
    client.touch("watched", 0.05)
    assert any(change.value is None for change in changes)


def test_a_lock_has_one_holder_at_a_time_and_growing_tokens(client: Client) -> None:
    tokens: list[int] = []

    def work(_: int) -> None:
        with client.lock("lock", ttl=600) as lock:
            before = list(tokens)
            time.sleep(0.002)
            tokens[:] = [*before, lock.token]

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(work, range(24)))
    assert len(tokens) == 24 and tokens == sorted(set(tokens))
    with client.lock("lock", ttl=600, owner="first") as held:
        for wait in (0, 0.05):
            with pytest.raises(LockTimeoutError) as caught, client.lock("lock", wait=wait):
                pass
            assert caught.value.owner == held.owner == client.get("lock") and held.owner.startswith(b"first/")
    assert not client.exists("lock")


def test_scan_watch_lock_and_counter_go_on_when_a_node_hangs(real: Cluster) -> None:
    with Client(real.url, options=patient(attempt_timeout=0.25, retry_floor=1000)) as client:
        values = {f"key:{number}".encode(): bytes(10_000) for number in range(200)}
        client.set_many(values)
        items, watches = client.scan("key:"), [client.watch(f"count:{number}") for number in range(4)]
        found = {next(items).key}
        with ThreadPoolExecutor(8) as pool:
            changes = [pool.submit(next, watch) for watch in watches]

            def take(number: int) -> None:
                with client.lock(f"lock:{number}", ttl=600):
                    assert client.increment(f"count:{number}") == 1

            client.set_many({f"lock:{number}": "another owner" for number in range(4)})
            waiters = [pool.submit(take, number) for number in range(4)]
            real.send(signal.SIGSTOP, "n1")
            assert client.delete_many(f"lock:{number}" for number in range(4)) == 4
            assert [waiter.result() for waiter in waiters] == [None] * 4
            assert [change.result().value for change in changes] == [b"1"] * 4
        assert found | {item.key for item in items} == set(values)
