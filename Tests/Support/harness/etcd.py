"""An etcd cluster."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from .network import Network
from .processes import Process, Resources, eventually, flags, free_port
from .programs import etcd_program, fetch


class Etcd(Resources):
    """Members e1, e2, … on 127.0.0.1, or each on its own host of a network. It has a leader when this returns."""

    def __init__(
        self,
        members: int = 3,
        *,
        folder: Path | None = None,
        network: Network | None = None,
        cores: Sequence[int] = (),
        options: Mapping[str, object] | None = None,
        start: bool = True,
    ) -> None:
        """options: more options of all members. With `start=False` none runs yet."""
        super().__init__()
        self.names = [f"e{number + 1}" for number in range(members)]
        self.addresses: dict[str, str] = {}
        """The HOST:PORT at which each member serves clients."""
        self.processes: dict[str, Process] = {}
        self.wrappers: dict[str, Sequence[object]] = {}
        """A command under which a member runs from its next start on."""
        self.options = {name: dict(options or {}) for name in self.names}
        """The options that a member adds or replaces from its next start on."""
        self._peers: dict[str, str] = {}
        self._network, self._cores = network, cores
        with self.starting():
            self._folder = self.folder_or_temporary(folder)
            for name in self.names:
                host = network.add_host(name) if network else "127.0.0.1"
                self.addresses[name] = f"{host}:{2379 if network else free_port()}"
                self._peers[name] = f"http://{host}:{2380 if network else free_port()}"
            if start:
                self.start(*self.names)
                eventually("etcd has a leader", self.leader)

    @property
    def url(self) -> str:
        """The value of a server's --registry."""
        return "etcd://" + ",".join(self.addresses.values())

    def start(self, *names: str) -> None:
        for name in names:
            options: dict[str, object] = {"name": name, "data_dir": self._folder / f"etcd-{name}", "pre_vote": True}
            options["initial_cluster"] = ",".join(map("=".join, self._peers.items()))
            options |= dict.fromkeys(["listen_client_urls", "advertise_client_urls"], f"http://{self.addresses[name]}")
            options |= dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], self._peers[name])
            wrappers = [*(self._network.on(name) if self._network else []), *self.wrappers.get(name, [])]
            command = [*wrappers, etcd_program(), *flags(options | self.options[name])]
            process = Process(*command, log=self._folder / f"{name}.log", cores=self._cores)
            self.processes[name] = self.enter_context(process)

    def kill(self, *names: str) -> None:
        for name in names:
            self.processes[name].kill()

    def take_snapshot(self) -> None:
        """Copies the data of all members, which are down meanwhile."""
        self.kill(*self.names)
        for name in self.names:
            shutil.copytree(self._folder / f"etcd-{name}", self._folder / f"snapshot-{name}")
        self.start(*self.names)
        eventually("etcd has a leader", self.leader)

    def lose_data(self, *, restores_snapshot: bool = False) -> None:
        """All members come back empty, or with the data of `take_snapshot`."""
        self.kill(*self.names)
        for name in self.names:
            shutil.rmtree(self._folder / f"etcd-{name}")
            if restores_snapshot:
                (self._folder / f"snapshot-{name}").rename(self._folder / f"etcd-{name}")
        self.start(*self.names)
        eventually("etcd has a leader", self.leader)

    def leader(self, among: Iterable[str] = ()) -> str | None:
        """The member that says that it leads."""
        for name in among or self.names:
            status = self._status(name)
            if "leader" in status and status["leader"] == status["header"]["member_id"]:
                return name
        return None

    def revision(self) -> int:
        """It grows with each write."""
        return int(self._status(self.names[0])["header"]["revision"])

    def _status(self, name: str) -> Any:
        return json.loads(fetch(f"http://{self.addresses[name]}/v3/maintenance/status", b"{}", timeout=30))
