"""Lua scripts: their replies beside a real Redis, and hostile ones against the sandbox."""

from __future__ import annotations

import contextlib
import os
import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from harness import Cluster, SimulatedDisk, eventually, real_redis
from servers import connect

ORDINARY = r"""
return {1, 2.9, -2.9, 'text', true, false, {KEYS[1], {ARGV[2]}}, nil, 'unreached'}
return {10 / 2 .. '', 2 ^ 53 .. '', string.format('%d %5.2f', 3, 1 / 3), table.getn(ARGV), math.pow(2, 3)}
return {{map = {a = 1}}, {set = {a = true}}, {double = 1.5}, {ok = 'FINE'}}
return {redis.call('set', KEYS[1], 'v', 'px', 100000), redis.call('get', KEYS[1]), redis.call('get', 'absent')}
redis.call('set', KEYS[1], 1700000000123456) return redis.call('incrby', KEYS[1], 1)
redis.call('rpush', KEYS[1], unpack(ARGV)) return redis.call('lrange', KEYS[1], 0, -1)
redis.call('zadd', KEYS[1], 1.5, 'a') return redis.call('zrange', KEYS[1], 0, -1, 'withscores')
redis.setresp(3) redis.call('hset', KEYS[1], 'a', 1) return {redis.call('hgetall', KEYS[1]), true, false}
redis.call('rename', 'old', KEYS[1]) return redis.call('exists', 'old', KEYS[1])
redis.call('get', 'old') return redis.call('expire', 'old', 1000)
redis.call('del', 'old') redis.call('set', 'old', '') return redis.call('mset', '', 'a\0b', KEYS[1], 1)
redis.call('set', KEYS[1], 'kept') return redis.error_reply('MINE is this')
return (string.gsub('old', '%a+', function(key) return redis.call('get', key) end))
return {redis.pcall('incr', 'old').err, select(2, pcall(redis.call, 'lpop', 'old'))}
return {#redis.call('time'), redis.call('publish', 'channel', 'message'), redis.replicate_commands()}
return {cjson.encode({a = {1, 'b', cjson.null}}), cjson.decode('{"a": [1.5, 2]}').a, bit.band(6, 3)}
redis.log(redis.LOG_DEBUG, 'ignored') return {redis.sha1hex('a'), redis.status_reply('DONE')}
return redis.call('incr', 'old')
return redis.error_reply('word')
error('mine')
error({err = 'MINE is this'})
return unknown
unknown = 1
redis.call = nil
local a = nil return a.b
""".strip().splitlines()

NUMBERS = r"""
math.randomseed(7.9) return {math.random(100), math.random(40.5, 49.5), math.random('3'), tostring(math.random())}
math.randomseed(1700000000123456) return math.random(1000000)
return {tostring(math.random(2.5, 2.9)), tostring(math.random(-2.9, -2.1)), tostring(math.random(1.9))}
return {math.random(0.5)}
return {math.random(3, 2)}
return {math.random(1, 2, 3)}
return {tostring(math.max(0, 0 / 0)), tostring(math.min(5, 0 / 0, '3')), tostring(math.log(8, 2))}
return string.format('%.0f %.2f %5.1f%% %-8.1e| %g %s %d', 2.5, 0.125, '0.25', 1.25, 1234565, 1.5, 3.9)
return string.format('%d %x %020d %f', 2 ^ 53, 2 ^ 40, 1700000000123456, 1 / 0)
return {tostring(tonumber('0b11')), tonumber('0b11', 16), tonumber(' 0x10 '), tonumber('1e3'), tostring(tonumber(nil))}
return {('abc'):sub(2, 9999999999), ('abc'):sub(2 ^ 32 + 1), ('abc'):sub(1.9, 2.9), ('abc'):byte(2, 2 ^ 40)}
return {('a'):rep(2.9, ','), ('abc'):find('b', 1.9), tostring(('abc'):match('b', 2 ^ 32))}
local t = {1, 2, 3, 4, 5} return {table.remove(t, #t / 2), table.remove(t), t}
return {bit.tohex(255), bit.tohex(255, -4), bit.tohex(1, 12), bit.band(2 ^ 40 + 3, 255)}
return {cjson.encode({0.1, 1e15, 123456789012345}), string.format('%.17g', cjson.decode('9007199254740993'))}
redis.call('set', KEYS[1], 2 ^ 53) return {redis.call('get', KEYS[1]), 2 ^ 53, -0.99}
""".strip().splitlines()

