"""Checks the dashboard in a browser. scripts/test.sh page runs it."""

import itertools
import re
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing, nullcontext, suppress
from pathlib import Path

import incidents
import made_up
from browser import Browser
from harness import ROOT, Cluster, Network, call, fetch, in_a_ring
from wire import Wire

PICTURES = ROOT / ".build" / "page"
NAMES = [f"n{number}" for number in range(1, 6)]
SHARD_COUNT = 20
SECRET_KEY = "a-key-that-no-page-shows"
ODD_NAMES = ["<img src=x onerror=window.attacked=1>", "__proto__", "</script>\"'&" + 200 * "w"]


def note(step: str, seen: str) -> None:
    print(f"{step}: {seen}", flush=True)


def replicas(browser: Browser, roles: str) -> int:
    """How many replicas the dashboard counts with one of these roles."""
    return sum(map(int, re.findall(rf"(\d+) (?:{roles})", " ".join(browser.texts("#shards .small")))))


def start_cluster(cluster: Cluster) -> list[list[str]]:
    """Gives each node a zone of its own, and returns the shard map."""
    for number, node in enumerate(cluster.nodes.values(), 1):
        node.zone = f"rack-{number}"
        node.options["copy_rate"] = "150KiB"
    shards = in_a_ring(len(NAMES), SHARD_COUNT)
    cluster.write_map(shards)
    cluster.start()
    cluster.wait_ready()
    return shards


def drive_real_cluster(browser: Browser, cluster: Cluster, shards: list[list[str]]) -> None:
    url = cluster.nodes["n1"].admin_url()
    cluster.run("shell", given="".join(f"set {SECRET_KEY}{index} {40_000 * 'v'}\n" for index in range(600)))
    cluster.launch("stress", "--duration", "10m", "--get-qps", "1200", "--set-qps", "150", "--no-check")
    time.sleep(60 if "--save" in sys.argv else 15)

    # On a busy machine a node may miss the dashboard's first request.
    for _ in range(30):
        browser.open(url)
        lines = browser.evaluate(
            "[...document.querySelectorAll('#nodes .requests .line')].map(e => e.getAttribute('d'))"
        )
        if len(lines) == len(NAMES):
            break
        time.sleep(1)
    points = min(line.count("L") + 1 for line in lines)
    assert len(lines) == len(NAMES) and points >= 2, lines
    note("The dashboard opens after some load", f"each node's chart has {points} points at once")
    browser.wait_for("#problems .good")
    assert browser.texts("#nodes .zone") == [node.zone for node in cluster.nodes.values()]
    assert (replicas(browser, "primary"), replicas(browser, "replica")) == (SHARD_COUNT, 2 * SHARD_COUNT)
    note("All is well", browser.texts("#problems .summary")[0])
    browser.photograph(PICTURES / "5-healthy")

    cluster.kill("n4")
    killed = time.monotonic()
    browser.wait_for("#problems .summary", "n4 does not answer")
    seconds = time.monotonic() - killed
    assert replicas(browser, "missing") == 3 * SHARD_COUNT // len(NAMES)
    assert browser.texts("#nodes .critical .name") == ["n4"]
    browser.wait_for("#tolerance .verdict", "Survives nothing")
    problem = cluster.problems()[0]
    assert browser.texts("#problems .summary")[0] == problem["summary"], problem
    browser.wait_for("#problems .remedy", problem["remedy"])
    assert b'shardkv_problem{kind="node_down",severity="warning",nodes="n4"} 1' in fetch(
        cluster.nodes["n2"].admin_url("/metrics")
    )
    note("n4 is killed", f"after {seconds:.1f} s, as `status --json` and the metrics: {problem['summary']}")

    for shard, source, target in ((2, "n4", "n5"), (3, "n4", "n1"), (4, "n4", "n2")):
        shards[shard - 1] = [target if each == source else each for each in shards[shard - 1]]
    cluster.write_map(shards)
    browser.wait_for("#moves .move", "/s")
    note("The map gives shards of n4 to others", ", ".join(browser.texts("#moves .move > :nth-child(2)")))
    browser.photograph(PICTURES / "5-broken")

    del cluster.nodes["n4"].options["copy_rate"]
    cluster.start("n4")
    browser.wait_for("#problems .good")
    assert not browser.texts("#shards .missing") and not browser.texts("#moves .move")
    note("n4 starts again", browser.texts("#problems .summary")[0])

    assert SECRET_KEY not in browser.evaluate("document.documentElement.outerHTML")
    assert SECRET_KEY.encode() not in fetch(url + "status.json")
    assert all(each.startswith((url, "data:")) for each in browser.requests), browser.requests
    note("All the time", "no key, and no request but to the admin port")

    cluster.kill("n1")
    browser.wait_for("#connection", "is not responding")
    browser.photograph(PICTURES / "5-stale")
    note("The dashboard's own node is killed", browser.texts("#connection .remedy")[0])


