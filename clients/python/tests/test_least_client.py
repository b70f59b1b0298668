"""The client that docs/internals/writing-a-client.md begins with, as it stands there, against real servers."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster

pytestmark = pytest.mark.skipif(
    not os.environ.get("SHARDKV_BINARY"), reason="SHARDKV_BINARY does not name the server's program"
)
ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    """The first node's, of a cluster whose shards are partly elsewhere."""
    with Cluster(2, shard_map=[["n1"], ["n2"], ["n2"]], etcd_members=0, disks=False, secure=False) as cluster:
        yield cluster.nodes["n1"].port


@pytest.fixture(scope="module")
def client(port: int) -> Iterator[Any]:
    document = (ROOT / "docs/internals/writing-a-client.md").read_text()
    code = re.search(r"^```python\n(.*?)^```", document, re.DOTALL | re.MULTILINE)
    assert code
    names: dict[str, Any] = {}
    exec(compile(code[1], "writing-a-client.md", "exec"), names)
    client = names["Client"]("127.0.0.1", port, seconds=60)
    yield client
    for connection in client.connections.values():
        connection.input.close()
        connection.socket.close()


def test_it_reads_what_it_writes_in_every_shard(client: Any) -> None:
    for number in range(40):
        key = b"key %d" % number
        client.set(key, b"\0%d" % number)
        assert client.get(key) == b"\0%d" % number
        client.delete(key)
        assert client.get(key) is None


def test_it_is_told_what_is_wrong(client: Any) -> None:
    with pytest.raises(Exception, match=r"code 3, reason 0: .*key"):
        client.get(b"")
    assert client.get(b"still there") is None
