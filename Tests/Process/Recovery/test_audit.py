"""The logs say who did what, and never have a key or a value. The commands name databases."""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from direct import settled_members, three_ports
from harness import Cluster, HarnessError, call, eventually, fetch
from harness.callers import CALLERS, RedisCaller

pytestmark = pytest.mark.xdist_group("audit")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with three_ports(start=False) as shared:
        assert shared.credentials
        shared.credentials.add_token("app", "read,write")
        shared.credentials.add_token("viewer", "read")
        shared.credentials.add_token("tenant", "read,write", "{db1}:", "{db9}:")
        shared.credentials.add_token("blind", "administer")
        shared.start()
        shared.wait_ready()
        settled_members(shared)
        yield shared


def run_as(cluster: Cluster, token: str, *words: object, given: str = "") -> str:
    assert cluster.credentials
    environment = cluster.environment | {"SHARDKV_TOKEN": cluster.credentials.tokens[token]}
    return call(cluster.program, *words, "--url", cluster.url, environment=environment, given=given)


def logs(cluster: Cluster) -> str:
    return "".join(node.process.errors for node in cluster.nodes.values())


def logged(cluster: Cluster, token: str, text: str) -> list[str]:
    """Waits for the lines that have this text and this caller."""
    return eventually(
        f"a log has '{text}' by {token}",
        lambda: [line for line in logs(cluster).splitlines() if text in line and f"token={token}" in line],
        30,
    )


def test_a_flush_names_its_token(cluster: Cluster) -> None:
    with RedisCaller(cluster, "n2", "tenant") as tenant, RedisCaller(cluster, "n2", "app") as app:
        tenant.ask("SELECT", 1)
        refusal = tenant.ask("FLUSHALL")
        assert refusal.code == "NOPERM" and "keys of database 1" in refusal.content and "kv.Kv" not in refusal.content
        assert [tenant.ask("FLUSHDB").code, app.ask("FLUSHALL").code] == ["OK", "OK"]
    (line,) = logged(cluster, "app", "ran FLUSHALL")
    assert "address=127.0.0.1" in line and logs(cluster).count("ran FLUSHALL") == 1
    logged(cluster, "tenant", "ran FLUSHDB in database 1")
    logged(cluster, "tenant", "refused: FLUSHALL")


def test_each_setting_is_logged_with_both_values(cluster: Cluster) -> None:
    changes = {
        "settings --max-key-bytes 2KiB": "max-key-bytes from 64KiB to 2KiB",
        "redis limit 5 8MiB": "the memory limit of database 5 from none to 8MiB",
        "redis slack 5 1m": "the slack of database 5 from none to 60s",
        "redis protect 5": "the protection of database 5 from off to on",
        "redis protect 5 --off": "the protection of database 5 from on to off",
        "policy --replace-after 10m": "replace-after from 300s to 600s",
    }
    for command in changes:
        cluster.run(*command.split())
    for text in changes.values():
        assert len(logged(cluster, "operator", f"a change: changed {text}")) == 1


def test_deleting_all_keys_respects_a_protection(cluster: Cluster) -> None:
    cluster.run("set", "kept", "1", "--database", 6)
    cluster.run("redis", "protect", 6)
    eventually("status has it", lambda: any(each["protected"] for each in cluster.status()["databases"]))
    for scope in ([], ["--database", "6"]):
        with pytest.raises(HarnessError, match="nothing was changed: database 6 is protected"):
            run_as(cluster, "app", "delete", "--all", "--yes", *scope)
    run_as(cluster, "app", "delete", "--all", "--yes", "--database", 7)
    cluster.run("redis", "protect", 6, "--off")
    assert cluster.run("delete", "kept", "--get", "--database", 6).strip() == "1"


