"""An application's own stubs of kv.proto share a process with the client."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROTO = Path(__file__).parents[3] / "proto"


@pytest.mark.parametrize("implementation", ["upb", "python"])
@pytest.mark.parametrize("folder", ["", "shardkv"])
def test_in_any_order_and_under_either_path(tmp_path: Path, folder: str, implementation: str) -> None:
    protoc = ["protoc", f"--proto_path={folder}={PROTO}", f"--python_out={tmp_path}", str(Path(folder, "kv.proto"))]
    subprocess.run(protoc, check=True)
    imports = ["import kv_pb2 as theirs", "from shardkv import kv_pb2 as ours"]
    use = "print(theirs.GetRequest.FromString(ours.GetRequest(key=b'k').SerializeToString()).key)"
    environment = os.environ | {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": implementation}
    for order in (imports, imports[::-1]):
        command = [sys.executable, "-c", "\n".join([*order, use])]
        assert subprocess.check_output(command, cwd=tmp_path / folder, env=environment) == b"b'k'\n"
