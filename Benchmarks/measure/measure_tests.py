"""Tests of this tool and of the load generator. No test compares times."""

from __future__ import annotations

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import pause_meter
from baseline import exceeded, renewed
from callgrind import instructions
from figures.applications import Cell, Recovery, count_worse_recoveries, judge
from figures.strain import count_drops
from harness import ROOT, Cluster, eventually
from harness.results import RESULTS, Section, read_section, save_section
from history import History, count_second_owners
from index import evaluate, page
from long_runs import save_run
from processes import Process
from programs import MeasureError, c_program, shardkv
from samples import in_turns, ratios, spread
from servers import Server, listed, result
from tables import rows
from targets import LONG_RUNS, MEASURED, Target


class BareCluster(Cluster):
    """Nodes that follow a map file and hold all its shards, without disks, TLS and etcd. n1 is the primary.

    Load shedding is off, because on a busy machine any load is an overload.
    """

    def __init__(self, nodes: int = 1, shards: int = 8) -> None:
        self._shards, names = shards, [f"n{number + 1}" for number in range(nodes)]
        bare = {"disks": False, "secure": False, "admin": False, "etcd_members": 0, "options": {"max_wait": 0}}
        super().__init__(nodes, shard_map=[names] * shards, **bare, program=shardkv())

    def server(self, name: str) -> Server:
        """Writes name no view where the node may have to forward them."""
        node = self.nodes[name]
        return Server(node.process, "kv", node.port, (), {"shards": self._shards, "view": int(len(self.nodes) == 1)})

    def settle(self) -> None:
        """Waits until n1 is the primary of each shard, which takes some seconds longer than `wait_ready`."""
        eventually("n1 leads", lambda: all(shard["members"][:1] == ["n1"] for shard in self.status()["shards"]))
        self.wait_ready()


