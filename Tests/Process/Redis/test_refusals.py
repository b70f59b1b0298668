"""A refusal that Redis would not give has the code LIMIT, and the stated limits are true."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, eventually, require_tool
from servers import connect
from wire import Wire

PHP = """
$redis = new Redis();
$redis->connect($argv[1], (int) $argv[2]);
$long = str_repeat('x', 70000);
$calls = [
    'key' => fn() => $redis->set($long, 1),
    'value' => fn() => $redis->setRange('k', 100000000, 'x'),
    'blpop' => fn() => $redis->rawCommand('BLPOP', ...range(0, 129)),
    'scan in a script' => fn() => $redis->eval('return redis.pcall("keys", "*")'),
    'select in a script' => fn() => $redis->eval('return redis.call("select", 1)'),
    'load in a script' => fn() => $redis->eval('return loadstring("return 1")()'),
    'killed script' => fn() => $redis->eval('return string.rep("a", 2 ^ 30)'),
    'digest' => fn() => $redis->rawCommand('DELEX', 'k', 'IFDEQ', 'x'),
    'cursor' => fn() => $redis->rawCommand('SCAN', 2 ** 53),
    'events' => fn() => $redis->config('SET', 'notify-keyspace-events', 'En'),
    'unknown command' => fn() => $redis->rawCommand('NOSUCH'),
    'unknown subcommand' => fn() => $redis->rawCommand('CLIENT', 'TRACKING', 'on'),
    'scan in a transaction' => fn() => $redis->multi()->dbSize(),
];
foreach ($calls as $name => $call) {
    try {
        $outcomes[$name] = $call();
    } catch (RedisException $error) {
        $outcomes[$name] = strtok($error->getMessage(), ' ');
    }
}
echo json_encode($outcomes);
"""


@pytest.fixture(scope="module")
def plain() -> Iterator[Cluster]:
    with Cluster(1, shard_map=[["n1"]], redis=True, etcd_members=0, disks=False, secure=False) as started:
        yield started


def test_phpredis_throws_our_own_refusals(plain: Cluster) -> None:
    node = plain.nodes["n1"]
    words = [require_tool("php"), "-r", PHP, node.host, str(node.redis_port)]
    outcomes = json.loads(subprocess.run(words, capture_output=True, check=True, timeout=60).stdout)
    assert outcomes == {name: False if name.startswith("unknown") else "LIMIT" for name in outcomes}
    assert len(outcomes) == 13


def test_phpredis_waits_for_several_lists(plain: Cluster) -> None:
    """Its blPop returns false for every error, which MediaWiki's semaphore takes for a free slot."""
    node = plain.nodes["n1"]
    script = """$redis = new Redis(); $redis->connect($argv[1], (int) $argv[2]); $redis->rPush('slots', 'one');
        echo json_encode([$redis->blPop(['wakeup', 'slots'], 1), $redis->blPop(['wakeup', 'slots'], 1)]);"""
    words = [require_tool("php"), "-r", script, node.host, str(node.redis_port)]
    assert json.loads(subprocess.run(words, capture_output=True, check=True, timeout=60).stdout) == [
        ["slots", "one"],
        [],
    ]


def test_a_header_with_millions_of_arguments_is_a_limit(cluster: Cluster) -> None:
    with Wire(cluster) as wire:
        wire.socket.sendall(b"*2000000\r\n")
        assert wire.read().startswith("-LIMIT")


def test_a_transaction_is_limited_by_its_true_size(plain: Cluster) -> None:
    with connect(plain) as client:
        connection = client.connection_pool.get_connection()
        command = ["SET", "k", "v" * 100]
        size, count = len(b"".join(connection.pack_command(*command))), (4 << 20) // 100
        connection.send_packed_command(connection.pack_commands([["MULTI"], *[command] * count, ["DISCARD"]]))
        assert connection.read_response() == b"OK"
        accepted = 0
        with pytest.raises(redis.ResponseError, match=r"LIMIT the transaction is larger than \d+ bytes") as refusal:
            while connection.read_response() == b"QUEUED":
                accepted += 1
        stated = int(str(refusal.value).split()[6])
        assert stated >= (4 << 20) + (64 << 10)
        assert accepted == stated // size


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_many_keys_can_be_watched(cluster: Cluster, database: int, node: str) -> None:
    keys = [f"{{many}}{number}" for number in range(5000)]
    with Wire(cluster, node) as wire, connect(cluster, db=database) as other:
        other.delete(keys[-1], "{many}")
        watch = f"WATCH {' '.join(keys)}"
        assert wire.ask(f"SELECT {database}", watch, "MULTI", "INCR {many}", "EXEC", watch)[-2] == "[:1]"
        other.set(keys[-1], 1)
        assert wire.ask("MULTI", "INCR {many}", "EXEC")[-1] == "*-1"


@pytest.mark.parametrize("ending", ["UNSUBSCRIBE", "RESET", "close"])
def test_many_subscriptions_all_end(cluster: Cluster, ending: str) -> None:
    channels = [f"{ending}:{number}" for number in range(1100)]
    with connect(cluster, "n2") as publisher:

        def count() -> int:
            pipeline = publisher.pipeline(transaction=False)
            for channel in channels:
                pipeline.publish(channel, "m")
            return sum(pipeline.execute())

        with Wire(cluster) as wire:
            wire.send(f"SUBSCRIBE {' '.join(channels)}")
            assert [wire.read() for _ in channels][-1] == f"[subscribe {channels[-1]} :1100]"
            if ending == "UNSUBSCRIBE":
                wire.send(ending)
                assert [wire.read().split()[-1] for _ in channels] == [f":{left}]" for left in range(1099, -1, -1)]
            elif ending == "RESET":
                assert wire.ask(ending) == ["+RESET"]
            if ending != "close":
                assert count() == 0
        eventually("no subscription counts", lambda: count() == 0)
