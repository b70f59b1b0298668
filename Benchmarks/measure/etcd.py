"""An etcd of three members to compare with."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from harness import Etcd, Process, call, etcd_program, eventually, fetch
from processes import prefer, server_core
from programs import VERSIONS


@contextmanager
def etcd(wrapper: Sequence[object] = ()) -> Iterator[tuple[list[Process], int]]:
    """Three members, and the leader's port. One follower runs under the command `wrapper`."""
    VERSIONS["etcd"] = call(etcd_program(), "--version").partition("\n")[0]
    with Etcd(3, cores=server_core()) as members:
        if wrapper:
            first = eventually("etcd has a leader", members.leader)
            follower = next(name for name in members.names if name != first)
            members.kill(follower)
            members.wrappers[follower] = wrapper
            members.start(follower)
            eventually("etcd's follower is back", lambda: fetch(f"http://{members.addresses[follower]}/health"))
        for process in members.processes.values():
            prefer(process.id)
        leader = members.addresses[eventually("etcd has a leader", members.leader)]
        yield list(members.processes.values()), int(leader.rpartition(":")[2])
