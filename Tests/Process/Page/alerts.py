"""Gives the metrics of real nodes to the alerts under promtool, as if a minute lay between two scrapes."""

import json
import re

from harness import ROOT, TOOLS, Cluster, call, fetch

RULES = ROOT / "packaging" / "prometheus" / "alerts.yml"
QUIET_MINUTES = 10
LATER_MINUTES = 8


class Scrapes:
    """Begins with a scrape, which stands for a quiet time. The job is not named shardkv."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._scrapes: list[dict[str, float]] = []
        self.add()

    def add(self) -> None:
        needed = set(re.findall(r"shardkv_\w+", RULES.read_text()))
        samples: dict[str, float] = {}
        for node in self._cluster.nodes.values():
            target = f'job="sessions",instance="{node.name}"'
            samples[f"up{{{target}}}"] = int(node.process.is_running)
            text = fetch(node.admin_url("/metrics")).decode() if node.process.is_running else ""
            for name, labels, value in re.findall(r"(?m)^(\w+)(?:{(.*)})? (\S+)$", text):
                if name in needed:
                    samples[f"{name}{{{target},{labels}}}"] = float(value)
        self._scrapes.append(samples)

    def _values(self, series: str, goes_on: bool) -> str:
        values = [self._scrapes[0].get(series)] * QUIET_MINUTES + [scrape.get(series) for scrape in self._scrapes]
        before, last = values[-2:]
        grows = goes_on and re.search(r"_(total|sum|count|bucket){", series)
        step = max(0, (last or 0) - (before or 0)) if grows else 0
        values += [None if last is None else last + step * (minute + 1) for minute in range(LATER_MINUTES)]
        return " ".join("stale" if value is None else f"{value:f}" for value in values)

    def expect(self, alerts: list[str], goes_on: bool) -> None:
        """Scrapes once more. The alerts must be silent in the quiet time, and fire some minutes after this scrape.

        alerts: if it is empty, no critical alert may fire.
        goes_on: the counters keep growing as they have since the previous scrape.
        """
        self.add()
        inputs = [{"series": each, "values": self._values(each, goes_on)} for each in set().union(*self._scrapes)]
        selector = f'alertname=~"{"|".join(alerts)}"' if alerts else 'severity="critical"'
        query = f'group by (alertname) (ALERTS{{alertstate="firing", {selector}}})'
        firing = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts]
        end = QUIET_MINUTES + len(self._scrapes) + LATER_MINUTES - 1
        checks = [
            {"expr": query, "eval_time": f"{QUIET_MINUTES}m", "exp_samples": []},
            {"expr": query, "eval_time": f"{end}m", "exp_samples": firing},
        ]
        test = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
        file = self._cluster.folder / "alerts.test.yml"
        file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
        call(TOOLS / "usr/bin/promtool", "test", "rules", file)
