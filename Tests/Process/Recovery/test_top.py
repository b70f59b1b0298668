"""Who causes the load, and what keeps applications apart. These clusters have TLS, tokens, disks and etcd."""

from __future__ import annotations

import json
import random
import signal
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster, HarnessError, call, eventually, fetch, preload

from shardkv import Client, Options, ShardKVError

SMALL: dict[str, Any] = {"policy": {"shards": 12}, "etcd_members": 1}
"""How the clusters of the short tests depart from the reference cluster."""


def start_shop(cluster: Cluster) -> Client:
    """Starts the servers. The client's token is limited to the prefix `shop:`."""
    assert cluster.credentials
    token = cluster.credentials.add_token("shop", "read,write", "shop:")
    cluster.start()
    cluster.wait_ready()
    options = Options(tls=cluster.credentials.context(), token=token, timeout=60)
    return cluster.enter_context(Client(cluster.url, options=options))


def top(cluster: Cluster) -> Any:
    return json.loads(cluster.run("top", "--json", "--rows", 100, "--timeout", "30s"))


@pytest.mark.parametrize(
    ("keys", "one_in", "departures"),
    [(5000, 3, SMALL), pytest.param(1_000_000, 20, {}, marks=pytest.mark.long, id="million")],
)
def test_top_names_a_hot_key_its_client_and_a_large_prefix(keys: int, one_in: int, departures: dict[str, Any]) -> None:
    with Cluster(start=False, **departures) as cluster:
        shop = start_shop(cluster)
        for first in range(0, keys, 5000):
            shop.set_many({f"shop:session:{number}": bytes(200) for number in range(first, first + 5000)}, ttl=3600)
        cart = bytes(top(cluster)["record_bytes"] // 4 // (keys // 50))
        for first in range(0, keys // 50, 100):
            shop.set_many({f"shop:cart:{number}": cart for number in range(first, first + 100)}, ttl=3600)
        began = time.monotonic()
        for _ in range(1500):
            shop.get_many(["shop:hot", *(f"shop:session:{random.randrange(keys)}" for _ in range(one_in - 1))])
        report = top(cluster)
        print(f"{time.monotonic() - began:.1f} s after the first read:\n{cluster.run('top', '--rows', 3)}")
        assert report["keys"][0]["key"] == "shop:hot"
        client = max(report["clients"], key=lambda row: row["requests_per_second"])
        assert (client["token"], client["address"]) == ("shop", "127.0.0.1")
        shares = {row["prefix"]: row["share"] for row in report["prefixes"]}
        assert 0.15 < shares["shop:cart:"] < 0.25
        for path in ("/", "/status.json", "/metrics"):
            assert b"shop:" not in fetch(cluster.nodes["n1"].admin_url(path))


def causes_of_slow_writes(cluster: Cluster, shop: Client) -> set[str]:
    shop.set_many({f"shop:slow:{number}": b"" for number in range(50)})
    slow = [row for row in top(cluster)["slow_requests"] if row["node"] == "n1"]
    return {row["waited_for"] for row in slow if row["key"].startswith("shop:slow:") and row["token"] == "shop"}


def test_a_slow_request_names_the_disk() -> None:
    with Cluster(start=False, **SMALL) as cluster:
        # A commit waits for all disks but one.
        for name in ("n2", "n3"):
            preload(cluster.nodes[name], Path(__file__).with_name("slow_flush.c"))
        shop = start_shop(cluster)
        eventually("the slow disk of another node is named", lambda: "disk" in causes_of_slow_writes(cluster, shop))


def test_a_slow_request_names_the_replica() -> None:
    with Cluster(start=False, **SMALL) as cluster:
        shop = start_shop(cluster)
        cluster.send(signal.SIGSTOP, "n2")
        threading.Timer(2, cluster.send, (signal.SIGCONT, "n2")).start()
        assert "replica" in causes_of_slow_writes(cluster, shop)


def test_a_limited_token_stays_with_its_keys_and_leaves_a_trace() -> None:
    with Cluster(start=False, **SMALL) as cluster:
        shop = start_shop(cluster)
        cluster.run("set", "blog:secret", "kept")
        shop.set("shop:1", "own")
        with pytest.raises(ShardKVError, match='shop may write only keys that begin with "shop:"'):
            shop.delete("blog:secret")
        # A rotated token keeps its limit.
        assert cluster.credentials
        rotated = cluster.environment | {"SHARDKV_TOKEN": cluster.credentials.add_token("shop", "read,write")}
        for node in cluster.nodes.values():
            eventually("the token counts", lambda: "tokens are in effect" in node.process.errors)  # noqa: B023
        assert call(cluster.program, "keys", "shop:", "--url", cluster.url, environment=rotated).split() == ["shop:1"]
        for words in (["keys"], ["get", "blog:secret"], ["contents", "1"], ["top"]):
            with pytest.raises(HarnessError, match="PERMISSION_DENIED"):
                call(cluster.program, *words, "--url", cluster.url, environment=rotated)
        assert cluster.run("get", "blog:secret") == "kept"
        cluster.run("settings", "--max-value-bytes", "1MiB")

        def is_logged(*words: str) -> bool:
            lines = [line for node in cluster.nodes.values() for line in node.process.errors.splitlines()]
            return any(all(word in line for word in words) for line in lines)

        eventually("the refusal is logged", lambda: is_logged("token=shop", "address=127.0.0.1", "kv.Kv.Delete"))
        eventually("the change is logged", lambda: is_logged("token=operator", "kv.AdminService.ChangeSettings"))
        assert not is_logged("blog:secret")
        assert b'shardkv_token_requests_total{token="shop"}' in fetch(cluster.nodes["n1"].admin_url("/metrics"))
