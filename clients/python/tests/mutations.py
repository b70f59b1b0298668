"""Faults that a client could have, each with a scenario that notices it. test_mutations.py plays them."""

from __future__ import annotations

from typing import NamedTuple


class Mutation(NamedTuple):
    """In one file of the package, a wrong text replaces the right one."""

    fault: str
    scenario: str
    failure: str
    """A part of what the scenario reports, as "expectation: what happened"."""
    file: str
    right: str
    wrong: str


MUTATIONS = [
    # Connections
    Mutation(
        "a dead connection is kept",
        "dead-connection",
        'stored k y: the cluster holds "u"',
        "connection.py",
        "if step is Step.GIVE_UP:",
        "if False:",
    ),
    Mutation(
        "GOAWAY is ignored",
        "goaway",
        "on a connection after its GOAWAY",
        "connection.py",
        "elif frame.type == FrameType.GOAWAY:",
        "elif False:",
    ),
    Mutation(
        "GOAWAY drops the answers that are still to come",
        "goaway",
        "asked n1 get 1: 2 requests",
        "connection.py",
        "self.drain(ReplicaError(StatusCode.UNAVAILABLE, message",
        "self.close(ReplicaError(StatusCode.UNAVAILABLE, message",
    ),
    Mutation(
        "a wrong peer is asked",
        "wrong-peer",
        "asked n1 get 1: 0 requests came; get at",
        "identity.py",
        "if hello.node != name and name not in self.addresses:",
        "if False:",
    ),
    Mutation(
        "answers are matched by their order",
        "noise",
        'the reply is "\\"\\\\x01',
        "connection.py",
        "elif answer := self._calls.pop(request_id, None):",
        "elif answer := self._calls.pop(next(iter(self._calls), 0), None):",
    ),
    # Deadlines and retries
    Mutation(
        "ignored deadline: a call takes five times as long as it may",
        "healthy",
        "timeout set 3000: a request to n1",
        "calls.py",
        "began + seconds",
        "began + 5 * seconds",
    ),
    Mutation(
        "the server is not told how long its caller waits",
        "healthy",
        "tells a timeout of 0 ms",
        "connection.py",
        "method, request_id, timeout_ms)",
        "method, request_id, 0)",
    ),
    Mutation(
        "a silent primary is waited for until the deadline",
        "hung-primary",
        "asked n2 set 1: 0 requests",
        "writes.py",
        "is_silent = last.is_silent",
        "return Wait()",
    ),
    Mutation(
        "no backoff",
        "backoff",
        "asked n1 set 2..100",
        "retries.py",
        "return uniform(0, limit)",
        "return 0.0",
    ),
    Mutation(
        "the server's retry-after is ignored",
        "overloaded",
        "n1 was asked again after",
        "retries.py",
        "if error and error.retry_after_ms:",
        "if False:",
    ),
    Mutation(
        "reads have no retry budget",
        "retry-budget",
        "asked * get 2..210",
        "reads.py",
        "not self._pay_for_retry(candidate)",
        "False",
    ),
    Mutation(
        "writes have no retry budget",
        "retry-budget",
        "asked * set 1..25",
        "writes.py",
        "error.is_unsent or self.budget.withdraw()",
        "True",
    ),
    # Routing
    Mutation(
        "wrong hash: FNV-1a in place of FNV-1",
        "routing",
        "asked n4 set 1: 0 requests",
        "hashing.py",
        "value = value * 16777619 & 0xFFFFFFFF ^ byte",
        "value = (value ^ byte) * 16777619 & 0xFFFFFFFF",
    ),
    Mutation(
        "a write goes to a member that is not the primary",
        "healthy",
        "asked n1 set 1: 0 requests",
        "writes.py",
        "return self._route.members[0]",
        "return self._route.members[-1]",
    ),
    Mutation(
        "the view in an error is ignored",
        "redirect",
        "asked n2 get 1: 0 requests",
        "links.py",
        "if error.view is not None:",
        "if False:",
    ),
    Mutation(
        "an older view takes the place of a newer one",
        "older-view",
        "asked n1 get 0: 1 requests",
        "routing.py",
        "if view.epoch > known.view or self._is_forgotten(view.shard, timeout):",
        "if True:",
    ),
    Mutation(
        "a new map is never followed",
        "new-map",
        "asked n2 set 1: 0 requests",
        "map_sources.py",
        "if content != self._content:",
        "if False:",
    ),
    # Reads
    Mutation(
        "a failed read asks the same node again",
        "internal-error",
        "each-once get: a node was asked again",
        "reads.py",
        "if may_pass else None",
        "if may_pass else 0.0",
    ),
    Mutation(
        "a missing key is an error, which another replica may not have",
        "missing-is-an-answer",
        'reply (nil): the reply is "v"',
        "reads.py",
        "if type(answer.outcome) is bytes:",
        'if answer.outcome == b"":\n'
        '        answer.outcome = ReplicaError(StatusCode.NOT_FOUND, "no such key")\n'
        "    if type(answer.outcome) is bytes:",
    ),
    Mutation(
        "an invalid read goes to every replica",
        "final-errors",
        "asked * get 1: 3 requests",
        "reads.py",
        "if error.ends_call:",
        "if False:",
    ),
    Mutation(
        "a read waits for a hung replica until the deadline",
        "hung-replica",
        "asked others get 1: 0 requests",
        "reads.py",
        "if now < more_at:\n                return Wait(more_at)",
        "return Wait()",
    ),
    # Writes
    Mutation(
        "a write has no call id",
        "healthy",
        "a write has no call id",
        "writes.py",
        "        return self._request.SerializeToString()",
        '        self._request.ClearField("call")\n        return self._request.SerializeToString()',
    ),
    Mutation(
        "each attempt of a write has an id of its own",
        "cut-connection",
        "calls 1: 2 call ids",
        "writes.py",
        "self._request.view = view",
        "self._request.view = view\n        self._series.begin(self._request.call)",
    ),
    Mutation(
        "a call is never closed",
        "healthy",
        "though no other call is open",
        "call_ids.py",
        "self._open.pop(number, None)",
        "None",
    ),
    Mutation(
        "the shard's cutoff is ignored",
        "too-old",
        "asked n1 set 2:",
        "call_ids.py",
        "self._floor_ms = floor_ms",
        "pass",
    ),
    Mutation(
        "the shard's clock is ignored",
        "clock-ahead",
        "asked n1 set 2:",
        "call_ids.py",
        "if server_time_ms:",
        "if False:",
    ),
    Mutation(
        "a call in doubt begins anew",
        "in-doubt",
        "calls 1: 2 call ids",
        "writes.py",
        "if self._may_have_happened:",
        "if False:",
    ),
    Mutation(
        "a write never goes through another member",
        "silent-primary",
        "asked n2 set 1: 0 requests",
        "writes.py",
        "if members and (",
        "if False and (",
    ),
    Mutation(
        "a write is repeated after the code UNKNOWN",
        "indeterminate",
        "asked n1 set 1: 2 requests",
        "writes.py",
        "error.ends_call or error.code is StatusCode.UNKNOWN or",
        "error.ends_call or",
    ),
    Mutation(
        "a write in doubt is reported as certain",
        "error-in-doubt",
        'fails UNKNOWN: the reply is "ERROR RESOURCE_EXHAUSTED',
        "running.py",
        "is_indeterminate=self._may_have_happened",
        "is_indeterminate=False",
    ),
    Mutation(
        "the condition is not sent",
        "conditional-write",
        'reply (exists): the reply is "OK"',
        "operations.py",
        "return given[0] if given else None",
        "return None",
    ),
    Mutation(
        "a write is repeated after a final error",
        "final-errors",
        "asked * delete 1",
        "writes.py",
        "elif error.ends_call or error.code is StatusCode.UNKNOWN or not may_pass:",
        "elif self._retries > 1:",
    ),
]
