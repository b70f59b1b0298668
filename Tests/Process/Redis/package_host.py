"""Runs the package's checks of the backup volume with the real dpkg, in a private root."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from harness import ROOT, Cluster, call


class PackageHost:
    """The backup host of a cluster. `volume` takes the place of /var/lib."""

    def __init__(self, cluster: Cluster, volume: Path) -> None:
        if not shutil.which("dpkg"):
            pytest.skip("dpkg is not installed")
        assert cluster.credentials
        self.backups, self.data = volume / "shardkv-backups", volume / "shardkv/n1"
        self._root = root = cluster.folder / "package-host"
        # dpkg runs preinst while the older program is in place.
        program = os.environ.get("SHARDKV_OLDER_BINARY", cluster.program)
        self._paths = {"/var/lib": volume, "/etc/shardkv": root, "/usr/bin/shardkv": program}
        for folder in (self.backups, self.data, root / "var/lib/dpkg/updates"):
            folder.mkdir(parents=True)
        (root / "var/lib/dpkg/status").touch()
        self._url = cluster.url
        self.schedule(keep=7)
        (root / "backup.token").write_text(cluster.credentials.token)
        shutil.copy(cluster.credentials.authority, root / "ca.pem")
        self._write_script(root / "systemctl", "#!/bin/sh\n")

    @property
    def version(self) -> str:
        """The release whose files are installed."""
        return (self._root / "version").read_text()

    def schedule(self, keep: int) -> None:
        (self._root / "backup.sh").write_text(f"exec shardkv backup --keep {keep} --url '{self._url}'")

    def stop_backup_service(self) -> None:
        self._write_script(self._root / "systemctl", "#!/bin/sh\nexit 3\n")

    def install(self, version: str) -> None:
        package = self._root / version
        (control := package / "DEBIAN").mkdir(parents=True, exist_ok=True)
        control.chmod(0o755)
        (package / "version").write_text(version)
        (control / "control").write_text(
            f"Package: shardkv\nVersion: {version}\nArchitecture: all\nMaintainer: test\nDescription: test\n"
        )
        for name in () if version == "0.4.0" else ("preinst", "postrm"):
            text = (ROOT / "packaging" / name).read_text()
            for path, replacement in self._paths.items():
                text = text.replace(path, str(replacement))
            self._write_script(control / name, text)
        call("dpkg-deb", "--build", package)
        options = [f"--root={self._root}", "--log=/dev/null", "--force-not-root,script-chrootless,bad-path"]
        variables = {"PATH": f"{self._root}:{os.environ['PATH']}"}
        call("dpkg", *options, "--install", f"{package}.deb", environment=variables)

    @staticmethod
    def _write_script(path: Path, text: str) -> None:
        path.write_text(text)
        path.chmod(0o755)
