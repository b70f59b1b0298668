"""Errors pass between processes as they are."""

from __future__ import annotations

import copy
import pickle

import pytest

from shardkv import (
    BatchError,
    Client,
    ClientClosedError,
    InvalidArgumentError,
    Reason,
    ReplicaFailure,
    ShardKVError,
    ShardMapError,
    StatusCode,
    StepRefusedError,
    kv_pb2,
)
from shardkv.errors import failure_of

FAILURES = [
    ReplicaFailure("n1", StatusCode.INTERNAL, Reason.NONE, "x"),
    ReplicaFailure("n2", StatusCode(200), Reason(99), "ü"),
]
ERRORS = [
    ShardKVError(StatusCode.ABORTED, "message", reason=Reason.WRONG_VIEW, replica_failures=FAILURES),
    InvalidArgumentError("message"),
    ClientClosedError(),
    StepRefusedError("message", kv_pb2.RefusedStep(index=1, counter=0)),
    ShardMapError(["a fault", "another one"], "map.json"),
    *(
        failure_of(FAILURES, is_indeterminate=is_indeterminate, is_budget_exhausted=is_exhausted)
        for is_indeterminate in (False, True)
        for is_exhausted in (False, True)
    ),
]
ERRORS.append(BatchError({b"key": ERRORS[0], b"other": ERRORS[-1]}, {b"a": b"b"}))


@pytest.mark.parametrize("error", ERRORS, ids=repr)
def test_a_copy_is_the_same(error: ShardKVError) -> None:
    error.add_note("a note")
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        for same in (pickle.loads(pickle.dumps(error, protocol)), copy.copy(error), copy.deepcopy(error)):
            assert type(same) is type(error)
            assert (str(same), repr(same), same.args) == (str(error), repr(error), error.args)
            assert same.is_indeterminate == error.is_indeterminate
            assert same.__dict__.keys() == error.__dict__.keys()
            assert (same.code, same.reason, same.replica_failures) == (error.code, error.reason, error.replica_failures)


def test_a_client_says_why_it_cannot_be_copied() -> None:
    client = Client.__new__(Client)
    for act in (pickle.dumps, copy.copy, copy.deepcopy):
        with pytest.raises(TypeError, match="make one in each process"):
            act(client)


def test_a_node_without_the_shard_says_nothing_of_the_one_that_has_it() -> None:
    unreachable = ReplicaFailure("n1", StatusCode.UNAVAILABLE, Reason.REFUSED, "x")
    elsewhere = ReplicaFailure("n2", StatusCode.NOT_FOUND, Reason.NOT_HOSTED, "x")
    assert failure_of([unreachable, elsewhere]).code == StatusCode.UNAVAILABLE
    assert failure_of([elsewhere]).code == StatusCode.NOT_FOUND