class GeneratorTests(unittest.TestCase):
    def test_parts(self) -> None:
        messages = [
            f"-I{ROOT}/Sources/C/CKeyValueProto/include",
            f"{ROOT}/Sources/C/CKeyValueProto/kv.pb-c.c",
            "-lprotobuf-c",
        ]
        program = c_program("tests", "-Wall", "-Wextra", "-Werror", "-g", "-fsanitize=address,undefined", *messages)
        with Process(program) as tests:
            self.assertEqual(tests.finish(), 0, tests.errors)

    def expect(self, server: Server, code: int, words: str, action: str = "run", **options: object) -> None:
        with server.start(action, **options) as generator:
            ended = generator.finish()
            self.assertEqual(
                (ended, words in generator.output + generator.errors), (code, True), (options, generator.output)
            )

    def answers(self, server: Server) -> None:
        """Runs the loads that every server must answer."""
        load = {"keys": 1000, "value_bytes": "0-3000", "seconds": 0.1, "pid": server.process.id}
        self.expect(server, 0, '"ops":1000,', "load", keys=1000, value_bytes="0-3000", depth=16)
        self.expect(server, 0, '"server_cpu_us":', **load, get_percent=90, distribution="zipf", depth=64)
        self.expect(server, 0, '"ops":777,', **load, depth=7, requests=777)
        self.expect(server, 0, '"rate":5000', **load, rate=5000)
        self.expect(server, 0, '"connections":500', **load, connections=500)

    def test_wrong_answers_are_noticed(self) -> None:
        with BareCluster() as cluster:
            server = cluster.server("n1")
            self.answers(server)
            self.expect(Server(server.process, "resp", server.port), 2, "load-generator:", requests=1)
            self.expect(server, 0, '"ops":100,', "load", keys=100, value_bytes=65536, ttl_ms=60_000)
            self.expect(server, 1, "wrong length", keys=100, value_bytes=65535, requests=10)
            self.expect(server, 0, '"ops":50,', "delete", keys=50, stride=2)
            self.expect(server, 1, "not found", keys=100, value_bytes=65536, requests=100)
            odd = {"distribution": "sequential", "first": 1, "stride": 2}
            self.expect(server, 0, '"ops":50,', **odd, value_bytes=65536, requests=50)

    def test_writes_find_their_primaries(self) -> None:
        """A node refuses a write that names a view, unless it is the primary."""
        with BareCluster(nodes=3, shards=1) as cluster:
            cluster.settle()
            replica, ports = cluster.server("n2"), [node.port for node in cluster.nodes.values()]
            routed = {"keys": 300, "depth": 16, "view": 1, "primaries": ports[0], "replicas": listed(ports)}
            self.expect(replica, 0, '"ops":300,', "load", **routed)
            self.expect(replica, 0, '"ops":300,', **routed, get_percent=50, requests=300)
            self.expect(replica, 1, "failed", "load", keys=300, view=1)

    def test_the_redis_port_gets_a_token_and_the_busiest_server_is_found(self) -> None:
        options = {"etcd_members": 0, "policy": {"shards": 1}, "options": {"max_wait": 0}}
        with Cluster(redis=True, **options, program=shardkv()) as cluster:
            node, pids = cluster.nodes["n1"], listed(node.process.id for node in cluster.nodes.values())
            server = Server(node.process, "resp", node.redis_port, routing={"tls": True})
            self.expect(server, 2, "refused the token", token="wrong", requests=1)
            run = result(server.start("load", token=cluster.credentials.token, keys=100, pid=pids))
            self.assertLess(run["busiest_cpu_us"], run["server_cpu_us"])
            self.assertGreater(3 * run["busiest_cpu_us"], run["server_cpu_us"])

    def test_increments_are_counted(self) -> None:
        with BareCluster(shards=1) as cluster:
            self.expect(cluster.server("n1"), 0, '"ops":300,', increment=True, keys=1, depth=4, requests=300)
            self.assertEqual(cluster.run("contents", 1, "--node", "n1").split()[1], '"300"')

    def test_mixes_read_the_keys_that_they_write(self) -> None:
        with BareCluster() as cluster:
            server = cluster.server("n1")
            self.expect(server, 1, "not found", keys=10, get_percent=50, requests=1000)
            self.expect(server, 0, '"get_p99_us":', keys=10, get_percent=50, requests=1000)
            application = {"application": True, "ttl_ms": 60_000, "connections": 4, "requests": 200}
            self.expect(server, 1, "touch of key", keys=100_000, **application)
            with server.connected(keys=10, **application) as run:
                self.assertEqual([run()["ops"], run()["ops"]], [200, 200])


class FigureTests(unittest.TestCase):
    def test_pairs_are_compared(self) -> None:
        values = iter(range(1, 7))
        runs = in_turns(3, {name: lambda: {"cpu": next(values)} for name in ("ours", "theirs")})
        self.assertEqual(spread(ratios(runs["ours"], runs["theirs"], "cpu")), "0.75 [0.50–0.83]")

    def test_commands(self) -> None:
        """Those that need neither Valkey nor root, in their shortest form. The index must find their figures."""
        for command, figures in (
            (["data", "--only=restart|pause|copy"], 1),
            (["nodes", "--only=three"], 1),
            (["experiments", "--only=move", "--seconds=2"], 1),
        ):
            with self.subTest(command), tempfile.TemporaryDirectory() as folder:
                measure = [sys.executable, ROOT / "Benchmarks/measure", *command, "--quick", f"--save={folder}"]
                ended = subprocess.run(measure, capture_output=True, text=True, check=False)
                self.assertEqual(ended.returncode, 0, ended.stderr)
                text = read_section(command[0], Path(folder)).text
                values = [evaluate(target, text)[0] for target in MEASURED[command[0]]]
                self.assertEqual(len(values) - values.count("–"), figures, text)