def test_a_map_that_erases_a_shard_is_logged_without_tokens_too() -> None:
    with Cluster(1, shard_map=[["n1"]] * 3, etcd_members=0, secure=False) as cluster:
        cluster.write_map([["n1"], [], ["n1"]])
        logged(cluster, "(map file)", "published a shard map that erases shard 2")
        cluster.run("shardmap", "publish", cluster.write_map([["n1"], [], []], name="next"), "--yes")
        logged(cluster, "(none)", "published a shard map that erases shard 3")


def test_only_an_administrator_changes_a_layout(cluster: Cluster) -> None:
    with pytest.raises(HarnessError, match=r"nothing was changed: sharding needs .* administer"):
        run_as(cluster, "app", "redis", "shard", 3)
    for port in ("native", "grpc"):
        for node in cluster.nodes:
            with CALLERS[port](cluster, node, "app") as app:
                assert app.set("{db3}!layout", "sharded").code == "PERMISSION_DENIED"
    writes = ["set K v", "delete K", "incr K", "touch K 1s", "lock K me 1s", "transact then set a 1 else set K v"]
    for key in ("{db3}!layout", "{db3}!unfinished", "{db3.0}!guard"):
        with pytest.raises(HarnessError, match=f"commands that failed: {len(writes)}"):
            run_as(cluster, "app", "shell", given="".join(write.replace("K", key) + "\n" for write in writes))
    with pytest.raises(HarnessError, match="needs the permission administer"):
        run_as(cluster, "app", "set", "{db3}!layout", "sharded", "--replicate")
    assert cluster.run("keys", "{db3") == ""
    cluster.run("redis", "shard", 3)
    logged(cluster, "operator", "asked to shard database 3")
    run_as(cluster, "app", "delete", "--all", "--yes")
    assert cluster.run("get", "{db3}!layout").strip() == "sharded"
    logged(cluster, "app", "began to delete all keys")


def test_a_restore_is_logged_and_says_that_it_shards(cluster: Cluster, tmp_path: Path) -> None:
    with Cluster(1, shard_map=[["n1"]], etcd_members=0, secure=False) as source:
        source.run("redis", "shard", 4)
        source.run("set", "cart", "full", "--database", 4)
        source.run("backup", tmp_path / "backup")
    with pytest.raises(HarnessError, match=r"nothing was changed: this restore would shard database 4.* administer"):
        run_as(cluster, "app", "restore", tmp_path / "backup", "--yes")
    assert cluster.run("keys", "{db4") == ""
    run_as(cluster, "app", "restore", tmp_path / "backup", "--yes", "--database", 4, "--into", 4)
    logged(cluster, "app", "began a restore")
    assert cluster.run("delete", "{db4}:cart", "--get").strip() == "full"
    restore = cluster.launch("restore", tmp_path / "backup", "--yes")
    assert restore.finish() == 0 and "this restore shards database 4" in restore.errors
    logged(cluster, "operator", "asked to shard database 4")


@pytest.mark.parametrize("database", [1, 9], ids=["ordinary", "sharded"])
def test_the_key_commands_take_a_database(cluster: Cluster, database: int) -> None:
    def run(line: str, given: str = "") -> list[str]:
        return run_as(cluster, "tenant", *line.split(), "--database", database, given=given).splitlines()

    if database == 9:
        cluster.run("redis", "shard", database)
    with RedisCaller(cluster, "n1") as redis:
        redis.ask("SELECT", database)
        redis.ask("HSET", "user", "name", "Ada")
        assert run("get user") == ["(hash of 1)", "name Ada"]
        run("set cart:1 4")
        assert run("incr cart:1") == ["5"] and redis.get("cart:1").content == b"5"
        run("touch cart:1 1h")
        assert redis.ask("TTL", "cart:1").content > 0 and run("ttl cart:1") != ["none"]
        run("transact if cart:1 value 5 then set cart:1 6")
        assert json.loads(run("get cart:1 --json")[0])["key"] == "cart:1"
        watch = ("watch", "--prefix", "cart", "--existing", "--count", 1, "--database", database)
        assert run("watch cart:1 --existing --count 1") == cluster.run(*watch).splitlines() == ["set cart:1 6"]
        # This string begins like the record of a hash.
        assert run("shell", 'set cart:2 "\\xffRDS\\x01"\nget cart:2\n') == ["OK", '"\\xffRDS\\x01"']
        assert redis.get("cart:2").content == b"\xffRDS\x01"
        assert sorted(run("keys cart:")) == ["cart:1", "cart:2"]
        top = cluster.run("top", "--rows", 100)
        assert f"database {database}: " in top and "{db" not in top and " Run " not in top
        run("delete --prefix cart: --yes")
        assert redis.ask("KEYS", "*").content == [b"user"]
        run("delete user")
        assert redis.ask("DBSIZE").content == 0
    logged(cluster, "tenant", f"began to delete keys by prefix in database {database}")


