"""Causes incidents in a real cluster. The dashboard, `status` and the alerts must name each of them."""

import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from alerts import Scrapes
from browser import Browser
from harness import ROOT, Cluster, eventually, fetch, preload
from harness.floods import command
from wire import Wire

SECRET = "planted-in-a-key"
MAX_CONNECTIONS = 200


class Incidents:
    """Each incident returns what the dashboard of n1 says about it. n1 is never restarted."""

    def __init__(self, browser: Browser, cluster: Cluster) -> None:
        assert cluster.credentials
        self.browser, self.cluster, self.credentials = browser, cluster, cluster.credentials
        self.token = self.credentials.add_token("thumbnails", "read,write")
        self.tokens_of_n3 = cluster.folder / "tokens-of-n3"
        self.tokens_of_n3.write_text((self.credentials.folder / "tokens").read_text())
        cluster.nodes["n3"].options["tokens"] = self.tokens_of_n3
        cluster.start()
        cluster.wait_ready()
        browser.open(cluster.nodes["n1"].admin_url())
        self.scrapes = Scrapes(cluster)

    def application(self, database: int) -> Wire:
        wire = Wire(self.cluster, token=False)
        assert wire.ask(f"AUTH {self.token}", f"SELECT {database}") == ["+OK", "+OK"]
        return wire

    def status(self, token: str = "") -> str:
        environment = self.cluster.environment | ({"SHARDKV_TOKEN": token} if token else {})
        words = [str(self.cluster.program), "status", "--all", "--timeout", "60s", "--url", self.cluster.url]
        return subprocess.run(words, capture_output=True, text=True, env=environment).stdout

    def shown(self, selector: str, *parts: str) -> str:
        """Waits for an element of the dashboard and a line of `status` that have all these parts."""
        seen = self.browser.wait_for(selector, *parts)
        eventually(
            f"status says {parts}",
            lambda: any(all(part in line for part in parts) for line in self.status().splitlines()),
        )
        return seen

    def restart(self, name: str) -> None:
        self.cluster.start(name)
        self.cluster.wait_ready()

    # Incidents that are over

    def hang(self) -> str:
        self.cluster.send(signal.SIGSTOP, "n3")
        self.browser.wait_for(".is-failover.ongoing", "n3: stopped responding")
        self.cluster.send(signal.SIGCONT, "n3")
        return self.shown(
            ".is-failover.over .text", "n3: stopped responding", "8 shards failed over within", "stalled for"
        )

    def crash_loop(self) -> str:
        for _ in range(3):
            self.cluster.kill("n2")
            self.cluster.start("n2")
            # Prometheus sees a restart only by an uptime that falls.
            eventually("n2 has metrics", lambda: self.cluster.nodes["n2"].metric("uptime_seconds"), pause=0.2)
            self.scrapes.add()
            self.cluster.wait_ready()
            time.sleep(8)
            self.scrapes.add()
        seen = self.shown(".is-failover.over .text", "n2: crashed or was killed", "unclean stop", "(3 times in")
        assert sum("n2: crashed" in text for text in self.browser.texts(".event")) == 1
        return seen

    def flush(self) -> str:
        with self.application(1) as wire:
            assert wire.ask(f"SET {SECRET} {SECRET}", "FLUSHALL") == ["+OK", "+OK"]
        seen = self.shown(".is-change .text", "ran FLUSHALL")
        assert "thumbnails at 127.0.0.1 ran FLUSHALL" in (text := self.status()), text
        assert "somebody ran FLUSHALL" in self.status(self.token)
        return seen

    def slow_script(self) -> str:
        with self.application(2) as wire:
            for _ in range(12):
                wire.socket.sendall(command("EVAL", "while true do end", "1", SECRET))
                assert wire.read().startswith("-")
        # A node counts its slow calls periodically, and the alert needs ten of them.
        return self.shown(".is-slow_call .text", "EVAL in database 2 blocked an event loop", "12 times")

    def shutdown(self) -> str:
        self.cluster.stop("n3")
        self.restart("n3")
        return self.shown(".is-shutdown.over .text", "n3: was shut down", "restarted;")

    # Incidents that go on

    def full_database(self) -> str:
        self.cluster.run("redis", "limit", 3, "1MiB")
        with self.application(3) as wire:
            commands = [f"SET {SECRET}{number} {10_000 * 'v'}" for number in range(200)]
            eventually("writes are refused", lambda: wire.ask(*commands).count("-OOM") > 20)
        self.browser.wait_for("#databases .critical", "Database 3")
        self.browser.wait_for("#problems .critical", "database 3 has reached its memory limit")
        self.browser.wait_for(".tile.errors", "Redis port", "OOM")
        return self.shown(".is-problem.ongoing .text", "database 3 has reached its memory limit")

    def differing_tokens(self) -> str:
        self.credentials.add_token("newcomer", "read")
        self.browser.wait_for(".is-change", "n1, n2: the tokens file has changed")
        return self.shown("#problems .summary", "n3: the tokens differ")

    def connection_limit(self) -> str:
        with ExitStack() as held:
            for _ in range(MAX_CONNECTIONS):
                with suppress(AssertionError, OSError):
                    held.enter_context(Wire(self.cluster, "n2"))
            self.browser.wait_for("#nodes .connections .critical")
            return self.shown(".is-connection_limit .text", "n2: refused clients at its limit of")

    def late_backup(self) -> str:
        self.cluster.launch("backup", self.cluster.folder / "backups", "--follow", "--copy", "false")
        self.browser.wait_for(".tile.backup.warning")
        return self.shown("#problems .summary", "the continuous backups")

    def slow_disk(self) -> str:
        self.cluster.stop("n3")
        preload(self.cluster.nodes["n3"], ROOT / "Tests" / "Process" / "Recovery" / "slow_flush.c")
        self.restart("n3")
        self.scrapes.add()
        with self.cluster.launch("stress", "--duration", "5m", "--get-qps", "20", "--set-qps", "20", "--no-check"):
            self.browser.wait_for("#nodes tr:nth-child(3) .disk .figure.warning")
            return self.shown(".is-slow_disk.ongoing .text", "n3: the disk was slow")

    def kill(self) -> str:
        self.cluster.kill("n3")
        return self.shown(".is-failover.ongoing .text", "n3: crashed or was killed", "8 shards failed over within")

    def death(self) -> str:
        for path in ("/status.json", "/metrics"):
            assert SECRET.encode() not in fetch(self.cluster.nodes["n1"].admin_url(path))
        public = fetch(self.cluster.nodes["n1"].admin_url("/status.json")).decode() + self.status(self.token)
        assert "thumbnails" not in public and "newcomer" not in public and SECRET not in self.status()
        self.cluster.kill("n1", "n2")
        return self.browser.wait_for("#connection .remedy")


