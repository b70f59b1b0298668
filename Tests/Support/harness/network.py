"""Several hosts on one machine: network namespaces on a bridge."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable
from pathlib import Path

from .processes import Process, Resources, eventually
from .programs import HarnessError, call

CLONE_NEWNET = 0x40000000


class Network(Resources):
    """A private network. The calling thread, and all that it starts, is in it until the `with` ends. Needs root."""

    OWN_ADDRESS = "10.77.0.1"
    """The address of this process, and of the processes that it starts outside of a host."""

    def __init__(self) -> None:
        super().__init__()
        self.addresses: dict[str, str] = {}
        self._holders: dict[str, Process] = {}
        """For each host, a process that keeps its namespace alive."""
        with self.starting():
            before = self.enter_context(Path("/proc/thread-self/ns/net").open())  # noqa: SIM115
            system = ctypes.CDLL(None, use_errno=True)
            if system.unshare(CLONE_NEWNET) != 0:
                raise HarnessError(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}; use root")
            self.callback(system.setns, before.fileno(), CLONE_NEWNET)
            self._ip(None, "link set lo up", "link add switch type bridge", "link set switch up")
            self._ip(None, f"address add {self.OWN_ADDRESS}/24 dev switch")

    @staticmethod
    def is_available() -> bool:
        try:
            call("unshare", "--net", "ip", "link", "add", "switch", "type", "bridge")
        except HarnessError:
            return False
        return True

    def add_host(self, name: str) -> str:
        """Returns its address."""
        holder = self.enter_context(Process("unshare", "--net", "sh", "-c", "echo ready; exec sleep infinity"))
        eventually(f"{name} has a namespace", lambda: holder.output, pause=0.005)
        self._holders[name], self.addresses[name] = holder, f"10.77.0.{len(self.addresses) + 10}"
        link = self._link(name)
        self._ip(None, f"link add {link} type veth peer name eth0 netns {holder.id}")
        self._ip(None, f"link set {link} master switch up")
        self._ip(name, f"address add {self.addresses[name]}/24 dev eth0", "link set eth0 up", "link set lo up")
        return self.addresses[name]

    def namespace(self, host: str) -> str:
        return f"/proc/{self._holders[host].id}/ns/net"

    def on(self, host: str | None) -> list[object]:
        """The prefix of a command that runs on this host."""
        return ["nsenter", f"--net={self.namespace(host)}"] if host else []

    def connect(self, host: str, is_connected: bool) -> None:
        """Plugs the host's cable in, or pulls it."""
        self._ip(None, f"link set {self._link(host)} {'up' if is_connected else 'down'}")

    def cut(self, host: str, addresses: Iterable[str], *, only_to_port: int | None = None) -> None:
        """Silently drops the packets between a host and these addresses. Needs nftables.

        With `only_to_port` it drops only those of the connections that the host opens to that port.
        """
        others = f"{{ {', '.join(addresses)} }}"
        source, target = (f"tcp {end} {only_to_port}" if only_to_port else "" for end in ("sport", "dport"))
        rules = f"""table ip cut {{
            chain in {{ type filter hook input priority 0; ip saddr {others} {source} drop; }}
            chain out {{ type filter hook output priority 0; ip daddr {others} {target} drop; }}
        }}
        """
        call(*self.on(host), "nft", "-f", "-", given=rules)

    def reject(self, host: str, addresses: Iterable[str]) -> None:
        """Like `cut`, but refuses the host's new connections to these addresses, as a REJECT rule does."""
        others = f"{{ {', '.join(addresses)} }}"
        rules = f"""table ip reject_new {{
            chain in {{ type filter hook input priority 0; iif != lo ip saddr {others} drop; }}
            chain out {{
                type filter hook output priority 0;
                ip daddr {others} tcp flags == syn reject with tcp reset;
                oif != lo ip daddr {others} drop;
            }}
        }}
        """
        call(*self.on(host), "nft", "-f", "-", given=rules)

    def block_ports(self, host: str, ports: Iterable[int], addresses: Iterable[str]) -> None:
        """Drops the packets from these addresses to these ports of a host. The host's own connections keep working."""
        sources, targets = (f"{{ {', '.join(map(str, each))} }}" for each in (addresses, ports))
        rules = f"""table ip block_ports {{
            chain in {{ type filter hook input priority 0; iif != lo ip saddr {sources} tcp dport {targets} drop; }}
        }}
        """
        call(*self.on(host), "nft", "-f", "-", given=rules)

    def mend(self, host: str) -> None:
        """Undoes all cuts of this host."""
        call(*self.on(host), "nft", "flush", "ruleset")

    def _link(self, host: str) -> str:
        return "host" + self.addresses[host].rpartition(".")[2]

    def _ip(self, host: str | None, *commands: str) -> None:
        call(*self.on(host), "ip", "-batch", "-", given="\n".join(commands) + "\n")
