"""docs/reference/metrics.md is generated from the sources, and must match what a real cluster exports."""

from __future__ import annotations

import re

import pytest
from harness import ROOT, Cluster, HarnessError, eventually, fetch


def test_reference_has_every_metric_with_its_type_labels_and_help() -> None:
    page = (ROOT / "docs/reference/metrics.md").read_text().replace("`", "")
    rows = re.findall(r"(?m)^\| (shardkv_\w+) \| (\w+) \| (.*?) \| (.*) \|$", page)

    with Cluster(policy={"shards": 4}) as cluster:
        # These steps produce the series that an idle, healthy cluster lacks.
        cluster.run("redis", "limit", "1", "1MiB")
        cluster.run("set", "key", "text")
        with pytest.raises(HarnessError):
            cluster.run("incr", "key", "--node", "n1")
        cluster.kill("n3")

        def scrape() -> str | None:
            text = fetch(cluster.nodes["n1"].admin_url("/metrics")).decode()
            awaited = ("problem", "etcd_member_up", "survives_loss", "request_errors_total")
            return text if all(f"shardkv_{name}{{" in text for name in awaited) else None

        text = eventually("n1 exports a problem, an error and the state of etcd", scrape)

    exported = re.findall(r"# HELP (\w+) (.*)\n# TYPE \1 (\w+)", text)
    assert set(exported) == {(name, description, kind) for name, kind, _, description in rows}
    for name, _, labels, _ in rows:
        for series in re.findall(rf"(?m)^{name}(?:_count)?({{.*}})? ", text):
            assert ", ".join(re.findall(r'(\w+)="', series)) == labels, name
