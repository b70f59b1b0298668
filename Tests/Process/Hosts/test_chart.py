"""The Helm chart reads its values or refuses them. It needs no Kubernetes. The lint suite runs this file."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import ROOT, call, require_tool

CHART = ROOT / "packaging/helm/shardkv"


def helm_template(values: str, *words: str, chart: Path = CHART, name: str = "kv") -> subprocess.CompletedProcess[str]:
    command = [require_tool("helm"), "template", name, str(chart), "--values", "-", *words]
    return subprocess.run(command, input=values, capture_output=True, text=True)


def manifests(values: str, *words: str, chart: Path = CHART) -> str:
    ended = helm_template(values, *words, chart=chart)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def test_the_defaults_are_valid_and_secure() -> None:
    call(require_tool("helm"), "lint", "--strict", CHART)
    assert "--tokens=" in manifests("") and "--insecure" not in manifests("insecure: false")
    assert "--insecure" in manifests("", "--set", "insecure=true")


@pytest.mark.parametrize(
    "values, cause",
    [
        ('insecure: "false"', "insecure"),
        ('etcd: {allowPlaintext: "false"}', "allowPlaintext"),
        ("Nodes: 5", "Nodes"),
        ("backups: {evry: 6h}", "evry"),
        ("etcd: {resources: {limit: {memory: 1Gi}}}", "limit"),
        ("resources: {limits: {memroy: 1Gi}}", "memroy"),
        ("tolerations: [{key: a, efect: NoSchedule}]", "efect"),
        ("imagePullSecrets: [my-registry]", "imagePullSecrets"),
        ("podAnnotations: {scrape: true}", "scrape"),
        ("options: --threads=2", "options"),
        ("nodes: 3.5", "nodes"),
        ("nodes: 1000000000", "nodes"),
        ("nodes: null", "nodes"),
        ("drainSeconds: 2m", "drainSeconds"),
        ("storage: 8GB", "storage"),
        ("backups: {every: 6}", "every"),
        ("backups: {every: 6h, keep: 0}", "keep"),
        ("registry: http://etcd:2379", "etcd://"),
        ("enabled: false", "enabled"),
        ("nodes: 1", "set replicas=1"),
        ("backups: {schedule: '0 * * * *'}", "backups.every=6h"),
        ("backups: {every: 6h, copy: sync}", "needs a backups.image"),
        ("{insecure: true, tokensSecret: a}", "remove tlsSecret and tokensSecret"),
        ("{insecure: true, etcd: {tlsSecret: a}}", "remove etcd.tlsSecret"),
        ("{tlsSecret: a, tokensSecret: b}", "set etcd.tlsSecret"),
    ],
)
def test_a_mistake_is_refused_by_name(values: str, cause: str) -> None:
    ended = helm_template(values)
    assert ended.returncode == 1 and cause in ended.stderr


def test_a_long_release_name_is_refused() -> None:
    assert "at most 47" in helm_template("", name="k" * 48).stderr


def test_own_secrets_replace_the_generated_ones() -> None:
    assert "kind: Secret" not in manifests("", "--set", "tlsSecret=a,tokensSecret=b,etcd.tlsSecret=c")


def test_the_options_of_the_manual_are_accepted() -> None:
    page = (ROOT / "docs/guides/kubernetes.md").read_text()
    settings = [text for text in re.findall(r"--set ([^\s`]+)", page) if "=" in text]
    assert "backups.every=" in settings
    manifests("", *(f"--set={text}" for text in settings))


def test_values_that_an_earlier_chart_has_left_are_accepted() -> None:
    values = "{drainSeconds: null, etcd: {tlsSecret: null, allowPlaintext: null}, backups: {schedule: '', every: 6h}}"
    assert "--drain-timeout=60s" in manifests(values)


def test_numbers_stay_whole_and_text_stays_text() -> None:
    registry, copy = "etcd://[::1]:2379/a:", 'cp "$BACKUP" /mnt # a: b'
    backups = {"every": "6h", "keep": 1000000, "copy": copy, "image": "tools"}
    text = manifests(json.dumps({"shards": 4096, "registry": registry, "storageClass": "no", "backups": backups}))
    assert "--shards=4096\n" in text and "--keep=1000000\n" in text
    for quoted in (f"--registry={registry}", "no", "--copy=" + copy.replace("$", "$$")):
        assert json.dumps(quoted) in text


def test_it_is_a_subchart(tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts/shardkv")
    dependency = {"name": "shardkv", "version": "*", "condition": "shardkv.enabled"}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    assert "--nodes=5" in manifests("{global: {team: a}, shardkv: {enabled: true, nodes: 5}}", chart=tmp_path)
    assert "kind:" not in manifests("shardkv: {enabled: false}", chart=tmp_path)


def test_the_chart_compose_and_the_manual_name_one_etcd() -> None:
    files = [CHART / "values.yaml", ROOT / "packaging/container/compose.yaml", ROOT / "docs/guides/kubernetes.md"]
    (version,) = {version for file in files for version in re.findall(r"/etcd:v(\S+)", file.read_text())}
    assert tuple(map(int, version.split("."))) >= (3, 5, 23)
