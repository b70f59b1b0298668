"""The Go client on real servers. `scripts/test.sh go` builds its programs."""

from __future__ import annotations

import re
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from client_programs import GO_PROGRAMS
from harness import ROOT, Cluster, Process, call, eventually
from module_proxy import module_mode


def endpoints(cluster: Cluster) -> list[str]:
    return [str(node.options["grpc_listen"]) for node in cluster.nodes.values()]


class Contestant:
    """A running contest.go, with the number of times that it has printed each line."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        command = [GO_PROGRAMS / "contest", name, *endpoints(cluster)]
        self.name = name
        self.lines: Counter[str] = Counter()
        self._process = cluster.enter_context(Process(*command, environment=cluster.environment, pipe=True))
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self._process.pipe:
            self.lines[line.strip()] += 1

    def wait_for(self, line: str, times: int = 1) -> None:
        def has_printed() -> bool:
            assert self._process.is_running, self._process.errors
            return self.lines[line] >= times

        eventually(f"{self.name} prints '{line}'", has_printed)

    def wait_for_progress(self) -> None:
        lines = ["guarded", *(f"counted {self.name}{number}" for number in range(3))]
        for line, times in [(line, self.lines[line] + 2) for line in lines]:
            self.wait_for(line, times)


def announce(cluster: Cluster, news: str, *contestants: Contestant) -> None:
    cluster.run("set", "news", news, "--timeout", "60s")
    for contestant in contestants:
        contestant.wait_for(f"key saw {news}")
        contestant.wait_for(f"prefix saw {news}")


@pytest.fixture
def single() -> Iterator[Cluster]:
    shape = {"shard_map": [["n1"], ["n1"]], "hash_tags": True, "options": {"max_memory": "32MiB"}}
    with Cluster(1, etcd_members=0, disks=False, grpc=True, **shape) as cluster:
        yield cluster


def test_the_tests_of_the_module(single: Cluster) -> None:
    environment = single.environment | {"SHARDKV_TEST_ENDPOINT": endpoints(single)[0]}
    call(GO_PROGRAMS / "tests", environment=environment, timeout=300)


def test_the_readme_in_a_new_module(single: Cluster, tmp_path: Path) -> None:
    readme = re.sub(r"127\.0\.0\.1:920\d", endpoints(single)[0], (ROOT / "clients/go/README.md").read_text())
    program, install, explore = re.findall("```(?:go|sh)\n(.*?)```", readme, re.DOTALL)[:3]
    environment = single.environment | module_mode(tmp_path) | {"SHARDKV": str(ROOT)}
    module = tmp_path / "hello"
    module.mkdir()
    (module / "main.go").write_text(program)

    def run(commands: str) -> str:
        return call("bash", "-ec", f'cd "$0"\n{commands}', module, environment=environment, timeout=600)

    assert re.fullmatch(r"session: ada\nfencing token: \d+\n", run(install))
    tour = r"session: ada\nvisits: 1\nfencing token: \d+\n.* still held\nwatch: logged out\n"
    assert re.fullmatch(rf"(?s:package shardkv .*\nfunc New\(.*){tour}", run(explore))


def test_credentials_come_from_the_environment(single: Cluster) -> None:
    def increment(seconds: int = 60, **variables: object) -> str:
        environment = single.environment | {"SHARDKV_URL": f"shardkv://{endpoints(single)[0]}", "SHARDKV_TOKEN": ""}
        environment |= {f"SHARDKV_{name}": str(value) for name, value in variables.items()}
        return call(GO_PROGRAMS / "shell", seconds, given="incr k\n", environment=environment).strip()

    assert single.credentials
    folder = single.credentials.folder
    (folder / "token").write_text(single.credentials.token + "\n")
    single.credentials.add_certificate("app", "read,write")
    single.kill()
    single.start()
    assert increment(TOKEN_FILE=folder / "token", TLS_SERVER_NAME="n1") == "1"
    assert increment(TLS_CERTIFICATE=folder / "app.pem", TLS_KEY=folder / "app.key") == "2"
    (folder / "both.pem").write_text((folder / "app.pem").read_text() + (folder / "app.key").read_text())
    assert increment(TLS_CERTIFICATE=folder / "both.pem") == "3"
    assert "Unauthenticated" in increment()
    assert "cannot connect" in increment(1, TOKEN_FILE=folder / "token", TLS_SERVER_NAME="other")


@pytest.mark.parametrize("keeps_registry", [False, True])
def test_a_lock_and_a_watch_learn_that_their_state_is_gone(single: Cluster, keeps_registry: bool) -> None:
    if keeps_registry:
        single.kill("n1")
        single.nodes["n1"].options["registry"] = single.folder / "registry"
        single.start("n1")
    observer = Contestant(single, "observer")
    observer.wait_for("keeping")
    announce(single, "before", observer)
    single.kill("n1")
    single.start("n1")
    for line in ("key reset", "prefix reset", "lost true"):
        observer.wait_for(line)
    announce(single, "after", observer)


def test_counters_and_locks_through_a_kill_a_hang_and_a_rolling_restart() -> None:
    with Cluster(grpc=True, policy={"shards": 6}, etcd_members=1) as cluster:
        contestants = [Contestant(cluster, name) for name in ("a", "b")]

        def check(moment: str) -> None:
            announce(cluster, moment, *contestants)
            for contestant in contestants:
                contestant.wait_for("keeping")
                contestant.wait_for_progress()
                assert not contestant.lines["lost true"] + contestant.lines["lost false"], moment

        check("start")
        # A client stays with one node until that fails, so each node takes its turn.
        for node in cluster.nodes:
            cluster.kill(node)
            check(f"{node} is killed")
            cluster.start(node)
            cluster.wait_ready()
        for node in cluster.nodes:
            cluster.send(signal.SIGSTOP, node)
            check(f"{node} hangs")
            cluster.send(signal.SIGCONT, node)
            cluster.wait_ready()
        for node in cluster.nodes:
            cluster.run("node", "may-stop", node, "--wait", "5m")
            cluster.stop(node)
            cluster.start(node)
            cluster.wait_ready()
        check("end")
        lines = [line for contestant in contestants for line in contestant.lines.copy().elements()]
        print(
            sum(line.startswith("counted") for line in lines), "increments,", lines.count("guarded"), "guarded writes"
        )
