"""Builds the alerts reference from the Prometheus rules and the comment above each rule."""

import re
from collections.abc import Iterator

from pages import ROOT, code_block, page, table

SOURCE = "packaging/prometheus/alerts.yml"
INTRODUCTION = f"""
This page describes the Prometheus alerting rules in [`alerts.yml`](../../{SOURCE}).
To install the rules, see the [monitoring guide](../guides/monitor.md). The expressions use the
[metrics](metrics.md) of the nodes, and expect one Prometheus job per cluster. The jobs can have any names.
"""
RULE = re.compile(
    r"(?P<comment>(?: +#.*\n)+)"
    r" +- alert: (?P<name>\w+)\n"
    r" +expr: (?:>\n)?(?P<expression>.+\n(?: {10}.+\n)*)"
    r"(?: +for: (?P<duration>\w+)\n)?"
    r" +labels: { severity: (?P<severity>\w+) }"
)


def timing(rule: re.Match[str]) -> str:
    return f"after {rule['duration']}" if rule["duration"] else "immediately"


def section(rule: re.Match[str]) -> Iterator[str]:
    meaning, action = re.sub(r"(?m)^ +# ", "", rule["comment"]).replace("](docs/", "](../").split("Action: ")
    yield f"## {rule['name']}"
    yield meaning
    yield f"**Action:** {action}"
    yield f"**Severity:** {rule['severity']}. Fires {timing(rule)}."
    yield code_block("promql", rule["expression"])


def alerts_page() -> str:
    text = (ROOT / SOURCE).read_text()
    rules = {rule["name"]: rule for rule in RULE.finditer(text) if "# Action: " in rule["comment"]}
    for name in re.findall(r"alert: (\w+)", text):
        if name not in rules:
            raise SystemExit(f"{SOURCE}: {name} needs a comment with an action, and the same layout as the other rules")
    names = sorted(rules)
    rows = [[f"[{name}](#{name.lower()})", rules[name]["severity"], timing(rules[name])] for name in names]
    sections = [block for name in names for block in section(rules[name])]
    return page("Alerts", SOURCE, [INTRODUCTION, table(["Alert", "Severity", "Fires"], rows), *sections])
