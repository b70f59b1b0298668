"""What becomes of clients when their process forks.

The child has copies of the parent's sockets, but none of its threads. It must neither use the sockets, since the parent
would miss what the child reads, nor keep them open, since the servers would not see that the parent has closed them.
The client has no lock, so the child finds none that another thread held at the moment of the fork.
"""

from __future__ import annotations

import os
from typing import Protocol
from weakref import ref


class Forked(Protocol):
    """An object with per-process state, which must be reset after a fork."""

    def after_fork(self) -> None:
        """Called in the child, in its only thread: drops what belongs to the parent."""


_forked: set[ref[Forked]] = set()
_parents: list[object] = []


def watch(client: Forked) -> None:
    """Calls `after_fork` in each child."""
    _forked.add(ref(client, _forked.discard))


def keep(parents: object) -> None:
    """In a child: keeps an object of the parent's for good, since nothing of it may be finalized here."""
    _parents.append(parents)


def close_copy(descriptor: int) -> None:
    """In a child: closes its copy. The number stays taken, because the object that holds it will close it once more."""
    if descriptor >= 0:
        nothing = os.open(os.devnull, os.O_RDWR)
        os.dup2(nothing, descriptor, inheritable=False)
        os.close(nothing)


def _in_child() -> None:
    for known in list(_forked):
        if client := known():
            client.after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
