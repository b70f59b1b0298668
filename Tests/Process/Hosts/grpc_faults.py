"""Generated stubs through the faults of the reference cluster. scripts/test.sh grpc-faults runs it.

load.py, load.go and load.c print these lines, and exit if an increment fails with another status than UNKNOWN:

    counted KEY COUNTER          an increment was acknowledged
    unknown KEY COUNTER          the outcome of an increment is unknown, and this is the value that was read afterwards
    held KEY TOKEN NANOSECONDS   at this time the load had the lock, within its TTL

They take turns at the lock `turns`. The first owner of the lock `kept` never releases it.
"""

import itertools
import re
import shutil
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ROOT, Cluster, Network, Process, call, eventually

NODES = ["n1", "n2", "n3"]
FAULTS = ["is killed", "hangs", "is cut off from all", "is cut off from the other nodes and etcd"]
FAULT_SECONDS = 8
MAX_GAP_SECONDS = 5
HERE = Path(__file__).parent
EXAMPLES = ROOT / "examples/grpc"


def build(folder):
    """Returns the commands of the loads, and those of the examples, by language."""
    protoc = ["-I", ROOT / "proto", "kv.proto"]
    call(sys.executable, "-m", "grpc_tools.protoc", f"--python_out={folder}", f"--grpc_python_out={folder}", *protoc)
    python = ["env", f"PYTHONPATH={folder}:{EXAMPLES}", sys.executable]

    environment = {"GO111MODULE": "off", "GOPATH": f"{ROOT}/.build/go:/usr/share/gocode", "CGO_ENABLED": "0"}
    for name, main in (("load", HERE / "load.go"), ("example", "shardkv/examples/tour")):
        call("go", "build", "-o", folder / name, main, environment=environment)

    call("make", "-C", ROOT / "clients/c", "install", f"BUILD={folder}/c", f"PREFIX={folder}")
    options = call("pkg-config", "--cflags", "--libs", folder / "lib/pkgconfig/shardkv.pc").split()
    call("cc", "-Wall", "-Werror", "-pthread", "-o", folder / "c/load", HERE / "load.c", *options)

    plugin = f"--plugin=protoc-gen-grpc={shutil.which('grpc_ruby_plugin')}"
    call("protoc", f"--ruby_out={folder}", f"--grpc_out={folder}", plugin, *protoc)
    ruby = ["ruby", "-I", folder, EXAMPLES / "example.rb"]
    return (
        {"Python": [*python, HERE / "load.py"], "Go": [folder / "load"], "C": [folder / "c/load"]},
        {"Python": [*python, EXAMPLES / "example.py"], "Go": [folder / "example"], "Ruby": ruby},
    )


class Load:
    """A running load. It is the only writer of its counters, so each answer must be one above the last."""

    def __init__(self, process):
        self.process = process
        self.lock = threading.Lock()
        self.counters, self.times, self.wrong = {}, {}, []
        self.holds = {"turns": [], "kept": []}
        self.gap = self.acknowledged = self.unknown = 0
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.pipe:
            kind, key, *numbers = line.split()
            with self.lock:
                if kind == "held":
                    self.holds[key].append(tuple(map(int, numbers)))
                else:
                    self._count(key, int(numbers[0]), is_acknowledged=kind == "counted")

    def _count(self, key, counter, is_acknowledged):
        before, now = self.counters.get(key, 0), time.monotonic()
        if counter - before not in ([1] if is_acknowledged else [0, 1]):
            self.wrong.append(f"{key}: {counter} follows {before}")
        self.counters[key] = counter
        if is_acknowledged:
            self.acknowledged += 1
            self.gap = max(self.gap, now - self.times.get(key, now))
            self.times[key] = now
        else:
            self.unknown += 1

    def take(self):
        """Waits for another answer for each counter. Returns the longest gap since the last call, in seconds."""
        began = time.monotonic()

        def has_moved():
            assert self.process.is_running, f"a call failed: {self.process.errors}"
            with self.lock:
                return len(self.times) == 6 and min(self.times.values()) > began

        eventually("all counters move", has_moved)
        with self.lock:
            assert not self.wrong, self.wrong
            gap, self.gap = self.gap, 0
        return gap


