"""Machines that exist only while they are measured: each has an address of its own, and can be cut off."""

from __future__ import annotations

import ctypes
import os
from contextlib import ExitStack
from pathlib import Path

from processes import Process
from programs import MeasureError, call, debian_program, install

NEW_NETWORK = 0x40000000
OWN_ADDRESS = "10.77.0.254"


class Machines:
    """A private network, in which this tool and all that it starts are while the `with` runs. Needs root."""

    def __init__(self) -> None:
        if os.geteuid() != 0:
            raise MeasureError("machines of their own need root: run this part with sudo, or leave it out with --only")
        install("ip:iproute2")
        self._etcd = debian_program("etcd", "etcd-server")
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
        """An etcd beside this tool, which no cut reaches."""
        clients, peers = (f"http://{OWN_ADDRESS}:{port}" for port in (2379, 2380))
        urls = ["--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers]
        cluster = ["--initial-advertise-peer-urls", peers, "--initial-cluster", f"default={peers}"]
        self._stack.enter_context(Process(*self._etcd, "--data-dir", folder / "etcd", *urls, *cluster))
        return f"etcd://{OWN_ADDRESS}:2379"

    def add(self, name: str) -> str:
        """A machine; returns its address."""
        holder = self._stack.enter_context(Process("unshare", "--net", "sh", "-c", "echo ready; exec sleep infinity"))
        while "ready" not in holder.output:
            if not holder.is_running:
                raise MeasureError(f"no machine for {name}: {holder.errors}")
        address = f"10.77.0.{len(self._links) + 1}"
        self._links[name] = holder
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
