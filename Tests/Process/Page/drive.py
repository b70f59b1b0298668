"""Checks the admin port's page in a browser. scripts/test-page.sh runs it."""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import made_up
from browser import Browser

ROOT = Path(__file__).resolve().parents[3]
PICTURES = ROOT / ".build" / "page"
LOG = PICTURES / "processes.log"
BINARY = os.environ["SHARDKV_BINARY"]
NAMES = [f"n{number}" for number in range(1, 6)]
SHARD_COUNT = 20
SECRET_KEY = "a-key-that-no-page-shows"
ODD_NAMES = ["<img src=x onerror=window.attacked=1>", "__proto__", "</script>\"'&" + 200 * "w"]

results: list[tuple[str, str]] = []


def note(step: str, seen: str) -> None:
    results.append((step, seen))
    print(f"{step}: {seen}", flush=True)


def fetch(url: str) -> bytes:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as answer:
        return bytes(answer.read())


class Cluster:
    """Five servers in three zones, each with an admin port."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder, self._stack = folder, stack
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in 2 * NAMES]
        ports = [each.getsockname()[1] for each in sockets]
        for each in sockets:
            each.close()
        self._admin = dict(zip(NAMES, ports[len(NAMES) :]))
        self.map: dict[str, Any] = {"numShards": SHARD_COUNT, "nodes": {}, "shards": {}}
        for index, name in enumerate(NAMES):
            self.map["nodes"][name] = {"address": "127.0.0.1", "port": ports[index], "zone": f"rack-{index + 1}"}
        for shard in range(SHARD_COUNT):
            self.map["shards"][str(shard + 1)] = [NAMES[(shard + place) % len(NAMES)] for place in range(3)]
        self.publish()
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        for name in NAMES:
            self.start(name, "--copy-rate", "150KiB")
        self.run("status", "--wait-ready", "60")

    def publish(self) -> None:
        (self._folder / "next.json").write_text(json.dumps(self.map))
        (self._folder / "next.json").rename(self._folder / "map.json")

    def launch(self, *words: str) -> subprocess.Popen[bytes]:
        command = [BINARY, *words, "--shardmap", str(self._folder / "map.json")]
        with LOG.open("ab") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def start(self, name: str, *more: str) -> None:
        options = ["--registry", str(self._folder / "registry"), "--admin-listen", f"127.0.0.1:{self._admin[name]}"]
        options += ["--max-memory", "256MiB", *more]
        self.servers[name] = self.launch("server", "--node", name, *options)

    def run(self, *words: str, given: str = "", check: bool = True) -> str:
        command = [BINARY, *words, "--shardmap", str(self._folder / "map.json")]
        ended = subprocess.run(command, input=given, capture_output=True, text=True)
        assert not check or ended.returncode == 0, f"{words}: {ended.stdout}{ended.stderr}\nsee {LOG}"
        return ended.stdout

    def url(self, name: str) -> str:
        return f"http://127.0.0.1:{self._admin[name]}/"


def drive_real_cluster(browser: Browser, cluster: Cluster) -> None:
    cluster.run("shell", given="".join(f"set {SECRET_KEY}{index} {40_000 * 'v'}\n" for index in range(600)))
    cluster.launch("stress", "--duration", "10m", "--get-qps", "1200", "--set-qps", "150", "--no-check")
    time.sleep(60 if "--save" in sys.argv else 15)

    # On a busy machine a node may miss the page's first request.
    for _ in range(30):
        browser.open(cluster.url("n1"))
        lines = browser.evaluate("[...document.querySelectorAll('.requests .line')].map(e => e.getAttribute('d'))")
        if len(lines) == len(NAMES):
            break
        time.sleep(1)
    points = min(line.count("L") + 1 for line in lines)
    assert len(lines) == len(NAMES) and points >= 2, lines
    note("The page opens after some load", f"each node's chart has {points} points at once")
    browser.wait_for("#problems .good")
    assert browser.texts("#nodes .zone") == [node["zone"] for node in cluster.map["nodes"].values()]
    assert sorted(map(int, browser.texts("#shards .primary"))) == list(range(1, SHARD_COUNT + 1))
    assert len(browser.texts("#shards .replica")) == 2 * SHARD_COUNT
    note("All is well", browser.texts("#problems .summary")[0])
    browser.photograph(PICTURES / "5-healthy")

    cluster.servers["n4"].kill()
    killed = time.monotonic()
    browser.wait_for("#problems .summary", "n4 does not answer")
    seconds = time.monotonic() - killed
    assert len(browser.texts("#shards .missing")) == 3 * SHARD_COUNT // len(NAMES)
    assert browser.texts("#nodes .critical .name") == ["n4"]
    problem = json.loads(cluster.run("status", "--json", check=False))["problems"][0]
    assert browser.texts("#problems .summary")[0] == problem["summary"], problem
    browser.wait_for("#problems .remedy", problem["remedy"])
    assert b'shardkv_problem{kind="node_down",severity="warning",nodes="n4"} 1' in fetch(cluster.url("n2") + "metrics")
    note("n4 is killed", f"after {seconds:.1f} s, as `status --json` and the metrics: {problem['summary']}")

    for shard, source, target in (("2", "n4", "n5"), ("3", "n4", "n1"), ("4", "n4", "n2")):
        cluster.map["shards"][shard] = [target if each == source else each for each in cluster.map["shards"][shard]]
    cluster.publish()
    browser.wait_for("#moves .move", "/s")
    note("The map gives shards of n4 to others", ", ".join(browser.texts("#moves .move > :nth-child(2)")))
    browser.photograph(PICTURES / "5-broken")

    cluster.start("n4")
    browser.wait_for("#problems .good")
    assert not browser.texts("#shards .missing") and not browser.texts("#moves .move")
    note("n4 starts again", browser.texts("#problems .summary")[0])

    assert SECRET_KEY not in browser.evaluate("document.documentElement.outerHTML")
    assert SECRET_KEY.encode() not in fetch(cluster.url("n1") + "status.json")
    assert all(url.startswith((cluster.url("n1"), "data:")) for url in browser.requests), browser.requests
    note("All the time", "no key, and no request but to the admin port")

    cluster.servers["n1"].kill()
    browser.wait_for("#connection", "does not answer this page")
    browser.photograph(PICTURES / "5-stale")
    note("The page's own node is killed", browser.texts("#connection .remedy")[0])


def drive_made_up_clusters(browser: Browser, page: bytes) -> None:
    for node_count, shard_count in ((3, 48), (50, 800)):
        names = [f"kv-{number}" for number in range(1, node_count + 1)]
        for make in (made_up.healthy, made_up.broken):
            browser.open(made_up.serve(page, make(names, shard_count)))
            assert browser.texts("#nodes .name") == names and len(browser.texts("#shards .chip")) == 3 * shard_count
            assert browser.evaluate("[document.body, byId('node-card')].every(e => e.scrollWidth <= e.clientWidth)")
            browser.photograph(PICTURES / f"{node_count}-{make.__name__}")
        note(f"{node_count} made-up nodes with {shard_count} shards", "all are shown, and nothing scrolls sideways")

    browser.open(made_up.serve(page, made_up.broken(ODD_NAMES, 6)))
    browser.photograph(PICTURES / "odd-names")
    assert browser.texts("#nodes .name") == ODD_NAMES
    assert not browser.texts("img") and not browser.evaluate("window.attacked")
    note("Nodes have names with HTML in them", "the names, as text")


def save(browser_version: str) -> None:
    version = subprocess.run([BINARY, "--version"], capture_output=True, text=True, check=True).stdout.strip()
    lines = ["# The admin port's page in a browser", ""]
    lines += [f"Headless Chromium keeps the page of n1 open. {len(NAMES)} servers hold {SHARD_COUNT} shards.", ""]
    lines += ["| what happens | what the page shows |", "| --- | --- |"]
    lines += [f"| {step} | {seen} |" for step, seen in results]
    lines += ["", "## Where this comes from", f"- `scripts/test-page.sh --save`, {time.strftime('%Y-%m-%d')}"]
    lines += [f"- shardkv {version}; {browser_version}", ""]
    (ROOT / "docs" / "results" / "page.md").write_text("\n".join(lines))
    picture = ROOT / "docs" / "images" / "page.png"
    subprocess.run(["pngquant", "--force", "--nofs", "--output", picture, PICTURES / "5-broken-light.png"], check=True)


def main() -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    LOG.unlink(missing_ok=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        browser = Browser(folder / "chromium")
        stack.callback(browser.close)
        with ExitStack() as processes:
            cluster = Cluster(folder, processes)
            page = fetch(cluster.url("n1"))
            drive_real_cluster(browser, cluster)
        drive_made_up_clusters(browser, page)
        assert not browser.exceptions, browser.exceptions
    if "--save" in sys.argv:
        save(browser.version)
    print(f"passed; the screenshots are in {PICTURES}")


if __name__ == "__main__":
    main()
