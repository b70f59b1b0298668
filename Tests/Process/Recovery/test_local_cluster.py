"""The state of a cluster without --registry lives with its data, or ends with its run.

Like the README's cluster, these follow a map file, and have neither etcd nor TLS.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from harness import ROOT, Cluster, Credentials, Process, call, eventually

BOTH = [["n1", "n2"]]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Two nodes that are not started yet. The path of one data directory does not reveal the other."""
    with Cluster(2, shard_map=BOTH, etcd_members=0, secure=False, admin=False, start=False) as cluster:
        give_disks(cluster, n1="left", n2="right")
        yield cluster


def give_disks(cluster: Cluster, **folders: str) -> None:
    """Nodes that are not named get no data directory."""
    for name, node in cluster.nodes.items():
        node.options.pop("data_dir", None)
        if name in folders:
            node.options["data_dir"] = cluster.folder / folders[name]


def start_in_turn(cluster: Cluster, *names: str) -> None:
    for name in names:
        cluster.start(name)
        process = cluster.nodes[name].process
        eventually("it listens", lambda process=process: "listening" in process.errors or not process.is_running)
        cluster.check_running()


def refusal(cluster: Cluster, name: str) -> str:
    cluster.start(name)
    cluster.wait_for_exit(name, [2])
    return cluster.nodes[name].process.errors


def color(cluster: Cluster) -> str:
    return cluster.run("shell", "--timeout", "60s", given="get color\n").strip()


def placement(cluster: Cluster) -> list[list[str]]:
    return list(json.loads(cluster.run("shardmap", "get"))["shards"].values())


def expect_new_and_write(cluster: Cluster, value: str) -> None:
    cluster.wait_ready(60)
    assert color(cluster) == "(nil)"
    assert cluster.problems("records_lost") == []
    cluster.run("set", "color", value, "--timeout", "60s")


def run_new_cluster(cluster: Cluster, value: str = "green") -> None:
    cluster.start()
    expect_new_and_write(cluster, value)
    cluster.kill()


@contextmanager
def script(
    cluster: Cluster, data: str | None = None, is_ready: bool = True, zone: str = "", **exported: str
) -> Iterator[Process]:
    variables = cluster.environment | {"TMPDIR": str(cluster.folder)} | exported
    options = ["--data-dir", cluster.folder / data] if data else []
    options += ["--", "--zone", zone] if zone else []
    with Process(ROOT / "scripts/run-cluster.sh", cluster.map, *options, environment=variables) as run:
        try:
            eventually("it is ready, or has failed", lambda: "Ctrl-C" in run.output or not run.is_running)
            assert run.is_running == is_ready, run.errors
            yield run
        finally:
            run.terminate()
            run.finish()


def slot(cluster: Cluster) -> Path:
    """Where 0.2.0 has kept the registry of the map."""
    return Path(f"{cluster.environment['XDG_STATE_HOME']}/shardkv{cluster.map.resolve()}")


def test_the_script_forgets_earlier_runs(cluster: Cluster) -> None:
    with script(cluster, "data"):
        expect_new_and_write(cluster, "green")
    shutil.rmtree(cluster.folder / "data")
    for shards in (BOTH, [["n1"], ["n2"]]):
        cluster.write_map(shards)
        with script(cluster):
            expect_new_and_write(cluster, "red")
            assert placement(cluster) == shards


def test_the_script_ignores_the_variables_of_another_cluster(cluster: Cluster) -> None:
    other = Credentials(cluster.folder / "other", cluster.program)
    exported = {
        "SHARDKV_URL": "shardkv://127.0.0.1:1",
        "SHARDKV_TLS_CA": str(other.authority),
        "SHARDKV_TOKEN": other.token,
        "SHARDKV_SERVER_REGISTRY": str(cluster.folder / "other-registry"),
    }
    with script(cluster, **exported):
        expect_new_and_write(cluster, "green")
    assert not (cluster.folder / "other-registry").exists()


def test_the_script_keeps_its_ports_while_clients_are_connected(cluster: Cluster) -> None:
    # The script avoids all ports in its options. That keeps it away from the ports that concurrent tests release.
    avoided = "".join(f":{first + offset}" for first in (9100, 9200, 9300, 9400) for offset in range(12))
    document = json.dumps(json.loads(cluster.map.read_text()) | {"hashTags": True})
    cluster.map.write_text(document.replace('"hashTags": ', '"hashTags":\r\n'))
    runs = []
    with ExitStack() as clients:
        for _ in range(2):
            with script(cluster, zone=avoided) as run:
                runs.append(re.findall(r"127\.0\.0\.1:(\d+)", run.output))
                for port in runs[-1]:
                    clients.enter_context(socket.create_connection(("127.0.0.1", int(port))))
    assert len(runs[0]) == 6
    assert runs[0] == runs[1]


def test_the_scripts_data_from_0_2_0_becomes_independent_of_the_home_folder(cluster: Cluster) -> None:
    give_disks(cluster, n1="data/n1", n2="data/n2")
    for node in cluster.nodes.values():
        node.options["registry"] = slot(cluster)
    run_new_cluster(cluster)
    with script(cluster):
        expect_new_and_write(cluster, "red")
    with script(cluster, "data"):
        cluster.write_map([["n2"]])
        eventually("the shard has moved", lambda: placement(cluster) == [["n2"]])
    shutil.rmtree(cluster.environment["XDG_STATE_HOME"])
    (cluster.folder / "data").rename(cluster.folder / "moved")
    cluster.write_map(BOTH * 2)
    with script(cluster, "moved", is_ready=False) as run:
        assert "numShards" in run.errors and "another --data-dir" in run.errors
    cluster.write_map(BOTH)
    with script(cluster, "moved"):
        assert (color(cluster), placement(cluster)) == ("green", BOTH)