OVER = [
    ("n3 has hung", Incidents.hang, ["Failover"]),
    ("n2 has crashed three times", Incidents.crash_loop, ["CrashLoop", "Failover"]),
    ("An application has sent FLUSHALL", Incidents.flush, []),
    ("Scripts have run without end", Incidents.slow_script, ["ExpensiveCalls"]),
    ("n3 was restarted in order", Incidents.shutdown, []),
]
GOING_ON = [
    ("A database is full", Incidents.full_database, ["DatabaseNearlyFull", "Errors"]),
    ("A new token has missed n3", Incidents.differing_tokens, ["TokensDiffer"]),
    ("n2 is at its connection limit", Incidents.connection_limit, ["ConnectionLimit"]),
    ("The backups' copies fail", Incidents.late_backup, ["BackupsBehind"]),
    ("The disk of n3 is slow", Incidents.slow_disk, ["DiskSlow"]),
    ("n3 is killed", Incidents.kill, ["NodeDown", "Failover"]),
    ("All nodes are killed", Incidents.death, ["ClusterDown"]),
]


def cause_all(browser: Browser, pictures: Path) -> Iterator[tuple[str, str]]:
    """Yields each incident, with what the dashboard and the alerts have said."""
    options = {"max_memory": "256MiB", "max_connections": MAX_CONNECTIONS}
    with Cluster(policy={"shards": 8}, redis=True, options=options, start=False) as cluster:
        incidents = Incidents(browser, cluster)
        for table in (OVER, GOING_ON):
            for title, cause, names in table:
                alerts = [f"ShardKV{name}" for name in names]
                incidents.scrapes = Scrapes(cluster)
                seen = cause(incidents)
                incidents.scrapes.expect(alerts, goes_on=table is GOING_ON)
                if cause in (Incidents.shutdown, Incidents.slow_disk):
                    browser.photograph(pictures / ("incidents-over" if table is OVER else "incidents-going-on"))
                yield title, f"{seen}. Alerts: {', '.join(alerts) or 'no critical one'}"
