"""Runs the recipe "Roll back to Redis" of docs/guides/migrate-from-redis.md."""

from __future__ import annotations

import re
from pathlib import Path

from harness import ROOT, Cluster, call


def go_back(cluster: Cluster, port: int, folder: Path) -> None:
    """The nodes follow the operator's own tokens file here, so `setup install` has nothing to copy."""
    assert cluster.credentials
    page = (ROOT / "docs/guides/migrate-from-redis.md").read_text()
    recipe = re.findall(r"(?s)## Roll back to Redis.*?```sh\n(.*?)```", page)[0]
    for documented, actual in {
        "shardkv setup install cluster": "true",
        "shardkv ": f"{cluster.program} ",
        "cluster/operator": str(cluster.credentials.folder),
        "TARGET_HOST:6379": f"127.0.0.1:{port}",
    }.items():
        assert documented in recipe
        recipe = recipe.replace(documented, actual)
    call("env", "-C", folder, "bash", "-c", recipe, environment=cluster.environment | {"SHARDKV_URL": cluster.url})
