"""Machines that exist only while they are measured: each has an address of its own, and can be cut off."""

from __future__ import annotations

import ctypes
import json
import os
import signal
from collections.abc import Iterable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from processes import Process, flags
from programs import MeasureError, call, debian_program, install

NEW_NETWORK = 0x40000000
OWN_ADDRESS = "10.77.0.254"


class Machines:
    """A private network, in which this tool and all that it starts are while the `with` runs. Needs root."""

    def __init__(self, etcd_members: int = 1) -> None:
        if os.geteuid() != 0:
            raise MeasureError("machines of their own need root: run this part with sudo, or leave it out with --only")
        install("ip:iproute2")
        self._etcd = debian_program("etcd", "etcd-server")
        self.etcd_hosts = [f"e{number + 1}" for number in range(etcd_members)]
        self.addresses: dict[str, str] = {}
        self._links: dict[str, Process] = {}

    def __enter__(self) -> Machines:
        with ExitStack() as stack:
            before = stack.enter_context(Path("/proc/thread-self/ns/net").open())
            system = ctypes.CDLL(None, use_errno=True)
            if system.unshare(NEW_NETWORK) != 0:
                raise MeasureError(f"no network of its own: {os.strerror(ctypes.get_errno())}")
            stack.callback(lambda: system.setns(before.fileno(), NEW_NETWORK))
            for words in ("add switch type bridge", "set switch up", "set lo up"):
                call("ip", "link", *words.split())
            call("ip", "address", "add", f"{OWN_ADDRESS}/24", "dev", "switch")
            self._stack = stack
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def registry(self, folder: Path) -> str:
        """Starts etcd, each member on a machine of its own; returns the option for servers."""
        peers = {name: f"http://{self.add(name)}:2380" for name in self.etcd_hosts}
        for name, peer in peers.items():
            options = {"name": name, "data_dir": folder / name, "pre_vote": True}
            options["initial_cluster"] = ",".join(map("=".join, peers.items()))
            clients = f"http://{self.addresses[name]}:2379"
            options |= dict.fromkeys(["listen_client_urls", "advertise_client_urls"], clients)
            options |= dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], peer)
            member = self._stack.enter_context(Process(*self.on(name), *self._etcd, *flags(options)))
            # After SIGTERM a leader waits for a successor.
            self._stack.callback(member.send, signal.SIGKILL)
        return "etcd://" + ",".join(f"{self.addresses[name]}:2379" for name in self.etcd_hosts)

    def etcd_leader(self, among: Iterable[str]) -> str | None:
        """The machine whose member of etcd says that it leads."""
        for name in among:
            status = self._etcd_status(name)
            if "leader" in status and status["leader"] == status["header"]["member_id"]:
                return name
        return None

    def etcd_revision(self) -> int:
        """It grows with each write to etcd."""
        return int(self._etcd_status(self.etcd_hosts[0])["header"]["revision"])

    def _etcd_status(self, name: str) -> dict[str, Any]:
        with closing(HTTPConnection(self.addresses[name], 2379, timeout=30)) as connection:
            connection.request("POST", "/v3/maintenance/status", "{}")
            return json.load(connection.getresponse())

    def sent_bytes(self, name: str) -> int:
        """All that a machine has sent, with the headers of the packets."""
        devices = Path(f"/proc/{self._links[name].id}/net/dev").read_text()
        return int(devices.partition("eth0:")[2].split()[8])

    def add(self, name: str) -> str:
        """A machine; returns its address."""
        holder = self._stack.enter_context(Process("unshare", "--net", "sh", "-c", "echo ready; exec sleep infinity"))
        while "ready" not in holder.output:
            if not holder.is_running:
                raise MeasureError(f"no machine for {name}: {holder.errors}")
        address = f"10.77.0.{len(self._links) + 1}"
        self._links[name], self.addresses[name] = holder, address
        call("ip", "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", holder.id)
        call("ip", "link", "set", f"to-{name}", "master", "switch", "up")
        call(*self.on(name), "ip", "address", "add", f"{address}/24", "dev", "eth0")
        for device in ("eth0", "lo"):
            call(*self.on(name), "ip", "link", "set", device, "up")
        return address

    def on(self, name: str) -> list[object]:
        """What a command begins with that runs on this machine."""
        return ["nsenter", f"--net=/proc/{self._links[name].id}/ns/net"]

    def connect(self, name: str, connected: bool) -> None:
        """Cut off, a machine's packets vanish, and so do those for it."""
        call("ip", "link", "set", f"to-{name}", "up" if connected else "down")