class InstructionTests(unittest.TestCase):
    def test_only_the_own_instructions_of_the_server_count(self) -> None:
        profile = "ob=/bin/shardkv\nfn=run\n0 7\ncob=/lib/libssl.so.3\ncfn=read\ncalls=1 0\n0 500\n0 1\n"
        profile += "ob=/lib/libssl.so.3\nfn=read\n0 500\nob=/lib/libc.so.6\nfn=syscall\n0 90\nfn=malloc\n0 20\n"
        self.assertEqual(instructions(profile + "totals: 618\n"), 28)

    def test_the_gate_fails_above_the_tolerance_and_without_a_baseline(self) -> None:
        self.assertEqual(exceeded({"a": 1000, "b": 1000}, {"a": 1050, "b": 1051, "c": 1}), ["b", "c"])

    def test_a_baseline_falls_but_does_not_creep_up(self) -> None:
        baseline, counts = {"a": 1000, "b": 1000, "gone": 1}, {"a": 900, "b": 1050, "new": 5}
        self.assertEqual(renewed(baseline, counts), {"a": 900, "b": 1000, "new": 5})

    def test_a_baseline_rises_only_with_a_reason(self) -> None:
        fix = {("SET", 10_000): "A write could be lost."}
        self.assertEqual(renewed({"SET": 10_000}, {"SET": 12_000}, rises=fix), {"SET": 12_000})
        for case, row, old, rises in (
            ("no entry", "SET", 10_000, {}),
            ("no reason", "SET", 10_000, {("SET", 10_000): ""}),
            ("another row", "GET", 10_000, fix),
            ("a second rise", "SET", 12_000, fix),
            ("another count", "SET", 10, fix),
        ):
            with self.subTest(case), self.assertRaisesRegex(MeasureError, f'"{row}", {old:_}.* to 20,000'):
                renewed({row: old}, {row: 20_000}, rises=rises)


class HistoryTests(unittest.TestCase):
    def test_lost_and_undone_writes_are_found(self) -> None:
        output = "1 set {db0}:a 1\n2 get {db0}:a 1\n3 failed timeout\n4 set {db0}:a 3\n"
        for case, more, stored, lost in (
            ("all is kept", "5 get a 3\n", 3, []),
            ("a write in doubt has happened", "5 failed timeout\n", 4, []),
            ("the key is gone", "", 0, [1, 3]),
            ("the failed write came late", "", 2, [3]),
            ("a read was stale", "5 get a 1\n", 3, [3]),
            ("a read found nothing", "5 get a \n", 3, [1, 3]),
        ):
            with self.subTest(case):
                history = History(output + more)
                history.compare({"a": stored})
                self.assertEqual(sorted(write.value for write in history.lost), lost)

    def test_a_cell_shows_when_its_client_has_recovered(self) -> None:
        """The server is away from second 10 to 30."""
        for paused, lost, expected in (
            (range(11, 13), [], "3.0 / 1 / 0"),
            (range(11, 32), [], "22.0 / 1 / 0 †"),
            ([], range(11, 31), "1.0 / 1 / **20** †"),
            (range(11, 41), [], "30.0 / 1 / 0 ‡"),
        ):
            with self.subTest(expected):
                seconds = [second for second in range(41) if second not in paused]
                history = History("11000 failed timeout\n" + "".join(f"{at}000 set {at} 1\n" for at in seconds))
                history.compare({str(second): int(second not in lost) for second in seconds})
                self.assertEqual(str(judge(history, began=10, returned=30, ended=40)), expected)

    def test_only_the_same_trouble_on_valkey_excuses_a_client(self) -> None:
        well, late, never = ({("a", "kill"): Cell(0, 0, 0, 0, recovery)} for recovery in Recovery)
        self.assertEqual([count_worse_recoveries(late, theirs) for theirs in ({}, well, late, never)], [1, 1, 0, 0])

    def test_second_owners_are_counted(self) -> None:
        self.assertEqual(count_second_owners([(4, 6), (1, 5), (2, 3), (6, 7)]), 2)


