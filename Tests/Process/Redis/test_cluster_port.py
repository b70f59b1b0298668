"""What Redis Cluster clients see, also while nodes come and go."""

from __future__ import annotations

import itertools
import re
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis
from harness import Cluster, Network, eventually
from redis.crc import key_slot
from servers import client_options
from test_discovery import primary_first
from wire import Wire

KEYS = "b", "c", "a"
"""In the first, the second and the last third of the slots."""


def master(cluster: Cluster, node: str) -> Wire:
    return Wire(cluster, node, port=cluster.nodes[node].redis_cluster_port)


def read_slots(wire: Wire) -> dict[range, int]:
    """The port of each range's master."""
    ranges = re.findall(r"\[:(\d+) :(\d+) \[\S+ :(\d+)", wire.ask("CLUSTER SLOTS")[0])
    return {range(int(first), int(last) + 1): int(port) for first, last, port in ranges}


def wait_for_masters(cluster: Cluster, *names: str) -> None:
    """Waits until these nodes name each other, and know that they agree."""
    ports = {cluster.nodes[name].redis_cluster_port for name in names}

    def agrees(name: str) -> bool:
        with master(cluster, name) as wire:
            return set(read_slots(wire).values()) == ports and "-MOVED" in wire.ask(*(f"GET {key}" for key in KEYS))

    eventually(f"{names} are the masters", lambda: all(map(agrees, names)))


class StubbornClient(ExitStack):
    """Like node-redis 4, it reads the slots only after MOVED. With `tries_others`, it turns to another master if its
    own refuses the connection, as phpredis does. It sends no CLUSTER command on a connection for keys.
    """

    def __init__(self, cluster: Cluster, *, tries_others: bool = False) -> None:
        super().__init__()
        self._cluster, self._tries_others = cluster, tries_others
        self._counts = dict.fromkeys(KEYS, 0)
        self._read_slots(cluster.nodes["n1"].redis_cluster_port)

    def _read_slots(self, port: int) -> None:
        self.close()
        self._wires: dict[int, Wire] = {}
        with Wire(self._cluster, port=port) as wire:
            self.slots = read_slots(wire)

    def _wire(self, key: str) -> Wire:
        port = next(port for slots, port in self.slots.items() if key_slot(key.encode()) in slots)
        if port not in self._wires:
            try:
                wire = Wire(self._cluster, port=port)
            except ConnectionRefusedError:
                if not self._tries_others:
                    raise
                wire = Wire(self._cluster, port=min(set(self.slots.values()) - {port}))
            self._wires[port] = self.enter_context(wire)
        return self._wires[port]

    def _ask(self, key: str, commands: list[str]) -> list[str]:
        wire = self._wire(key)
        wire.send(*commands)
        return [wire.read() for _ in commands]

    def count(self, *, in_transaction: bool = False) -> None:
        """Increments each key. No request may fail, count twice, or be redirected twice."""
        for key in KEYS:
            increment = f"INCR {{{key}}}{id(self)}"
            commands = ["MULTI", increment, "EXEC"] if in_transaction else [increment]
            replies = self._ask(key, commands)
            if moved := [reply for reply in replies if reply.startswith("-MOVED")]:
                self._read_slots(int(moved[0].rpartition(":")[2]))
                replies = self._ask(key, commands)
            self._counts[key] += 1
            assert replies[-1].strip("[]") == f":{self._counts[key]}"


@pytest.fixture
def first(cluster: Cluster, client: redis.Redis) -> Iterator[Wire]:
    """A connection to n1's Cluster port. Database 0 is empty."""
    wait_for_masters(cluster, *cluster.nodes)
    with master(cluster, "n1") as wire:
        yield wire


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.core
def test_a_library_finds_three_masters(cluster: Cluster, first: Wire, protocol: int) -> None:
    seed = cluster.nodes["n2"]
    with redis.RedisCluster(seed.host, seed.redis_cluster_port, protocol=protocol, **client_options(cluster)) as client:
        assert {node.port for node in client.get_primaries()} == set(read_slots(first).values())
        assert {node.port for node in client.get_replicas()} == {node.redis_port for node in cluster.nodes.values()}
        assert len({node["node_id"] for node in client.cluster_nodes().values()}) == 6
        assert len(client.cluster_shards()) == 3
        assert client.cluster_info()["cluster_state"] == "ok"
        digest = client.script_load("return redis.call('incr', KEYS[1])")
        assert [client.evalsha(digest, 1, key) for key in KEYS] == [1, 1, 1]
        assert sorted(client.scan_iter()) == [b"a", b"b", b"c"]
        client.flushdb()
        assert client.mget_nonatomic(KEYS) == [None] * 3


