"""The drill's load with its ledger, for tests that have faults of their own."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import window
from access import Access, Ports
from harness import HarnessError
from ledger import REDIS_WRITES, Ledger
from load import OWN_LIBRARY, Load, check_contents

CLIENTS = 10
"""The fewest that make all kinds of calls."""
CALLS_PER_SECOND = 20
WINDOW_SIZE = 500
WAIT_SECONDS = 600
KINDS = ("session writes", REDIS_WRITES, "increments and transfers", "lock tenures")


class CheckedLoad(contextlib.ExitStack):
    """A light load, which runs until the `with` ends. Calls may fail, but no acknowledged write may be lost."""

    def __init__(self, access: Access, nodes: list[Ports], **options: Any) -> None:
        """The options are those of `Load`."""
        super().__init__()
        self.ledger = Ledger()
        self.nodes = nodes
        """New connections go to these nodes, from the next wait on."""
        self._access = access
        with access.redis_client(nodes[0]) as port:
            window.load(port, WINDOW_SIZE)
        self._load = self.enter_context(Load(access, range(CLIENTS), CALLS_PER_SECOND, [OWN_LIBRARY], **options))
        self._load.resume_at(nodes)

    def wait_for(self, kinds: Iterable[str] = KINDS, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Returns when each of these kinds of calls has succeeded twice more."""
        self.ledger.record(self._load.continue_at(self.nodes))
        goals = {kind: self.ledger.counts[kind] + 2 for kind in kinds}
        for _ in range(WAIT_SECONDS):
            time.sleep(1)
            meanwhile()
            self.ledger.record(self._load.continue_at(self.nodes))
            if not (late := [kind for kind, goal in goals.items() if self.ledger.counts[kind] < goal]):
                return
        failures = "".join(f"\n  {failure.describe()}" for failure in self.ledger.failures[-10:])
        raise HarnessError(f"{late} have not succeeded for {WAIT_SECONDS} s; the last failures:{failures}")

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.ledger.record(self._load.pause())
        yield
        self._load.resume_at(self.nodes)

    def check(self) -> None:
        """Compares the cluster with the ledger."""
        with self.paused(), self._access.redis_client(self.nodes[0]) as port:
            violations = self.ledger.check_history()
            violations += check_contents(self.ledger, self._access)
            violations += window.check(port, WINDOW_SIZE)
        if violations:
            first = "".join(f"\n  {kind.value}: {key!r}: {detail}" for kind, key, detail in violations[:5])
            raise AssertionError(f"the ledger has found {len(violations)} violations:{first}")
