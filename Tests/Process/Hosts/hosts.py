"""Hosts on one machine: network namespaces on a bridge. The caller runs as root, in namespaces of its own."""

import contextlib
import os
import subprocess
import tempfile
import textwrap
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# The address of this process, and of all that it starts outside of a host.
OWN_ADDRESS = "10.77.0.1"


def run(*words, **options):
    """Runs a program to its end, and returns its output."""
    ended = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=300, **options)
    if ended.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, words))} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def eventually(what, attempt, seconds=120):
    """Repeats an attempt until it returns something true, and returns that."""
    end, failure = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if result := attempt():
                return result
        except (RuntimeError, OSError) as error:
            failure = error
        time.sleep(0.5)
    raise AssertionError(f"{what}: not within {seconds} s; {failure}")


def save_page(name, title, text, header, rows):
    """Writes a page of docs/results."""
    table = [f"| {' | '.join(map(str, row))} |" for row in [header, ["---"] * len(header), *rows]]
    paragraphs = [textwrap.fill(" ".join(part.split()), 120) for part in text.split("\n\n")]
    (ROOT / "docs/results" / name).write_text("\n\n".join([f"# {title}", *paragraphs, "\n".join(table)]) + "\n")


class Network(contextlib.ExitStack):
    """Ends its processes and removes its folder at the end. After a failure it prints the ends of their logs."""

    def __init__(self):
        super().__init__()
        if os.environ.get("SHARDKV_OWN_NETWORK") != "1":
            raise SystemExit("run this by its script, which gives it a network of its own")
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-hosts-")))
        self.folder.chmod(0o755)
        self.push(self._show_logs)
        self.addresses = {}
        os.makedirs("/run/netns", exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
        self._ip("link set lo up", "link add hosts type bridge", "link set hosts up")
        self._ip(f"address add {OWN_ADDRESS}/24 dev hosts")

    def add_host(self, name):
        """Returns its address."""
        number = len(self.addresses) + 10
        self.addresses[name] = f"10.77.0.{number}"
        self._ip(f"netns add {name}", f"link add host{number} type veth peer name eth0 netns {name}")
        self._ip(f"link set host{number} master hosts up")
        self._ip(*(f"-n {name} link set {link} up" for link in ("lo", "eth0")))
        self._ip(f"-n {name} address add {self.addresses[name]}/24 dev eth0")
        return self.addresses[name]

    def start(self, log, *words, host=None, **options):
        """Starts a program at a host, or here."""
        with (self.folder / f"{log}.log").open("ab") as file:
            line = [*self._enter(host), *map(str, words)]
            process = subprocess.Popen(line, **{"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, **options})
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start_etcd(self, host):
        """Adds a host with etcd, and returns its HOST:PORT."""
        url = f"http://{self.add_host(host)}:2379"
        options = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--data-dir={self.folder / host}"]
        self.start(host, ROOT / ".build/tools/usr/bin/etcd", *options, host=host)
        return url.removeprefix("http://")

    def cut(self, host, others):
        """All packets between a host and these addresses vanish. Nobody is told."""
        addresses = ", ".join(others)
        rules = f"""table ip cut {{
            chain in {{ type filter hook input priority 0; ip saddr {{ {addresses} }} drop; }}
            chain out {{ type filter hook output priority 0; ip daddr {{ {addresses} }} drop; }}
        }}"""
        run(*self._enter(host), "nft", "-f", "-", input=rules + "\n")

    def mend(self, host):
        run(*self._enter(host), "nft", "flush", "ruleset")

    @staticmethod
    def _enter(host):
        return ["nsenter", f"--net=/run/netns/{host}"] if host else []

    @staticmethod
    def _ip(*commands):
        for command in commands:
            run("ip", *command.split())

    def _show_logs(self, failure, *_):
        for log in sorted(self.folder.glob("*.log")) if failure else []:
            print(f"== {log.name}", *(line[:300] for line in log.read_text().splitlines()[-12:]), sep="\n")