TIME, MEMORY = "time limit of 100 ms", "memory limit of 8 MiB"
EITHER = f"{TIME}|{MEMORY}"
"""For a script that needs milliseconds to fill its memory, which a busy machine may not give it."""
HOSTILE = {
    "while true do end": TIME,
    "while true do pcall(function() while true do end end) end": TIME,
    "string.find(('a'):rep(5000), '.-.-.-.-b')": TIME,
    "while true do redis.call('incr', 'counter') end": TIME,
    "for i = 1, 1e9 do redis.call('get', i) end": EITHER,
    "pcall(string.rep, 'a', 2 ^ 30)": MEMORY,
    "local s = 'a' while true do s = s .. s end": EITHER,
    "local s = ('a'):rep(2 ^ 20) for i = 1, 100 do redis.call('set', i, s) end": EITHER,
    "local t = {('a'):rep(2 ^ 16)} for i = 1, 40 do t = {t, t} end cjson.encode(t)": EITHER,
    "local t = {('a'):rep(2 ^ 16)} t[2], t[3] = t, t return t": EITHER,
    "local function f() string.gsub('a', '.', f) end f()": f"stack overflow|{EITHER}",
    "local function f() return 1 + f() end f()": "stack overflow",
    "local function f() redis.pcall() return 1 + f() end f(unpack({}, 1, 7000))": f"stack overflow|{TIME}",
    "unpack({}, 0, 2 ^ 31 - 1)": "too many results",
    "local t = {} for i = 1, 9 do t[i] = t end cmsgpack.pack(t)": EITHER,
    "cmsgpack.unpack(('\\145'):rep(1e6))": f"stack overflow|{EITHER}",
    "struct.pack(('x'):rep(4e6))": EITHER,
    "cjson.decode(('['):rep(1e5))": "too many nested",
    "error(setmetatable({}, {__index = error, __tostring = error}))": "unknown error",
    "error('a\\r\\n+OK')": "a  \\+OK",
    "redis.call('eval', 'return 1', 0)": "not allowed from script",
    "redis.call('keys', '*')": "not allowed from script",
    "redis.call('get', {})": "must be strings or integers",
    "string.dump(type)": "attempt to call",
    "(''):dump()": "attempt to call",
    "return 1LL": "malformed number",
    **{f"return {name}": "nonexistent global" for name in "os io ffi jit debug require getfenv newproxy".split()},
    **{f"return {name}.pack": f"{name} is not supported" for name in "load loadstring".split()},
}


def small_node(start: bool = True) -> Cluster:
    options = {"max_memory": "128MiB"}
    departures: dict[str, Any] = {"shard_map": [["n1"]], "etcd_members": 0, "disks": False, "secure": False}
    return Cluster(1, **departures, redis=True, options=options, start=start)


@pytest.fixture(scope="module")
def alone() -> Iterator[Cluster]:
    with small_node() as started:
        yield started


def workers(cluster: Cluster) -> list[int]:
    found = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if re.search(rf"\(shardkv-script\) [^Z] {cluster.nodes['n1'].process.id} ", path.read_text()):
                found.append(int(path.parent.name))
    return found


def is_dead(process: int) -> bool:
    try:
        return ") Z " in Path(f"/proc/{process}/stat").read_text()
    except OSError:
        return True


def outcome(client: redis.Redis, script: str) -> Any:
    """The reply or the error. A script that got too little CPU to finish has not run, so it is sent again."""
    for _ in range(30):
        try:
            return client.eval(script, 1, "key", "first", "second")
        except redis.exceptions.TryAgainError:
            continue
        except redis.ResponseError as error:
            # Valkey leaves the SHA out.
            return re.sub(r"\w{40}, ", "", f"error: {error}")
    raise AssertionError("the machine is too busy for scripts")