def test_all_listed_servers_give_the_same_shards(cluster: Cluster, first: Wire) -> None:
    slots, shards = first.ask("CLUSTER SLOTS", "CLUSTER SHARDS")
    for name, node in cluster.nodes.items():
        with Wire(cluster, name) as standalone, master(cluster, name) as wire:
            assert standalone.ask("CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER KEYSLOT a") == ["-ERR", shards, ":15495"]
            assert wire.ask("CLUSTER SLOTS", "CLUSTER SHARDS") == [slots, shards]
            own_id, lines = wire.ask("CLUSTER MYID", "CLUSTER NODES")
            assert f"{own_id} {node.host}:{node.redis_cluster_port}@0 myself," in lines
            assert f" {node.host}:{node.redis_port}@0 slave {own_id} " in lines


def test_only_the_cluster_port_redirects(cluster: Cluster, first: Wire) -> None:
    first.send("INCR a")
    assert first.read() == f"-MOVED 15495 127.0.0.1:{cluster.nodes['n3'].redis_cluster_port}"
    assert first.ask("INCR b", "INCR c", "INCR b") == [":1", "-MOVED", ":2"]
    with Wire(cluster) as ordinary:
        assert ordinary.ask("CLUSTER SHARDS", "INCR a", "INCR c")[1:] == [":1", ":1"]
    with Wire(cluster, port=cluster.nodes["n1"].redis_cluster_port, token=False) as anonymous:
        assert anonymous.ask("GET a", "GET b") == ["-NOAUTH"] * 2


def test_an_ordinary_database_works_across_slots(first: Wire) -> None:
    assert first.ask("MSET a 1 b 2", "RENAME a c", "EVAL return(1) 2 c a") == ["+OK", "+OK", ":1"]
    assert first.ask("MULTI", "INCR c", "INCR b", "EXEC")[-1] == "[:2 :3]"
    assert first.ask("WATCH a", "GET c", "MULTI", "INCR a", "EXEC") == ["+OK", "2", "+OK", "+QUEUED", "[:1]"]


def test_no_write_overtakes_a_discarded_transaction(first: Wire) -> None:
    replies = first.ask("SET a 1", "MULTI", "SET b 1", "SET a 2", "EXEC", "SET b 2")
    assert replies[-2:] == ["-EXECABORT", "-MOVED"]
    assert first.ask("GET b") == ["$-1"]


def test_any_master_takes_a_message(cluster: Cluster, first: Wire) -> None:
    with master(cluster, "n2") as subscriber:
        subscriber.ask("SUBSCRIBE a")
        assert first.ask("PUBLISH a hello")[0].startswith(":")
        assert subscriber.read() == "[message a hello]"


def subscribe(cluster: Cluster, node: str, channel: str) -> Wire:
    wire = master(cluster, node)
    assert wire.ask(f"PSUBSCRIBE {channel}") == [f"[psubscribe {channel} :1]"]
    return wire


def read_events(subscriber: Wire, end: str) -> list[str]:
    """The keys of the events before the first one whose key begins with `end`, or before the connection closes."""
    keys = (message.rstrip("]").split()[-1] for message in iter(subscriber.read, ""))
    return list(itertools.takewhile(lambda key: not key.startswith(end), keys))


def test_the_masters_together_report_each_key_event_once(cluster: Cluster, first: Wire, database: int) -> None:
    channel = f"__keyevent@{database}__:set"
    with ExitStack() as stack, Wire(cluster) as writer, Wire(cluster) as standalone:
        subscribers = [stack.enter_context(subscribe(cluster, name, channel)) for name in cluster.nodes]
        standalone.ask(f"SUBSCRIBE {channel}")
        # Only the events of one slot keep their order in a sharded database.
        writer.ask(f"SELECT {database}", *(f"SET {name} 1" for key in KEYS for name in (key, f"end{{{key}}}")))
        assert [read_events(subscriber, "end") for subscriber in subscribers] == [[key] for key in KEYS]
        assert len({standalone.read() for _ in range(6)}) == 6


