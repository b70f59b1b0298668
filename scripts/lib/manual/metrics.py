"""Builds the metrics reference from the Swift sources, because no running node exports every series.

Tests/Process/Recovery/test_metrics_reference.py compares the page with the metrics of a real cluster.
"""

import re

from pages import ROOT, inline, page, table

SOURCE = "Sources/Server/ShardKVServer/Admin"
INTRODUCTION = """
Each node serves Prometheus metrics at `/metrics` on its admin port (`--admin-listen`). To collect them, see the
[monitoring guide](../guides/monitor.md). For the rules that use them, see [Alerts](alerts.md).
[Request metrics](../guides/monitor.md#request-metrics) explains how requests are counted and labeled.

Counters reset when a node restarts. Each histogram has the usual `_bucket`, `_sum` and `_count` series. The
`shardkv_log_*` and `shardkv_checkpoint_*` metrics require `--data-dir`. The backup service and the client libraries
have no Prometheus endpoint. The nodes report the state of the backups.
"""
# A call of MetricsText.add or .describe. The match extends to the next metric or the end of the function.
DECLARATION = re.compile(r'"(shardkv_\w+)",\s*"([^"]+)"(.*?)(?="shardkv_|\n    })', re.DOTALL)
# The labels of the metrics whose declaration has no `by:` argument.
LABELS = {
    "shardkv_etcd_member_up": ["member", "address"],
    "shardkv_keys": ["state"],
    "shardkv_problem": ["kind", "severity", "nodes"],
    "shardkv_request_errors_total": ["port", "method", "code"],
    "shardkv_request_seconds": ["port", "method"],
    "shardkv_requests_total": ["port", "method"],
    "shardkv_shards": ["state"],
    "shardkv_tombstones": ["state"],
}


def row(name: str, description: str, arguments: str) -> list[str]:
    kind = re.search(r"\s\.(counter|histogram)\b", arguments)
    labels = LABELS.get(name) or re.findall(r'by: "(\w+)"', arguments)
    return [f"`{name}`", kind[1] if kind else "gauge", ", ".join(f"`{label}`" for label in labels), inline(description)]


def metrics_page() -> str:
    metrics = sorted(
        found for file in (ROOT / SOURCE).glob("*.swift") for found in DECLARATION.findall(file.read_text())
    )
    listing = table(["Metric", "Type", "Labels", "Description"], (row(*metric) for metric in metrics))
    return page("Metrics", SOURCE, [INTRODUCTION, listing])