def use_redis(cluster: Cluster) -> None:
    """Keeps two databases busy until the cluster ends."""
    with suppress(OSError), Wire(cluster, "n2") as wire:
        for number in itertools.count():
            key = f"page:{number % 600}"
            wire.ask(f"SELECT {number % 2}", *[f"GET {key}"] * 8, f"SET {key} {(2000 + number % 2 * 3000) * 'v'}")
            time.sleep(0.05)


def drive_growing_cluster(browser: Browser, cluster: Cluster) -> None:
    """The README's picture: the reference cluster, with fewer shards, gets a fourth node under load."""
    cluster.run("shell", given="".join(f"set session:{index} {20_000 * 'v'}\n" for index in range(2000)))
    cluster.run("redis", "limit", 1, "4MiB")
    cluster.launch("backup", cluster.folder / "backups", "--follow")
    cluster.launch("stress", "--duration", "10m", "--get-qps", "300", "--set-qps", "30", "--no-check")
    threading.Thread(target=use_redis, args=[cluster], daemon=True).start()
    time.sleep(60 if "--save" in sys.argv else 5)
    browser.open(cluster.nodes["n1"].admin_url())
    cluster.add_node("n4")
    cluster.start("n4")
    browser.wait_for("#moves .move", "/s")
    time.sleep(20 if "--save" in sys.argv else 0)
    browser.wait_for("#moves .move", "/s")
    verdict = browser.wait_for("#tolerance .verdict", "Survives the")
    browser.wait_for(".tile.backup", "s old")
    browser.wait_for(".is-copy", "n4: copied")
    browser.wait_for("#problems .good", "Shards are moving")
    browser.photograph(PICTURES / "4-growing")
    note("A durable cluster of three gets a fourth node", f"shards that move, and: {verdict}")


def drive_made_up_clusters(browser: Browser, page: bytes) -> None:
    for node_count, shard_count in ((3, 256), (50, 800)):
        names = [f"kv-{number}" for number in range(1, node_count + 1)]
        for make in (made_up.healthy, made_up.broken):
            browser.open(made_up.serve(page, make(names, shard_count)))
            assert (
                browser.texts("#nodes .name") == names
                and replicas(browser, "primary|replica|copying|missing") == 3 * shard_count
            )
            assert browser.evaluate("byId('shards').offsetHeight") <= 40 * node_count
            alarms = browser.texts(".tile:is(.warning, .critical) .answer")
            assert alarms[1:] == (["100%", "60 min old"] if make is made_up.broken else []), alarms
            assert browser.texts("#tolerance .member.critical") == (["kv-2 down"] if make is made_up.broken else [])
            browser.photograph(PICTURES / f"{node_count}-{make.__name__}")
        note(
            f"{node_count} made-up nodes with {shard_count} shards",
            "all are shown, and nothing scrolls sideways at 1,200 or 500 pixels",
        )

    browser.open(made_up.serve(page, made_up.broken(ODD_NAMES, 6)))
    browser.photograph(PICTURES / "odd-names")
    assert browser.texts("#nodes .name") == ODD_NAMES
    assert not browser.texts("img") and not browser.evaluate("window.attacked")
    note("Nodes have names with HTML in them", "the names, as text")


def save_pictures() -> None:
    for name, source in (("page", "4-growing"), ("events", "incidents-going-on")):
        picture = ROOT / "docs" / "images" / f"{name}.png"
        call("pngquant", "--force", "--nofs", "--output", picture, PICTURES / f"{source}-light.png")


def main() -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        browser = Browser(folder / "chromium")
        stack.callback(browser.close)
        bare = {"etcd_members": 0, "disks": False, "secure": False, "options": {"max_memory": "256MiB"}}
        with Cluster(len(NAMES), shard_map=[NAMES], **bare, start=False) as cluster:
            shards = start_cluster(cluster)
            page = fetch(cluster.nodes["n1"].admin_url())
            drive_real_cluster(browser, cluster, shards)
        options = {"max_memory": "256MiB", "copy_rate": "300KiB"}
        # Only root can give each node a host of its own.
        hosts = Network() if Network.is_available() else nullcontext()
        with ExitStack() as inner:
            network = inner.enter_context(hosts)
            cluster = inner.enter_context(Cluster(policy={"shards": 24}, redis=True, options=options, network=network))
            drive_growing_cluster(inner.enter_context(closing(Browser(folder / "chromium-in-network"))), cluster)
        for incident, seen in incidents.cause_all(browser, PICTURES):
            note(incident, seen)
        drive_made_up_clusters(browser, page)
        assert not browser.exceptions, browser.exceptions
    if "--save" in sys.argv:
        save_pictures()
    print(f"passed; the screenshots are in {PICTURES}")


if __name__ == "__main__":
    main()