def test_no_key_event_is_lost_while_slots_move(own: Cluster) -> None:
    """The node that stops is not the database's primary, whose change may end the subscriptions."""
    primary, other, leaving = primary_first(own)
    wait_for_masters(own, *own.nodes)
    with ThreadPoolExecutor() as pool, ExitStack() as stack, Wire(own, primary) as writer:
        subscribers = [stack.enter_context(subscribe(own, name, "__keyevent@0__:set")) for name in own.nodes]
        readings = [pool.submit(read_events, subscriber, "end") for subscriber in subscribers]
        change = pool.submit(lambda: (own.stop(leaving), wait_for_masters(own, primary, other)))
        written: list[str] = []
        while not change.done():
            written.append(f"key{len(written)}")
            assert writer.ask(f"SET {written[-1]} 1") == ["+OK"]
        change.result()
        writer.ask(*(f"SET end{{{key}}} 1" for key in KEYS))
        assert {key for reading in readings for key in reading.result()} == set(written)


def test_the_masters_together_have_each_key_once(cluster: Cluster, first: Wire, database: int) -> None:
    keys = sorted(f"key{number}" for number in range(50))
    first.ask(f"SELECT {database}", "FLUSHDB")
    with Wire(cluster) as wire:
        wire.ask(f"SELECT {database}", *(f"SET {key} 1" for key in keys))
    listed, size = [], 0
    for slots, port in read_slots(first).items():
        with redis.Redis("127.0.0.1", port, database, decode_responses=True, **client_options(cluster)) as client:
            own = [key for key in keys if key_slot(key.encode()) in slots]
            assert sorted(client.scan_iter(count=5)) == own
            listed += client.keys()
            size += client.dbsize()
    assert sorted(listed) == keys
    assert size == len(keys)


def test_slots_share_a_connection(cluster: Cluster, first: Wire, sharded: int) -> None:
    """ClusterSessionTests shows that these Runs are under way together."""
    keys = [key for number in range(30) if key_slot((key := f"user{number}").encode()) < 5000]
    first.ask(f"SELECT {sharded}", "FLUSHDB")
    pipeline, expected = [], []
    for count in range(1, 21, 2):
        for key in keys:
            pipeline += [f"INCR {key}", "MULTI", f"INCR {key}", "EXEC"]
            expected += [f":{count}", "+OK", "+QUEUED", f"[:{count + 1}]"]
    runs = 'internal_requests_total{method="Run"}'
    before = cluster.nodes["n1"].metric(runs)
    assert first.ask(*pipeline) == expected
    assert cluster.nodes["n1"].metric(runs) - before <= 5 * len(keys)

    steps = ["EVAL return(redis.call('incr',KEYS[1])) 1 {}", "SETRANGE {} 500000000 x", "INCR {}", "MSET {} 1 a 1"]
    replies = first.ask(*(step.format(key) for step in steps for key in keys))
    assert replies == [reply for reply in (":21", "-LIMIT", ":22", "-CROSSSLOT") for _ in keys]


def test_no_request_fails_in_a_rolling_restart(own: Cluster) -> None:
    wait_for_masters(own, *own.nodes)
    with StubbornClient(own) as plain, StubbornClient(own) as transactional, ThreadPoolExecutor() as pool:
        plain.count()
        for name in own.nodes:
            restart = pool.submit(lambda name=name: (own.stop(name), own.start(name), own.wait_ready()))
            while not restart.done():
                plain.count()
                transactional.count(in_transaction=True)
            restart.result()
        wait_for_masters(own, *own.nodes)
        plain.count()
        assert len(set(plain.slots.values())) == 3


def test_a_client_follows_a_removal() -> None:
    with Cluster(4, redis=True, policy={"shards": 4}) as cluster:
        wait_for_masters(cluster, *cluster.nodes)
        with StubbornClient(cluster) as client, master(cluster, "n1") as removed:
            cluster.run("node", "remove", "n1")
            eventually("n1 redirects", lambda: removed.ask("GET b") == ["-MOVED"])
            client.count()
            assert removed.ask("DBSIZE", "KEYS *") == [":0", "[]"]
            cluster.stop("n1")
            client.count()


