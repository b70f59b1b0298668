"""Hosts with an operating system of their own."""

from __future__ import annotations

import os
import signal
from pathlib import Path

from .network import Network
from .processes import Process, Resources, eventually
from .programs import call


class Machine(Resources):
    """A host of a network that boots systemd, in a container on a copy of `image`. `close()` cuts its power.

    It needs root and systemd-nspawn. A second machine of the same name has the same address, and a new disk.
    """

    def __init__(self, name: str, network: Network, image: Path) -> None:
        super().__init__()
        self.address = network.addresses.get(name) or network.add_host(name)
        with self.starting():
            folder = self.folder_or_temporary(None)
            self.root = folder / "root"
            """Its file system."""
            for part in ("root", "upper", "work"):
                (folder / part).mkdir()
            layers = f"lowerdir={image},upperdir={folder}/upper,workdir={folder}/work"
            call("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
            self.callback(call, "umount", self.root)
            (self.root / "etc/hostname").write_text(name + "\n")
            enter = "".join(f"echo $$ >{group}/cgroup.procs; " for group in self._control_groups(folder.name))
            boot = ["systemd-nspawn", "--boot", "--quiet", "--keep-unit", "--register=no", "--link-journal=no"]
            boot += [f"--machine={folder.name.replace('_', '')}", f"--directory={self.root}", "--console=read-only"]
            boot += [f"--network-namespace-path={network.namespace(name)}", "--resolv-conf=off"]
            process = Process("sh", "-ec", enter + 'exec "$@"', "sh", *boot, log=folder / "boot.log")
            self.enter_context(process)
            self._init = int(eventually(f"{name} boots", lambda: call("pgrep", "-xP", process.id, "systemd"), 60))
            self.callback(process.finish)
            self.callback(os.kill, self._init, signal.SIGKILL)
            eventually(f"{name} has booted", lambda: self.run("systemctl is-active multi-user.target"), pause=0.3)

    def run(self, script: str, given: str = "") -> str:
        """Runs a Bash script as root, in /root. Each command must succeed. Returns its output and its errors."""
        shell = ["env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-ec"]
        return call("nsenter", "--all", "--target", self._init, *shell, f"exec 2>&1\n{script}", given=given)

    def _control_groups(self, name: str) -> list[Path]:
        """Each systemd needs a group of its own, in the hierarchies in which it tracks its services."""
        top = Path("/sys/fs/cgroup")
        groups = [each / name for each in (top, top / "unified", top / "systemd") if (each / "cgroup.procs").exists()]
        for group in groups:
            group.mkdir()
            self.callback(call, "find", group, "-depth", "-type", "d", "-delete")
        return groups