def suffer(cluster, network, fault, node):
    others = [address for name, address in network.addresses.items() if name != node]
    if fault == "is killed":
        cluster.kill(node)
    elif fault == "hangs":
        cluster.send(signal.SIGSTOP, node)
    else:
        network.cut(node, others + [network.OWN_ADDRESS] * (fault == "is cut off from all"))
    time.sleep(FAULT_SECONDS)
    if fault == "is killed":
        cluster.start(node)
    cluster.send(signal.SIGCONT, node)
    network.mend(node)
    time.sleep(2)
    cluster.wait_ready()


def restart_all(cluster, number):
    cluster.send(number)
    for node in NODES:
        cluster.wait_for_exit(node, [0 if number == signal.SIGTERM else -number])
    cluster.start()
    cluster.wait_ready()


def try_examples(examples, targets, environment):
    """They all want the lock at once."""
    with ThreadPoolExecutor() as pool:
        output = "".join(pool.map(lambda each: call(*each, *targets, environment=environment, timeout=120), examples))
    assert sorted(re.findall(r"visits: (\d+)", output)) == ["1", "2", "3"], output
    assert len(set(re.findall(r"fencing token: (\d+)", output))) == 3, output
    assert all(output.count(line) == 2 for line in ("session: ada", "still held", "watch: logged out")), output


def count_owners(loads, key):
    """Fails unless each owner of the lock has ended before the next one begins, which has a greater token."""
    holds = sorted((moment, token, index) for index, load in enumerate(loads) for token, moment in load.holds[key][:])
    for before, after in zip(holds, holds[1:]):
        assert before[1:] == after[1:] or before[1] < after[1], f"the lock {key} had two owners: {before}, {after}"
    return len({token for _, token, _ in holds})


def check_locks(loads):
    """Returns how many turns there were."""
    began = time.time_ns()

    def has_held(load, key):
        return load.holds[key] and load.holds[key][-1][1] > began

    eventually("each language has another turn", lambda: all(has_held(load, "turns") for load in loads))
    eventually("the kept lock is still held", lambda: any(has_held(load, "kept") for load in loads))
    assert count_owners(loads, "kept") == 1, "the kept lock has changed its owner"
    return count_owners(loads, "turns")


def main():
    rows = []

    def add_row(fault):
        rows.append([fault, *(f"{load.take():.1f}" for load in loads)])
        print(*rows[-1], sep="\t", flush=True)

    with Network() as network, Cluster(grpc=True, network=network) as cluster:
        commands, examples = build(cluster.folder)
        targets = [node.options["grpc_listen"] for node in cluster.nodes.values()]
        environment = cluster.environment | {"SHARDKV_URL": cluster.url}
        try_examples(examples.values(), targets, environment)
        processes = (Process(*each, *targets, environment=environment, pipe=True) for each in commands.values())
        loads = [Load(cluster.enter_context(process)) for process in processes]
        for load in loads:
            load.take()
        # A load stays with one node until that fails. So it meets at least one of the three faults of a kind.
        for fault, node in itertools.product(FAULTS, NODES):
            suffer(cluster, network, fault, node)
            add_row(f"{node} {fault}")
            assert not any(load.unknown for load in loads), "an outcome is unknown, although two nodes ran"
        longest = max(float(gap) for row in rows for gap in row[1:])
        for number, verb in ((signal.SIGTERM, "stopped"), (signal.SIGKILL, "killed")):
            restart_all(cluster, number)
            add_row(f"all nodes are {verb}, and restart")
        turns = check_locks(loads)
        for load in loads:
            load.take()
        acknowledged = sum(load.acknowledged for load in loads)
    print(f"no increment of {acknowledged} was lost or doubled, and no lock had two owners in {turns} turns")
    if longest > MAX_GAP_SECONDS:
        sys.exit(f"a gap is longer than {MAX_GAP_SECONDS} s")


if __name__ == "__main__":
    main()
