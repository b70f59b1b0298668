"""The examples of the README do what it says."""

from __future__ import annotations

import doctest
import inspect
import re
import subprocess
import sys
from pathlib import Path

from fakes import patient
from harness import Cluster
from programs import PRELUDE

from shardkv import Client

README = Path(__file__).parents[1] / "README.md"


def test_examples(healthy: Cluster) -> None:
    text = README.read_text(encoding="utf-8").replace("shardkv://127.0.0.1:9000,127.0.0.1:9001", healthy.url)
    text = re.sub(r'(Client\("shardkv://[^"]*")\)', r"\1, options=PATIENT)", text)
    blocks = re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    session = "".join(block for block in blocks if block.startswith(">>>")).replace("…", "...")
    runner = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS)
    runner.run(doctest.DocTestParser().get_doctest(session, {"PATIENT": patient()}, "README", None, None))
    assert runner.summarize().failed == 0 and runner.tries > 10
    (program,) = (block for block in blocks if not block.startswith(">>>"))
    result = subprocess.run([sys.executable, "-c", PRELUDE + program], capture_output=True, text=True, timeout=120)
    assert (result.stdout, result.stderr) == ("b'red'\n", "")


def test_it_lists_every_call_with_its_arguments() -> None:
    listed = dict(re.findall(r"^\| `(\w+)\((.*?)\)`", README.read_text(encoding="utf-8"), re.MULTILINE))
    calls = {name: call for name, call in inspect.getmembers(Client, inspect.isfunction) if not name.startswith("_")}
    assert set(listed) == set(calls)
    for name, call in calls.items():
        parameters = set(inspect.signature(call).parameters) - {"self", "timeout"}
        assert set(re.findall(r"(?:^|, )(\w+)", listed[name])) == parameters, name
