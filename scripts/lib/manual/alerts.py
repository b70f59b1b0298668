"""Builds the alerts reference from the Prometheus rules and the comment above each rule."""

import re

from pages import ROOT, page, table

SOURCE = "packaging/prometheus/alerts.yml"
INTRODUCTION = f"""
[`alerts.yml`](../../{SOURCE}) has the expressions of these Prometheus rules, and the
[monitoring guide](../guides/monitor.md#set-up-prometheus-and-grafana) installs them.
"""
RULE = re.compile(
    r"(?P<comment>(?: +#.*\n)+)"
    r" +- alert: (?P<name>\w+)\n"
    r" +expr: (?:>\n)?.+\n(?: {10}.+\n)*"
    r"(?: +for: (?P<duration>\w+)\n)?"
    r" +labels: { severity: (?P<severity>\w+) }"
)


def row(rule: re.Match[str]) -> list[str]:
    comment = " ".join(re.findall(r"# (.*)", rule["comment"]))
    delay = f" after {rule['duration']}" if rule["duration"] else ""
    return [f"`{rule['name']}`", rule["severity"] + delay, comment.replace("](docs/", "](../").replace("Action: ", "")]


def alerts_page() -> str:
    text = (ROOT / SOURCE).read_text()
    rules = {rule["name"]: rule for rule in RULE.finditer(text) if "# Action: " in rule["comment"]}
    for name in re.findall(r"alert: (\w+)", text):
        if name not in rules:
            raise SystemExit(f"{SOURCE}: {name} needs a comment with an action, and the same layout as the other rules")
    rows = [row(rules[name]) for name in sorted(rules)]
    return page("Alerts", SOURCE, [INTRODUCTION, table(["Alert", "Severity", "Meaning and action"], rows)])
