"""The threads that renew locks start late, or never."""

import math
import threading
import time

import pytest

from shardkv.late_threads import LateThreads


def test_only_urgent_and_lasting_work_gets_a_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    may_fire, urgent, lasting, brief = (threading.Event() for _ in range(4))
    run_timer = LateThreads._run_timer
    monkeypatch.setattr(LateThreads, "_run_timer", lambda self: may_fire.wait() and run_timer(self))
    threads = LateThreads("late")
    threads.start(brief.set, math.inf)
    threads.start(lasting.set, math.inf)
    threads.start(urgent.set, time.monotonic())
    threads.cancel(brief.set)
    assert urgent.wait(60) and not lasting.is_set()
    may_fire.set()
    while any(thread.name == "late" for thread in threading.enumerate()):
        time.sleep(0.01)
    assert lasting.is_set() and not brief.is_set()
