"""A Go module proxy in a folder, so that the tests can use module mode without a network.

The proxy serves Debian's sources under the versions that clients/go/go.mod requires. It therefore shows that go.mod
names every module that the client imports, but not that the client works with those versions.
"""

import json
import re
from pathlib import Path
from zipfile import ZipFile

from harness import ROOT

DEBIAN_SOURCES = Path("/usr/share/gocode/src")
# Debian's gRPC still imports this module.
OLD_PROTOBUF = ("github.com/golang/protobuf", "v1.5.2")


def publish(proxy: Path, module: str, version: str) -> None:
    folder = proxy / module / "@v"
    folder.mkdir(parents=True)
    (folder / f"{version}.info").write_text(json.dumps({"Version": version}))
    (folder / f"{version}.mod").write_text(f"module {module}\ngo 1.19\nrequire {' '.join(OLD_PROTOBUF)}\n")
    sources = DEBIAN_SOURCES / module
    with ZipFile(folder / f"{version}.zip", "w", strict_timestamps=False) as archive:
        for file in sources.rglob("*"):
            if file.suffix in (".go", ".s") and not file.name.endswith("_test.go"):
                archive.write(file, f"{module}@{version}/{file.relative_to(sources)}")


def module_mode(folder: Path) -> dict[str, str]:
    """Creates the proxy in the folder, and returns the variables with which Go uses it."""
    required = re.findall(r"^\t(\S+) (v\S+)", (ROOT / "clients/go/go.mod").read_text(), re.MULTILINE)
    for module, version in [*required, OLD_PROTOBUF]:
        publish(folder / "proxy", module, version)
    return {
        "GO111MODULE": "on",
        "GOPATH": str(folder / "gopath"),
        "GOPROXY": (folder / "proxy").as_uri(),
        "GOSUMDB": "off",
        "GOFLAGS": "-modcacherw",  # so that pytest can delete the downloaded modules
    }