def test_a_script_that_scans_is_not_blamed_on_its_key(cluster: Cluster) -> None:
    with RedisCaller(cluster, "n1") as redis:
        redis.set("innocent", "1")
        assert redis.ask("EVAL", "return redis.call('keys', '*')", 1, "innocent").code == "LIMIT"
    (remedy,) = (found["remedy"] for found in cluster.problems("script_fails") if "scan_in_script" in found["summary"])
    assert "cannot call KEYS" in remedy and not any(word in remedy for word in ("trim", "delete", "UNLINK"))
    assert "innocent" not in cluster.run("top").split("Failed scripts")[1]


def test_a_planted_key_and_value_are_shown_only_to_those_who_may_read_them(cluster: Cluster) -> None:
    key, value = "planted-key", "planted-value"
    primary, *others = settled_members(cluster)
    for connect in CALLERS.values():
        for node in (primary, others[0]):
            for token in ("tenant", "viewer", "blind"):
                with connect(cluster, node, token) as refused:
                    assert refused.set(key, value).code in ("PERMISSION_DENIED", "NOPERM")
        with connect(cluster, primary, "app") as slow:
            cluster.send(signal.SIGSTOP, *others)
            slow.send_set(key, value)
            time.sleep(0.05)
            cluster.send(signal.SIGCONT, *others)
            slow.answer()
    with RedisCaller(cluster, others[0], "app") as app:
        eventually("the key is stored", lambda: app.set(key, value).code == "OK")
        read = "local value = redis.call('get', KEYS[1]) "
        endings = ["while true do end", "while true do value = value .. value end", "error(value)"]
        endings += ["redis.log(redis.LOG_WARNING, value) return redis.error_reply(value)", f"'{value}' is no Lua"]
        commands: list[list[object]] = [["EVAL", read + ending, 1, key, value] for ending in endings]
        commands += [[key, value], ["LPUSH", key, value], ["SET", key * 7000, value], ["AUTH", key, value]]
        for command in commands:
            assert app.ask(*command).code != "OK"

    top = json.loads(cluster.run("top", "--json", "--rows", 100))
    assert all(key in str(top[table]) for table in ("slow_requests", "failed_scripts"))
    hidden = run_as(cluster, "blind", "top", "--rows", 100)
    assert "lacks the permission read" in hidden and "script_time" in hidden
    run_as(cluster, "app", "delete", "--prefix", key, "--yes")
    # Each node writes its audit log in order, so these lines come after all others.
    for number, node in enumerate(cluster.nodes, 10):
        with RedisCaller(cluster, node) as last:
            last.ask("SELECT", number)
            last.ask("FLUSHDB")
        logged(cluster, "operator", f"ran FLUSHDB in database {number}")
    paths = ("/", "/status.json", "/metrics")
    pages = [fetch(node.admin_url(path)).decode() for node in cluster.nodes.values() for path in paths]
    for text in (logs(cluster), hidden, json.dumps(cluster.status()), *pages):
        assert "planted" not in text.lower()