def test_a_killed_node_rejoins_the_script_and_then_blocks_the_next_run(cluster: Cluster) -> None:
    with script(cluster, "data"):
        expect_new_and_write(cluster, "green")
        os.kill(int((cluster.folder / "data/registry/nodes/n1.lock").read_text().split()[-1]), signal.SIGKILL)
        give_disks(cluster)
        assert f"give --data-dir {cluster.folder.resolve()}/data/n1" in refusal(cluster, "n1")
        give_disks(cluster, n1="data/n1")
        cluster.start("n1")
        cluster.wait_ready(60)
    with script(cluster, is_ready=False) as run:
        assert f"stop n1 (process {cluster.nodes['n1'].process.id})" in run.errors


def test_the_script_does_not_take_a_running_cluster_for_its_own(cluster: Cluster) -> None:
    """Those servers are ready at once, while its own still wait for them to end."""
    cluster.start()
    cluster.wait_ready(60)
    with script(cluster, is_ready=False) as run:
        assert "another cluster is running" in run.errors and not run.output


def test_a_cluster_in_memory_ends_with_its_last_server_but_not_while_one_is_paused(cluster: Cluster) -> None:
    give_disks(cluster)
    cluster.start()
    expect_new_and_write(cluster, "green")
    cluster.send(signal.SIGSTOP, "n2")
    cluster.kill("n1")
    start_in_turn(cluster, "n1")
    cluster.send(signal.SIGCONT, "n2")
    cluster.wait_ready(60)
    assert color(cluster) == "green"
    cluster.kill()
    with cluster.launch("settings", "--max-key-bytes", 100, "--timeout", "1s") as command:
        assert command.finish() == 2 and "for a stopped cluster" in command.errors
    cluster.write_map(BOTH * 2)
    run_new_cluster(cluster)


def test_data_finds_its_registry_after_other_runs_and_after_a_move(cluster: Cluster) -> None:
    run_new_cluster(cluster, "green")
    give_disks(cluster, n1="up", n2="down")
    run_new_cluster(cluster, "red")
    for name in ("up", "down"):
        shutil.rmtree(cluster.folder / name)
    run_new_cluster(cluster, "blue")
    give_disks(cluster, n2="right")
    start_in_turn(cluster, "n1")
    assert "has the data of another cluster" in refusal(cluster, "n2")
    cluster.kill()
    (cluster.folder / "left").rename(cluster.folder / "moved")
    cluster.map = cluster.map.rename(cluster.folder / "moved.json")
    for node in cluster.nodes.values():
        node.options["shardmap"] = cluster.map
    give_disks(cluster, n1="moved", n2="right")
    start_in_turn(cluster, "n1", "n2")
    assert color(cluster) == "green"


def test_data_alone_can_rebuild_its_registry(cluster: Cluster) -> None:
    run_new_cluster(cluster)
    shutil.rmtree(cluster.environment["XDG_STATE_HOME"])
    cluster.start()
    eventually("all ask for it", lambda: all("registry rebuild" in n.process.errors for n in cluster.nodes.values()))
    cluster.run("registry", "rebuild", "--yes")
    assert color(cluster) == "green"
    cluster.kill()
    start_in_turn(cluster, "n1", "n2")
    assert color(cluster) == "green"


@pytest.mark.parametrize("kind", ["durable", "memory"])
def test_a_cluster_keeps_its_kind(cluster: Cluster, kind: str) -> None:
    give_disks(cluster, **{"n1" if kind == "durable" else "n2": "left"})
    cluster.write_map([["n1"]])
    cluster.nodes["n1"].options["durability"] = kind
    start_in_turn(cluster, "n1")
    assert "restore a backup into a new cluster" in refusal(cluster, "n2")
    for level in ("durable", "logged", "memory"):
        with cluster.launch("settings", "--durability", level, "--timeout", "60s") as command:
            assert (command.finish() == 0) == (level == kind)
            assert ("omit --durability" in command.errors) == (level != kind)


def test_a_node_without_data_may_be_the_first_to_restart(cluster: Cluster) -> None:
    cluster.write_map([["n2"]])
    start_in_turn(cluster, "n1", "n2")
    expect_new_and_write(cluster, "green")
    cluster.kill("n1")
    cluster.stop("n2")
    shutil.rmtree(cluster.folder / "left")
    start_in_turn(cluster, "n1", "n2")
    assert color(cluster) == "green"


def test_changes_to_a_stopped_cluster_with_data_take_effect(cluster: Cluster) -> None:
    cluster.start()
    cluster.wait_ready(60)
    cluster.write_map([["n2"]])
    eventually("the shard has moved", lambda: placement(cluster) == [["n2"]])
    cluster.kill()
    cluster.run("settings", "--max-key-bytes", 100, "--timeout", "1s")
    cluster.write_map(BOTH)
    cluster.start()
    eventually("the earlier map is back", lambda: placement(cluster) == BOTH, 60)
    assert json.loads(cluster.run("settings", "--json", "--timeout", "60s"))["max_key_bytes"] == 100


def test_a_bare_server_is_a_new_cluster_each_time(cluster: Cluster) -> None:
    address = cluster.nodes["n1"].address
    for _ in range(2):
        with Process(cluster.program, "server", "--listen", address, environment=cluster.environment):
            status = call(cluster.program, "status", "--url", f"shardkv://{address}", "--wait-ready", 60, "--json")
            assert '"problems"' in status and "records_lost" not in status
            call(cluster.program, "set", "color", "green", "--url", f"shardkv://{address}", "--timeout", "60s")
