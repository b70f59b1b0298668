"""The channel set-ups of docs/grpc.md through the faults of each node. scripts/test-grpc-faults.sh runs it."""

import argparse
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from harness import ROOT, Cluster, Network, Process, call, eventually, in_a_ring
from pages import save_page

NODES = ["n1", "n2", "n3"]
FAULTS = ["is killed", "hangs", "is cut off from all", "is cut off from the other nodes and etcd"]
FAULT_SECONDS = 8
MAX_GAP_SECONDS = 5
HERE = Path(__file__).parent


def build(folder):
    """Takes the set-ups from the page. Returns the commands of the loads by language, and Go's example."""
    page = (ROOT / "docs/grpc.md").read_text().split("## Channels that survive a failure")[1]
    python, go = (re.search(f"```{name}\n(.*?)```", page, re.DOTALL)[1] for name in ("python", "go"))
    (folder / "failover.py").write_text(python)
    protoc = ["-I", ROOT / "proto", "kv.proto"]
    call(sys.executable, "-m", "grpc_tools.protoc", f"--python_out={folder}", f"--grpc_python_out={folder}", *protoc)
    sources = folder / "src"
    sources.mkdir()
    call("protoc", f"--go_out={sources}", f"--go-grpc_out={sources}", *protoc)
    environment = {"GO111MODULE": "off", "GOPATH": f"{folder}:/usr/share/gocode", "CGO_ENABLED": "0"}
    for name, main in (("load", HERE / "load.go"), ("example", ROOT / "examples/grpc/go/main.go")):
        (sources / name).mkdir()
        (sources / name / "failover.go").write_text(go)
        shutil.copy(main, sources / name)
        call("go", "build", "-o", folder / name, name, environment=environment)
    return {"Python": [sys.executable, shutil.copy(HERE / "load.py", folder)], "Go": [folder / "load"]}, folder / "example"


class Load:
    """A running load. It is the only writer of its counters, so each answer must be one above the last."""

    def __init__(self, process):
        self.process = process
        self.lock = threading.Lock()
        self.counters, self.times, self.wrong = {}, {}, []
        self.gap = 0
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.pipe:
            (key, counter), now = line.split(), time.monotonic()
            with self.lock:
                if int(counter) != self.counters.get(key, 0) + 1:
                    self.wrong.append(f"{key}: {counter} follows {self.counters.get(key, 0)}")
                self.gap = max(self.gap, now - self.times.get(key, now))
                self.counters[key], self.times[key] = int(counter), now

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


def try_example(example, targets):
    """Four processes want the lock at once."""
    processes = [subprocess.Popen([example, *targets], stdout=subprocess.PIPE, text=True) for _ in range(4)]
    output = "".join(process.communicate(timeout=60)[0] for process in processes)
    assert sorted(re.findall(r"visits: (\d+)", output)) == ["1", "2", "3", "4"], output
    assert len(set(re.findall(r"fencing token: (\d+)", output))) == 4, output


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--save", action="store_true")
    arguments = parser.parse_args()
    rows = []
    bare = {"shard_map": in_a_ring(3, shards=6), "etcd_members": 1, "disks": False, "secure": False, "admin": False}
    with Network() as network, Cluster(**bare, grpc=True, network=network) as cluster:
        commands, example = build(cluster.folder)
        targets = [node.options["grpc_listen"] for node in cluster.nodes.values()]
        try_example(example, targets)
        loads = [Load(cluster.enter_context(Process(*each, *targets, pipe=True))) for each in commands.values()]
        for load in loads:
            load.take()
        # A load stays with one node until that fails. So it meets at least one of the three faults of a kind.
        for fault in FAULTS:
            for node in NODES:
                suffer(cluster, network, fault, node)
                rows.append([f"{node} {fault}", *(f"{load.take():.1f}" for load in loads)])
                print(*rows[-1], sep="\t", flush=True)
        counts = [sum(load.counters.values()) for load in loads]
    print(f"no increment of {sum(counts)} was lost or doubled")
    if arguments.save:
        text = f"""Three nodes with three replicas, and etcd, each in a network namespace. Each fault lasts
            {FAULT_SECONDS} s. Python and Go use the set-ups of [the gRPC page](../grpc.md), and increment six counters
            each. Of {counts[0]:,} and {counts[1]:,} increments none failed, was lost or counted twice.

            The table has the longest time in which a counter did not move, in seconds; the limit is
            {MAX_GAP_SECONDS}. `scripts/test-grpc-faults.sh --save` wrote this page."""
        save_page("grpc-faults.md", "gRPC clients through faults", text, ["fault", *commands], rows)
    if any(float(gap) > MAX_GAP_SECONDS for row in rows for gap in row[1:]):
        sys.exit(f"a gap is longer than {MAX_GAP_SECONDS} s")


main()