def test_the_last_node_keeps_its_slots_while_it_stops() -> None:
    with Cluster(1, redis=True, etcd_members=0, shard_map=[["n1"]]) as cluster, master(cluster, "n1") as subscriber:
        idle = cluster.enter_context(master(cluster, "n1"))
        subscriber.ask("SUBSCRIBE news")
        cluster.send(signal.SIGTERM, "n1")
        assert subscriber.read() == ""
        time.sleep(0.1)  # The node reviews its slots every 50 ms.
        assert read_slots(idle) == {range(16384): cluster.nodes["n1"].redis_cluster_port}
        cluster.wait_for_exit("n1")


def test_a_client_outlives_its_master(own: Cluster) -> None:
    wait_for_masters(own, *own.nodes)
    with StubbornClient(own, tries_others=True) as client:
        own.kill("n1")
        wait_for_masters(own, "n2", "n3")
        client.count()


def test_an_abandoned_scan_hides_no_keys_from_the_next(own: Cluster) -> None:
    def scan(wire: Wire, cursor: str) -> list[str]:
        return re.findall(r"\w+", wire.ask(f"SCAN {cursor}")[0])

    wait_for_masters(own, *own.nodes)
    with master(own, "n2") as used, master(own, "n2") as fresh:
        used.ask("MSET " + " ".join(f"key{number} 1" for number in range(300)))
        assert scan(used, "0")[0] != "0"
        own.kill("n1")
        wait_for_masters(own, "n2", "n3")
        cursor, *found = scan(fresh, "0")
        while cursor != "0":
            cursor, *keys = scan(used, cursor)
            found += keys
        assert sorted(found) == sorted(re.findall(r"\w+", fresh.ask("KEYS *")[0]))


def test_nodes_that_share_an_address_name_only_themselves() -> None:
    options = {"redis_cluster_address": "balancer:6380"}
    with Cluster(2, redis=True, etcd_members=0, shard_map=[["n1", "n2"]], options=options) as cluster:
        for name in cluster.nodes:
            with master(cluster, name) as wire:
                eventually("the node has all slots", lambda: read_slots(wire) == {range(16384): 6380})
                assert wire.ask(*(f"GET {key}" for key in KEYS)) == ["$-1"] * 3


def test_a_cluster_port_without_an_address_says_so() -> None:
    cluster = Cluster(1, redis=True, etcd_members=0, shard_map=[["n1"]], options={"redis_address": "gateway:6379"})
    with cluster, master(cluster, "n1") as wire:
        assert wire.ask("CLUSTER SLOTS", "INCR a") == ["-CLUSTERDOWN", ":1"]


def test_a_node_that_hangs_loses_its_slots_until_it_wakes(own: Cluster) -> None:
    own.send(signal.SIGSTOP, "n1")
    wait_for_masters(own, "n2", "n3")
    own.send(signal.SIGCONT, "n1")
    wait_for_masters(own, *own.nodes)


@pytest.mark.skipif(not Network.is_available(), reason="needs network namespaces")
def test_nodes_that_disagree_redirect_nobody() -> None:
    with Network() as network, Cluster(redis=True, policy={"shards": 4}, network=network) as cluster:
        wait_for_masters(cluster, *cluster.nodes)
        wires = [cluster.enter_context(master(cluster, name)) for name in cluster.nodes]
        network.cut("n1", [cluster.nodes["n2"].host])
        eventually("each node has its own slots", lambda: len({str(read_slots(wire)) for wire in wires}) == 3)

        def redirects(name: str) -> bool:
            with master(cluster, name) as wire:
                return "-MOVED" in wire.ask(*(f"GET {key}" for key in KEYS))

        eventually("no node redirects", lambda: not any(map(redirects, cluster.nodes)))

        def is_cut_off() -> bool:
            # Such a node closes the connection after its error.
            with master(cluster, "n1") as wire:
                return wire.ask("GET b") == ["-CLUSTERDOWN"]

        network.cut("n1", [cluster.nodes["n3"].host])
        eventually("n1 knows that it is cut off", is_cut_off)
        wait_for_masters(cluster, "n2", "n3")
        assert read_slots(wires[0]) == read_slots(wires[1])


def test_a_node_without_a_cluster_port_is_no_master(own: Cluster) -> None:
    own.stop("n3")
    own.nodes["n3"].environment = {}
    own.start("n3")
    own.wait_ready()
    with master(own, "n1") as wire:
        eventually("n3 is not listed", lambda: wire.ask("CLUSTER NODES")[0].count("@") == 4)
    wait_for_masters(own, "n1", "n2")
    with StubbornClient(own) as client:
        client.count()
