"""The disks are enough to rebuild the registry, at whichever addresses their nodes run now."""

from __future__ import annotations

import json

import pytest
from direct import ALL, wait_until_listening
from harness import Cluster, HarnessError, call, free_port, in_a_ring

SHARDS = {"shards": 6}


def move(cluster: Cluster, **ports: int) -> None:
    for name, port in ports.items():
        node = cluster.nodes[name]
        node.port = port
        if "address" in node.options:
            node.options["address"] = node.address


def rebuild(cluster: Cluster, addresses: list[str], *options: str) -> str:
    words = ["registry", "rebuild", "--yes", "--url", "shardkv://" + ",".join(addresses), *options]
    return call(cluster.program, *words, environment=cluster.environment)


def test_all_nodes_have_moved() -> None:
    """A node of another cluster, also named n1, has taken the old address of n1."""
    with Cluster(policy=SHARDS, etcd_members=1) as cluster:
        assert cluster.etcd
        cluster.run("set", "order", "paid")
        cluster.kill()
        cluster.etcd.lose_data()
        old = cluster.nodes["n1"].port
        move(cluster, **{name: free_port() for name in ALL})
        cluster.start()
        with Cluster(1, policy=SHARDS | {"replicas": 1}, etcd_members=0, start=False) as other:
            move(other, n1=old)
            # It has the same credentials, so that only its cluster tells it from the real n1.
            own = {key: other.nodes["n1"].options[key] for key in ("address", "registry", "data_dir", "admin_listen")}
            other.nodes["n1"].options = cluster.nodes["n1"].options | own
            other.credentials = cluster.credentials
            other.start()
            wait_until_listening(other, "n1")
            wait_until_listening(cluster, *ALL)
            addresses = [node.address for node in cluster.nodes.values()]
            stranger = other.nodes["n1"].address

            with pytest.raises(HarnessError, match=r"no response from n3.*add the current address to --url") as refusal:
                rebuild(cluster, addresses[:2])
            assert "--without" not in str(refusal.value)
            with pytest.raises(HarnessError, match="n3 is responding"):
                rebuild(cluster, addresses, "--without", "n3")
            with pytest.raises(HarnessError, match="different clusters"):
                rebuild(cluster, [stranger, addresses[1]])
            assert "from n1, n2 and n3" in rebuild(cluster, [stranger, *reversed(addresses)])
            assert cluster.run("get", "order", "--timeout", "60s").strip() == "paid"
            assert cluster.problems("records_lost") == []


def test_nodes_have_swapped_addresses_and_etcd_is_restored() -> None:
    """The URL names only the node that has stayed, and still runs."""
    with Cluster(policy=SHARDS, etcd_members=1) as cluster:
        assert cluster.etcd
        cluster.etcd.take_snapshot()
        cluster.stop("n3")
        cluster.start("n3")
        cluster.wait_ready(90)
        cluster.run("set", "order", "paid")
        cluster.kill("n1", "n2")
        cluster.etcd.lose_data(restores_snapshot=True)
        move(cluster, n1=cluster.nodes["n2"].port, n2=cluster.nodes["n1"].port)
        cluster.start("n1", "n2")
        wait_until_listening(cluster, *ALL)
        assert "from n1, n2 and n3" in rebuild(cluster, [cluster.nodes["n3"].address])
        cluster.wait_ready(90)
        assert cluster.run("get", "order").strip() == "paid"


def test_a_map_file_has_new_addresses_and_its_old_epoch() -> None:
    """The servers ignore such a file, so the addresses must come from the rebuild."""

    def write_map() -> None:
        path = cluster.write_map(in_a_ring(3, 6))
        path.write_text(json.dumps(json.loads(path.read_text()) | {"epoch": 7}))

    with Cluster(shard_map=in_a_ring(3, 6), etcd_members=1, start=False) as cluster:
        assert cluster.etcd
        write_map()
        cluster.start()
        cluster.wait_ready()
        cluster.run("set", "order", "paid")
        cluster.kill()
        cluster.etcd.lose_data()
        move(cluster, n1=free_port(), n2=free_port())
        write_map()
        cluster.start()
        wait_until_listening(cluster, *ALL)
        cluster.run("registry", "rebuild", "--yes")
        assert cluster.run("get", "order", "--timeout", "60s").strip() == "paid"
        cluster.run("set", "order", "shipped", "--timeout", "60s")