@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_and_effects_equal_those_of_redis(cluster: Cluster, tmp_path: Path, protocol: int) -> None:
    def play(client: redis.Redis, script: str) -> Any:
        keys = ["key", "old", ""]
        client.pipeline().delete(*keys).set("old", "value").execute()
        return outcome(client, script), client.mget(keys), client.type("key"), [min(1, client.ttl(key)) for key in keys]

    with real_redis(tmp_path) as port, connect(cluster, protocol=protocol) as ours:
        theirs = redis.Redis(port=port, protocol=protocol)
        for script in [*ORDINARY, *NUMBERS, "local a\nredis.call('incr', 'old')\nreturn 1"]:
            assert play(ours, script) == play(theirs, script), script


@pytest.mark.parametrize("script", HOSTILE)
def test_hostile_script_fails_alone_and_writes_nothing(alone: Cluster, script: str) -> None:
    with connect(alone) as client:
        assert re.search(HOSTILE[script], outcome(client, f"redis.call('set', 'half', 1); {script}"))
        assert client.eval("return redis.call('exists', 'half', 'counter', 1)", 0) == 0


def test_bytecode_is_refused(alone: Cluster) -> None:
    with connect(alone) as client, pytest.raises(redis.ResponseError, match="wrong mode"):
        client.eval(b"\x1bLJ\x02\x0a\x0b\x02\x00\x01\x00\x00\x00\x01K\x00\x01\x00\x00", 0)


@pytest.mark.parametrize(
    ("change", "probe"),
    [
        ("rawset(_G, 'KEYS', {})", "KEYS[1]"),
        ("rawset(redis, 'call', type)", "redis.call('ping')"),
        ("rawset(struct, 'size', type)", "struct.size('i')"),
        ("table.insert(math, 'secret')", "math[1]"),
        ("setmetatable(string, {})", "string.len('a')"),
        ("getmetatable('').__index.len = type", "('a'):len()"),
        ("ARGV[3] = 'secret'", "ARGV[3]"),
        ("cjson.encode_number_precision(1)", "cjson.encode(1.25)"),
        ("cjson.new().encode_number_precision(1)", "cjson.encode(1.25)"),
        ("redis.setresp(3)", "type(redis.call('get', 'absent'))"),
        ("math.randomseed(1)", "math.random() == (math.randomseed(1) or math.random())"),
    ],
)
def test_no_state_outlasts_a_script(alone: Cluster, change: str, probe: str) -> None:
    with connect(alone) as client:
        before = outcome(client, f"return {probe}")
        assert not isinstance(before, str)
        outcome(client, change)
        assert outcome(client, f"return {probe}") == before


def test_garbage_of_earlier_scripts_fails_no_later_one(alone: Cluster) -> None:
    with connect(alone) as client:
        for number in range(200):
            text = f"{number:03}" * 20_000
            assert client.eval(f"redis.call('set', 'big', ARGV[1]) return '{text}'", 0, text) == text.encode()


@pytest.mark.parametrize(
    ("script", "limit"),
    [
        ("('a'):rep(2 ^ 30)", "script_memory"),
        ("redis.call('sadd', 's', 1) redis.pcall('sscan', 's', 0, 'match', ('a'):rep(2000))", "pattern"),
        ("pcall(redis.call, 'setrange', 'string', 5e8, 'a')", "value"),
        ("xpcall(function() redis.call('set', ('k'):rep(7e4), 1) end, type)", "key"),
        ("redis.pcall('keys', '*')", "scan_in_script"),
    ],
)
def test_limit_fails_the_whole_script_and_its_transaction(alone: Cluster, script: str, limit: str) -> None:
    def play(is_atomic: bool) -> list[Any]:
        batch = client.pipeline(is_atomic).incr("n").eval(f"redis.call('incr', 'n'); {script} return 1", 0)
        return batch.eval("return redis.call('incr', 'n')", 0).execute(raise_on_error=False)

    metric = f'redis_limit_errors_total{{limit="{limit}"}}'
    with connect(alone) as client:
        before = alone.nodes["n1"].metric(metric)
        client.delete("n")
        with pytest.raises(redis.ResponseError, match="nothing was written"):
            play(is_atomic=True)
        first, failed, last = play(is_atomic=False)
        assert (first, last) == (1, 2) and "nothing was written" in str(failed)
        eventually("both are counted", lambda: alone.nodes["n1"].metric(metric) == before + 2)


