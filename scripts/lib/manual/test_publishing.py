"""Tests that the publishing checklist names every file with a placeholder. The lint suite runs this file."""

import re
from pathlib import Path

from links import files
from pages import ROOT

CHECKLIST = ROOT / "docs/internals/publishing.md"
PLACEHOLDER = re.compile(
    rb'(?m)^\s*"shardkv"$|shardkv/kvpb|shardkv\.protocol|shardkv\.invalid|\.\./shardkv"|example/shardkv|shardkv:[\d$]'
)
GENERATED = re.compile(r".*(_pb2\.py|\.protoset|\.binpb)")


def test_the_checklist_names_each_file_with_a_placeholder() -> None:
    table = "".join(line for line in CHECKLIST.read_text().splitlines() if line.startswith("|"))
    named = {ROOT / name for name in re.findall(r"`([\w./-]+)`", table)}
    written = (file for file in files(ROOT) if file not in (CHECKLIST, Path(__file__)))
    found = [file for file in written if not GENERATED.fullmatch(file.name) and PLACEHOLDER.search(file.read_bytes())]
    assert found
    assert [file for file in found if named.isdisjoint([file, *file.parents])] == []
