"""Hosts for `shardkv setup install` that need no root, SSH or systemd. scripts/test.sh setup uses real ones.

Each host is a folder with a loopback address. The real packaging/shardkv-install runs with its paths moved there, and
a thread takes the place of systemd.
"""

from __future__ import annotations

import random
import re
import shutil
import threading
from pathlib import Path

from harness import ROOT, Process, call, etcd_program, server_program
from harness.processes import Resources

STAND_INS = {
    "login": """export HOST_ROOT=$SITE/$1 PATH=$SITE/bin:$PATH; shift
        [ ! -e "$HOST_ROOT/unreachable" ] || exit 255
        exec sh -c "$(printf %s "$*" | sed "s|/usr/sbin/shardkv-install|$HOST_ROOT/shardkv-install|")" """,
    "id": "echo 0",
    "getent": "true",
    "sync": "true",
    "install": """[ "$1" != -g ] || shift 2; exec /usr/bin/install "$@" """,
    "systemctl": """for unit; do :; done
        [ "$unit" != shardkv-backup ] || exit 0
        state=$HOST_ROOT/run/$unit
        start() { touch "$state.start"; while [ -e "$state.start" ]; do sleep 0.05; done; }
        case $1 in
        enable) [ -e "$state.pid" ] || start ;;
        disable) rm -f "$state.pid" ;;
        restart) [ -e "$HOST_ROOT/ignores-restarts" ] || start ;;
        is-active) [ -e "$state.pid" ] ;;
        show) cat "$state.pid" 2>/dev/null || echo 0 ;;
        reload) kill -HUP "$(cat "$state.pid")" ;;
        esac""",
}


class Site(Resources):
    """The cluster of `shardkv setup create`, with 6 shards. It is installed and ready when this returns."""

    def __init__(self) -> None:
        super().__init__()
        network = f"127.{random.randrange(2, 250)}.{random.randrange(250)}"
        self.hosts = [f"{network}.{number}" for number in (1, 2, 3)]
        self.spare_hosts = [f"{network}.{number}" for number in (4, 5)]
        self.url = "shardkv://" + ",".join(f"{host}:9000" for host in self.hosts)
        self.starts: list[str] = []
        """The units in the order of their starts, such as shardkv@n1 or shardkv-etcd."""
        self._processes: dict[tuple[str, str], Process] = {}
        with self.starting():
            self.folder = self.folder_or_temporary(None)
            self.cluster = self.folder / "cluster"
            self._program = self.folder / "bin/shardkv"
            self._prepare_hosts()
            is_closing = threading.Event()
            supervisor = threading.Thread(target=self._supervise, args=[is_closing])
            supervisor.start()
            self.callback(supervisor.join)
            self.callback(is_closing.set)
            self.setup("create", *self.hosts, "--shards", 6)
            self.install()

    def setup(self, command: str, *words: object, folder: Path | None = None) -> str:
        variables = {"SITE": str(self.folder)}
        return call(server_program(), "setup", command, folder or self.cluster, *words, environment=variables)

    def install(self, folder: Path | None = None) -> str:
        return self.setup("install", "--ssh", self.folder / "bin/login", "--wait", "2m", folder=folder)

    def notes_of_install(self) -> str:
        """Installs the folder, and returns what the command has written to standard error."""
        words = ["setup", "install", self.cluster, "--ssh", self.folder / "bin/login", "--wait", "2m"]
        with Process(server_program(), *words, environment={"SITE": str(self.folder)}) as install:
            assert install.finish() == 0, install.errors
            return install.errors

    def install_by_hand(self, host: str, folder: Path) -> str:
        variables = {"SITE": str(self.folder)}
        return call(self.folder / "bin/login", host, "/usr/sbin/shardkv-install", folder, environment=variables)

    def run(self, *words: object, token: str = "admin") -> str:
        """Runs a command against the cluster, with one of the tokens of `setup create`."""
        own = self.cluster / "operator"
        access = ["--url", self.url, "--tls-ca", own / "ca.pem", "--token-file", own / f"{token}.token"]
        return call(server_program(), *words, *access, "--timeout", "30s").strip()

    def switch_off(self, host: str) -> None:
        (self.folder / host / "unreachable").touch()
        for (place, _), process in self._processes.items():
            if place == host:
                process.kill()

    def replace_program(self) -> None:
        """Puts another file in the program's place on all hosts, as an upgrade of the package does."""
        self._program.unlink()
        shutil.copy(server_program(), self._program)

    def _prepare_hosts(self) -> None:
        self._program.parent.mkdir()
        self._program.symlink_to(server_program())
        installer = (ROOT / "packaging/shardkv-install").read_text().replace("/usr/bin/etcd", str(etcd_program()))
        scripts = {self.folder / "bin" / name: f"#!/bin/sh\n{text}\n" for name, text in STAND_INS.items()}
        for host in self.hosts + self.spare_hosts:
            for part in ("etc/systemd/system", "run/systemd/system", "var/lib/shardkv", "var/lib/shardkv-etcd"):
                (self.folder / host / part).mkdir(parents=True)
            moved = self._moved(installer, host).replace("PATH=/usr/bin:", f"PATH={self._program.parent}:")
            scripts[self.folder / host / "shardkv-install"] = moved
        for path, text in scripts.items():
            path.write_text(text)
            path.chmod(0o755)

    def _moved(self, text: str, host: str) -> str:
        return re.sub(r"(?<![\w/])/(etc/|var/lib/shardkv|run/)", rf"{self.folder / host}/\1", text)

    def _supervise(self, is_closing: threading.Event) -> None:
        with Resources() as started:
            while not is_closing.wait(0.05):
                for request in self.folder.glob("127.*/run/*.start"):
                    host, unit = request.parents[1].name, request.stem
                    if old := self._processes.get((host, unit)):
                        old.terminate()
                        old.finish()
                    new = self._processes[host, unit] = started.enter_context(self._start(host, unit))
                    self.starts.append(unit)
                    request.with_suffix(".pid").write_text(str(new.id))
                    request.unlink()

    def _start(self, host: str, unit: str) -> Process:
        node = unit.partition("@")[2]
        file = self.folder / host / "etc/shardkv" / (f"{node}.env" if node else "etcd-member.conf")
        variables = dict(re.findall(r"(?m)^(\w+)=(.*)", self._moved(file.read_text(), host)))
        # All connections between loopback addresses come from 127.0.0.1, which no member's certificate names.
        etcd = [etcd_program(), "--experimental-peer-skip-client-san-verification"]
        command = [self._program, "server", f"--node={node}"] if node else etcd
        return Process(*command, environment=variables, log=self.folder / f"{host}-{unit}.log")