def test_script_that_kills_its_worker_runs_once_although_the_next_one_must_wait(alone: Cluster) -> None:
    metric = 'redis_limit_errors_total{limit="script_memory"}'
    with connect(alone) as client:
        before = alone.nodes["n1"].metric(metric)
        for _ in range(20):
            batch = client.pipeline(transaction=False).eval("return ('a'):rep(2 ^ 30)", 0).eval("return 1", 0)
            failed, last = batch.execute(raise_on_error=False)
            assert "nothing was written" in str(failed) and last == 1
        assert alone.nodes["n1"].metric(metric) == before + 20


def test_script_has_only_the_permissions_of_its_token(cluster: Cluster, client: redis.Redis) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("scripts", "read,write", "{db0}:mine:")
    client.eval("redis.call('set', KEYS[1], 'secret')", 1, "theirs")
    with connect(cluster, password=token) as limited:

        def is_known() -> bool:
            with contextlib.suppress(redis.AuthenticationError):
                return bool(limited.set("mine:a", 1))
            return False

        eventually("the node knows the token", is_known)
        for command in ("get theirs", "del theirs", "rename mine:a theirs", "publish theirs message"):
            with pytest.raises(redis.exceptions.NoPermissionError):
                limited.eval("redis.call('incr', 'mine:a') return redis.call(unpack(ARGV))", 0, *command.split())
    assert client.mget("mine:a", "theirs") == [b"1", b"secret"]


@pytest.mark.core
def test_read_only_script_cannot_write(client: redis.Redis) -> None:
    for run, header in ((client.eval_ro, ""), (client.eval, "#!lua flags=no-writes\n")):
        assert run(header + "return redis.call('exists', KEYS[1])", 1, "key") == 0
        with pytest.raises(redis.ResponseError, match="not allowed from read-only scripts"):
            run(header + "redis.call('set', KEYS[1], 1)", 1, "key")


def test_messages_of_scripts_keep_their_order(client: redis.Redis) -> None:
    with client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=60)
        script = "for _, each in ipairs(ARGV) do redis.call('publish', 'news', each) end"
        batch = client.pipeline().publish("news", 0).eval(script, 0, 1, 2).eval(script + " error()", 0, 9)
        batch.eval(script, 0, 3).publish("news", 4).execute(raise_on_error=False)
        assert [int(subscriber.get_message(timeout=60)["data"]) for _ in range(5)] == [0, 1, 2, 3, 4]


def test_forged_source_is_not_run(alone: Cluster) -> None:
    with connect(alone) as client:
        script = client.register_script("return 'genuine'")
        alone.run("set", f"{{db0}}!s{script.sha}", "return 'forged'")
        with pytest.raises(redis.exceptions.NoScriptError):
            client.evalsha(script.sha, 0)
        assert script() == b"genuine"


@pytest.mark.parametrize("number", [signal.SIGSTOP, signal.SIGKILL])
def test_script_is_retried_if_its_worker_does_not_run(alone: Cluster, number: int) -> None:
    with connect(alone) as client:
        client.eval("redis.call('del', 'n')", 0)
        eventually("a spare worker", lambda: len(workers(alone)) == 2)
        oldest = min(workers(alone), key=lambda each: (int(Path(f"/proc/{each}/stat").read_text().split()[21]), each))
        os.kill(oldest, number)
        eventually("the signal arrives", lambda: number == signal.SIGSTOP or is_dead(oldest))
        assert client.pipeline().incr("n").eval("return redis.call('incr', 'n')", 0).execute() == [1, 2]
        eventually("the worker is reaped", lambda: not Path(f"/proc/{oldest}").exists())


def test_the_start_of_a_worker_does_not_wait_for_the_wall_clock() -> None:
    """Only the process's clock is ahead. So each of its waits is like one during which the clock is set back."""
    with small_node(start=False) as cluster:
        SimulatedDisk(cluster.nodes["n1"]).set_clock_offset(7200)
        cluster.start()
        cluster.wait_ready()
        assert connect(cluster).eval("return 1", 0) == 1


@pytest.mark.parametrize("library", ["cjson", "cjson.new()"])
def test_equal_tables_give_equal_json_in_every_worker(client: redis.Redis, library: str) -> None:
    table = "{user = 'u', host = {{z = 1, y = {}, x = 3}, nil, 2}, [5] = true, purpose = '{', slot = cjson.null}"
    expected = b'{"5":true,"host":[{"x":3,"y":{},"z":1},null,2],"purpose":"{","slot":null,"user":"u"}'
    assert client.eval(f"return {library}.encode({table})", 0) == expected