class ResultTests(unittest.TestCase):
    def test_a_section_replaces_only_itself(self) -> None:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            sections = {
                "applications": Section("# A\n\n## Part\nnew\n", ["2 cores", "Valkey 9"]),
                "pauses": Section("# B\n", ["2 cores"]),
                "strain": Section("# C\n", ["2 cores", "Valkey 9", "shardkv 1"]),
            }
            for section, content in [("applications", Section("# Old\n", ["1 core"])), *reversed(sections.items())]:
                save_section(section, content, folder)
            self.assertEqual({section: read_section(section, folder) for section in sections}, sections)
            self.assertEqual((folder / "failures.md").read_text().count(" core"), 1)

    def test_a_run_replaces_its_row_and_tells_whether_its_seeds_were_new(self) -> None:
        result = "| seeds | operations | faults | violations |\n|---|---|---|---|\n| 7…9 | 1200 | 3 | {} |\n"
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            save_section("random-tests", Section("# Tests\n\nThe method.", []), folder)
            save_run("thread-sanitizer", ["sanitizers"], "A data race.\n", False, folder)
            for arguments, violations, seeds in (([], 2, "7…9, new"), (["--seed=7"], 0, "7…9, chosen")):
                save_run("chaos", arguments, result.format(violations), violations == 0, folder)
                text = read_section("random-tests", folder).text
                cells = [(row["seeds"], row["work"], row["violations"]) for row in rows(text)]
                self.assertEqual(cells, [(seeds, "1,200 operations, 3 faults", str(violations)), ("–", "–", "1")])
            self.assertIn("The method.", text)

    def test_a_drill_replaces_its_measurements(self) -> None:
        result = "| steps | violations |\n|---|---|\n| 4 | 0 |\n\n| measurement | result | target |\n|---|---|---|\n"
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            save_section("recoveries", Section("# Recoveries", []), folder)
            for seconds in (5, 6):
                save_run("turnover", [], f"{result}| lost writes | 0 | 0 |\n| time | {seconds} | 9 |\n", True, folder)
            saved = rows(read_section("recoveries", folder).text)
            self.assertEqual([row.get("result") for row in saved], [None, "6"])

    def test_the_index_is_current_and_finds_the_long_runs(self) -> None:
        self.assertEqual((RESULTS / "README.md").read_text(), page())
        for section, targets in LONG_RUNS.items():
            self.assertNotIn("–", [evaluate(target, read_section(section).text)[0] for target in targets])

    def test_the_index_knows_every_page(self) -> None:
        index = (RESULTS / "README.md").read_text()
        self.assertEqual([file.name for file in RESULTS.glob("*.md") if f"({file.name}" not in index], ["README.md"])

    def test_the_worst_row_decides(self) -> None:
        text = "| load | ms |\n| --- | --- |\n| a | 3 [2–9] |\n|  | 1,200 |\n| b | 5 |\n\n"
        self.assertEqual(evaluate(Target("", "^a", "ms", 5), text), ["1,200", "≤ 5", "**missed**"])
        self.assertEqual(evaluate(Target("", "^b", "ms", 5), text), ["5", "≤ 5", "met"])
        self.assertEqual(evaluate(Target("", "^a", "ms", 5, is_minimum=True), text), ["3", "≥ 5", "**missed**"])
        self.assertEqual(evaluate(Target("", "^c", "ms", 5), text)[2], "not yet measured")

    def test_pauses_are_summarized(self) -> None:
        def calls(set_seconds: float) -> pause_meter.Calls:
            times = [("Set", 0.001), ("Set", set_seconds), ("resting Get", 0.002), ("hot Get", 0.003)]
            return [{"kind": kind, "seconds": seconds, "lag": 0, "problem": ""} for kind, seconds in times]

        cells = pause_meter.summary([calls(1.2), calls(0.04), calls(3)])
        self.assertEqual(list(cells.values()), [3, "1,200 [40–3,000]", "2 [2–2]", "3 [3–3]", "16.7", 0, "0"])

    def test_a_drop_from_many_shards_counts_once(self) -> None:
        both, one = {"n1", "n2"}, {"n1"}
        history = [{"a": both, "b": both}, {"a": one}, {}, {"b": one}, {"a": both, "b": both}, {"b": {"n2"}}]
        self.assertEqual(count_drops(history), 2)


def run() -> None:
    unittest.main(module=__name__, argv=["measure test"], verbosity=2)
