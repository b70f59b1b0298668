"""The part of the load that enters the rest of the server's code, for the sanitizers: gRPC, watches, scans and more.

Each kind is a function that makes a few calls on keys outside the ledger, and checks their answers itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import random
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from time import monotonic

import grpc
import redis
from access import Access, Ports
from harness import fetch
from ledger import Event, Failure, Round
from redis.backoff import NoBackoff
from redis.retry import Retry

from shardkv import Client, Do, If, ShardKVError, kv_pb2

CALL_ERRORS = (ShardKVError, grpc.RpcError, redis.RedisError, http.client.HTTPException, OSError)
"""Any call may fail while a node does. Other errors, such as wrong answers, end the run."""
ROUNDS_PER_CONNECTION = 20
TIMEOUT_SECONDS = 20
TTL_SECONDS = 300
"""The time to live of a key that must outlast its round."""


class Connections(contextlib.ExitStack):
    """The clients of one thread, which connect on first use. Those of gRPC and Redis know only one node."""

    def __init__(self, access: Access, node: Ports) -> None:
        super().__init__()
        self.node = node
        self._access = access

    @cached_property
    def native(self) -> Client:
        options = self._access.options(timeout=TIMEOUT_SECONDS, replicate=random.random() < 0.5)
        return self.enter_context(contextlib.closing(Client(self._access.url, options=options)))

    @cached_property
    def redis(self) -> redis.Redis:
        # A retry could execute a command twice.
        return self.enter_context(self._access.redis_client(self.node, TIMEOUT_SECONDS, retry=Retry(NoBackoff(), 0)))

    @cached_property
    def _channel(self) -> grpc.Channel:
        tls = grpc.ssl_channel_credentials(self._access.authority.read_bytes())
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        return self.enter_context(grpc.secure_channel(self.node.grpc_address, tls, options))

    def grpc(self, method: str, request, response_type):
        """Returns the response, or for WatchStream an iterator of responses."""
        make_stub = self._channel.unary_stream if method == "WatchStream" else self._channel.unary_unary
        stub = make_stub(f"/kv.Kv/{method}", type(request).SerializeToString, response_type.FromString)
        return stub(request, timeout=TIMEOUT_SECONDS, metadata=[("authorization", f"Bearer {self._access.token}")])


def new_key(prefix: str) -> str:
    return f"{prefix}:{uuid.uuid4().hex}"


def hot_key(prefix: str) -> str:
    """One of a few keys, at which the ports and the event loops meet."""
    return f"{prefix}:hot:{random.randrange(8)}"


def session() -> bytes:
    """200 B to 4 KiB that repeat one word, so that a reader can recognize a torn value."""
    return random.randbytes(8) * random.randint(25, 512)


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"expected {expected!r:.200}, found {found!r:.200}")


def expect_session(value: bytes | None) -> None:
    if value:
        expect(value, value[:8] * (len(value) // 8))


def native_sessions(to: Connections) -> None:
    """native: sessions that are renewed and taken"""
    for prefix in ("session", "{db0}:session"):
        to.native.set(hot_key(prefix), session(), ttl=random.uniform(0.1, 10))
        expect_session(to.native.get(hot_key(prefix)))
        expect_session(to.native.get_and_touch(hot_key(prefix), 5, slack=1))
    expect_session(to.native.get_and_delete(hot_key("session")))


def native_transactions(to: Connections) -> None:
    """native: counters, transactions, scans and values of 300 KiB"""
    prefix = new_key(f"{{{hot_key('user')}}}")
    value = random.randbytes(300 << 10) if random.random() < 0.1 else session()
    writes = [Do.increment(f"{prefix}:count", ttl=TTL_SECONDS), Do.set(f"{prefix}:value", value, ttl=TTL_SECONDS)]
    expect(to.native.transact([If.absent(f"{prefix}:count")], then=writes).succeeded, True)
    expect(to.native.increment(f"{prefix}:count"), 2)
    expect({item.value for item in to.native.scan(prefix)}, {b"2", value})
    expect(to.native.delete(f"{prefix}:value"), True)


def native_watches(to: Connections) -> None:
    """native: watches"""
    prefix = new_key(f"{{{hot_key('user')}}}")
    value = session()
    changes = to.native.watch(prefix, prefix=True)
    to.native.set(f"{prefix}:value", value, ttl=TTL_SECONDS)
    if not (change := changes.next(timeout=TIMEOUT_SECONDS)):
        raise TimeoutError("the watch has reported no change")
    expect(change.value, value)


def native_locks(to: Connections) -> None:
    """native: waits for a lock"""
    key = hot_key("lock")
    to.native.set_if_absent(key, "an owner that has vanished", ttl=1)
    with to.native.lock(key, wait=TIMEOUT_SECONDS):
        to.native.increment(hot_key("{db0}:counter"), ttl=5)


def grpc_sessions(to: Connections) -> None:
    """gRPC: sessions and counters"""
    key = hot_key("{db0}:session").encode()
    to.grpc("Set", kv_pb2.SetRequest(key=key, value=session(), ttl_ms=2000), kv_pb2.SetResponse)
    expect_session(to.grpc("Get", kv_pb2.GetRequest(key=key), kv_pb2.GetResponse).value)
    request = kv_pb2.IncrementRequest(key=hot_key("counter").encode(), amount=1, ttl_ms=5000)
    to.grpc("Increment", request, kv_pb2.WriteResponse)


def grpc_streams(to: Connections) -> None:
    """gRPC: streams of changes, cancelled"""
    stream = to.grpc(
        "WatchStream", kv_pb2.WatchRequest(key=b"{db0}:session:hot:", is_prefix=True), kv_pb2.WatchResponse
    )
    changes = next((response.changes for response in stream if response.changes), None)
    stream.cancel()
    if not changes:
        raise TimeoutError("the stream has ended without a change")
    for change in changes:
        expect_session(change.value)


def redis_sessions(to: Connections) -> None:
    """Redis: sessions, counters and locks, in pipelines and transactions"""
    counter = hot_key("counter")
    commands = to.redis.pipeline(transaction=random.random() < 0.5)
    commands.set(hot_key("session"), session(), px=random.randint(100, 10_000))
    commands.incr(counter).expire(counter, 5)
    commands.set(hot_key("lock"), "owner", nx=True, px=500)
    commands.getex(hot_key("session"), ex=5)
    expect_session(commands.execute()[-1])
    expect_session(to.redis.get(hot_key("session")))


def redis_turnover(to: Connections) -> None:
    """Redis: new keys that expire, and scans"""
    commands = to.redis.pipeline(transaction=False)
    for _ in range(20):
        commands.set(new_key("visit"), session(), px=random.randint(1, 20_000))
    commands.execute()
    to.redis.scan(count=20)


SCRIPT = """
redis.call('set', KEYS[1], ARGV[1], 'px', 5000)
redis.call('hset', KEYS[2], 'last', cjson.encode({size = #ARGV[1]}))
redis.call('pexpire', KEYS[2], 5000)
redis.pcall('incr', KEYS[2])
return {redis.call('get', KEYS[1]), redis.call('get', ARGV[2])}
"""


def redis_scripts(to: Connections) -> None:
    """Redis: scripts"""
    value = session()
    script = to.redis.register_script(SCRIPT)
    written, undeclared = script([hot_key("session"), hot_key("sizes")], [value, hot_key("session")])
    expect(written, value)
    expect_session(undeclared)


def redis_collections(to: Connections) -> None:
    """Redis: large hashes, sets, lists and sorted sets"""
    # 16 KiB of items make a tree of pages.
    items = [random.randbytes(200) for _ in range(80)]
    kept = items[30:]
    key = new_key("collection")

    def create(command: str, *arguments: object) -> None:
        to.redis.pipeline().execute_command(command, key, *arguments).expire(key, TTL_SECONDS).execute()

    create("HSET", *(word for item in items for word in (item[:16], item)))
    to.redis.hdel(key, *(item[:16] for item in items[:30]))
    expect({value for _, value in to.redis.hscan_iter(key, count=30)}, set(kept))
    to.redis.delete(key)

    create("SADD", *items)
    to.redis.srem(key, *items[:30])
    expect(set(to.redis.smembers(key)), set(kept))
    to.redis.unlink(key)

    create("RPUSH", *items)
    to.redis.ltrim(key, 30, -1)
    expect(to.redis.lrange(key, 0, -1), kept)
    to.redis.delete(key)

    create("ZADD", *(word for pair in enumerate(items) for word in pair))
    to.redis.zremrangebyrank(key, 0, 29)
    expect(to.redis.zrange(key, 0, -1), kept)
    to.redis.pexpire(key, 100)


def redis_waiting(to: Connections) -> None:
    """Redis: subscriptions and BLPOP"""
    name = new_key("channel")
    value = session()
    with to.redis.pubsub() as subscription:
        subscription.subscribe(name)
        if not subscription.get_message(timeout=TIMEOUT_SECONDS):
            raise TimeoutError("the subscription is not confirmed")
        to.redis.publish(name, value)
        if not (message := subscription.get_message(timeout=TIMEOUT_SECONDS)):
            raise TimeoutError("the message has not arrived")
        expect(message["data"], value)
    expect(to.redis.blpop(name, 1), None)
    to.redis.pipeline().rpush(name, value).expire(name, TTL_SECONDS).execute()
    expect(to.redis.blpop(name, 1)[1], value)


def monitoring(to: Connections) -> None:
    """admin: metrics and readiness"""
    fetch(f"http://{to.node.admin_address}/metrics", timeout=TIMEOUT_SECONDS)
    fetch(f"http://{to.node.admin_address}/readyz", timeout=TIMEOUT_SECONDS)


Kind = Callable[[Connections], None]
PAUSE_SECONDS: dict[Kind, float] = {
    native_sessions: 0.2,
    native_transactions: 1,
    native_watches: 1,
    native_locks: 0.5,
    grpc_sessions: 0.2,
    grpc_streams: 1,
    redis_sessions: 0.1,
    redis_turnover: 1,
    redis_scripts: 0.3,
    redis_collections: 2,
    redis_waiting: 1,
    monitoring: 3,
}
"""All kinds, with the mean pause between two rounds. A kind's docstring is its name in the report."""


async def run(access: Access, nodes: list[Ports], events: list[Event], is_paused: asyncio.Event) -> None:
    """Repeats all kinds side by side, and adds a Round or a Failure to the events each time."""

    async def visit(kind: Kind, node: Ports) -> None:
        with Connections(access, node) as connections:
            for _ in range(ROUNDS_PER_CONNECTION):
                await asyncio.sleep(random.uniform(0, 2 * PAUSE_SECONDS[kind]))
                if is_paused.is_set():
                    return
                began_at = monotonic()
                try:
                    await asyncio.wrap_future(threads.submit(kind, connections))
                except CALL_ERRORS as error:
                    events.append(Failure(f"{kind.__doc__}: {error!r:.200}", began_at, monotonic(), node.node))
                    await asyncio.sleep(1)
                    return
                events.append(Round(kind.__doc__))

    async def repeat(kind: Kind) -> None:
        while not is_paused.is_set():
            await visit(kind, random.choice(nodes))

    with ThreadPoolExecutor(len(PAUSE_SECONDS)) as threads:
        await asyncio.gather(*map(repeat, PAUSE_SECONDS))