def test_sorted_json_keeps_the_text_of_strings(client: redis.Redis) -> None:
    table = r"""{['b"},'] = '\\', a = {'],[', {d = '"', c = 1}}}"""
    assert client.eval(f"return cjson.encode({table})", 0) == rb'{"a":["],[",{"c":1,"d":"\""}],"b\"},":"\\"}'


def test_a_script_reads_ahead_in_a_large_collection(alone: Cluster) -> None:
    members = [b"%0200d" % number for number in range(1000)]
    with connect(alone) as client:
        client.delete("key")
        client.rpush("key", *members)
        assert outcome(client, "return redis.call('lrange', KEYS[1], 3, -4)") == members[3:-3]
        client.delete("key")
        client.zadd("key", dict.fromkeys(members[:300], 0))
        assert outcome(client, "return redis.call('zrevrange', KEYS[1], 0, -1)") == members[299::-1]
        client.delete("key")


def test_each_script_has_a_time_of_its_own(client: redis.Redis) -> None:
    """Sliding-window rate limiters use TIME as the member that stands for a request."""
    batch = client.pipeline(transaction=False)
    for _ in range(300):
        batch.eval("local t = redis.call('time') return redis.call('zadd', KEYS[1], t[1], t[1] .. t[2])", 1, "window")
    assert sum(batch.execute()) == 300


def test_workers_start_on_demand_are_confined_and_die_with_their_server() -> None:
    def charged() -> int:
        return int(cluster.nodes["n1"].metric('memory_part_bytes{part="scripts"}'))

    with small_node() as cluster, connect(cluster) as client:
        client.set("key", 1)
        assert workers(cluster) == [] and charged() == 0
        for _ in range(3):
            assert MEMORY in outcome(client, "('a'):rep(2 ^ 30)")
        assert client.eval("return 1", 0) == 1
        eventually("a spare worker", lambda: len(workers(cluster)) == cluster.nodes["n1"].metric("script_workers") == 2)
        assert cluster.nodes["n1"].metric('script_workers_killed_total{reason="memory_limit"}') == 3
        assert 8 << 20 < charged() < 24 << 20
        for worker in (children := workers(cluster)):
            folder = Path(f"/proc/{worker}")
            eventually("the filter", lambda folder=folder: "Seccomp:\t2" in (folder / "status").read_text())
            assert "Threads:\t1\n" in (folder / "status").read_text()
            # Only root may look into a process that is not dumpable.
            with contextlib.suppress(PermissionError):
                assert [str(link.readlink())[:4] for link in (folder / "fd").iterdir()] == ["pipe", "pipe"]
                assert b"XDG_STATE_HOME" not in (folder / "environ").read_bytes()
            # A stopped worker does not notice that its pipe closes.
            os.kill(worker, signal.SIGSTOP)
        cluster.kill()
        eventually("the workers die", lambda: all(map(is_dead, children)))


def test_endless_scripts_depose_no_primary(own: Cluster) -> None:
    def has_planned_primaries() -> bool:
        return all(shard.get("members", [])[:1] == shard["wanted"][:1] for shard in own.status()["shards"])

    # A ready cluster may still hand shards over to their planned primaries.
    eventually("the planned primaries lead", has_planned_primaries, pause=0.5)
    client = connect(own)
    primary = client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0")
    batch = client.pipeline(transaction=False)
    for _ in range(40):
        batch.eval("while true do end", 0)
    assert all(TIME in str(reply) for reply in batch.execute(raise_on_error=False))
    has_stayed = client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0") == primary
    status = own.status()
    events = status["events"]
    # A deposed primary is dropped from its shards. By the time that it has rejoined them, there is an event.
    assert all(set(shard["members"]) == set(own.nodes) for shard in status["shards"]), events
    assert not [event for event in events if event["kind"] == "failover"]
    # After some seconds of scripts the primary may count as slow. It then hands over by itself, and stays a member.
    slow = [name for each in status["problems"] + events if "much more slowly" in str(each) for name in each["nodes"]]
    assert has_stayed or int(primary[1]) in [own.nodes[name].redis_port for name in slow], events
