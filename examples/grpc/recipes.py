"""A lock that renews itself, and a watch that resumes."""

import contextlib
import random
import secrets
import threading
import time

import grpc
import kv_pb2 as kv
from failover import is_transient, pushback


class Lock:
    """For one `with`, which waits for the lock. Pass `token` to what it protects, and stop unless `is_held()`."""

    def __init__(self, cluster, key, ttl_ms=10_000):
        self._cluster, self._key, self._ttl_ms = cluster, key, ttl_ms
        self._owner = secrets.token_hex(16).encode()
        self._valid_until, self._released = 0, threading.Event()

    def is_held(self):
        return time.monotonic() < self._valid_until and not self._released.is_set()

    @property
    def still_held(self):
        """A check for a Transact in the lock's shard. Unlike a check of the token, it survives renewals."""
        return kv.TransactRequest.Check(key=self._key, condition={"value": self._owner})

    def __enter__(self):
        # The wait is shorter than an attempt. The ticket keeps the place in the queue from one request to the next.
        request = kv.LockRequest(key=self._key, owner=self._owner, ttl_ms=self._ttl_ms, wait_ms=500)
        try:
            while time.monotonic() >= self._valid_until:
                answer = self._extend("Lock", request)
                self.token, request.ticket = answer.version, answer.ticket
        except BaseException:
            self.__exit__()  # The lock may have been granted.
            raise
        threading.Thread(target=self._renew, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._released.set()
        with contextlib.suppress(grpc.RpcError):  # Then the lock expires.
            self._cluster.call("Delete", kv.DeleteRequest(key=self._key, condition={"value": self._owner}))

    def _extend(self, method, request):
        """The TTL counts from the first attempt, because the answer may be late."""
        sent = time.monotonic()
        answer = self._cluster.call(method, request)
        self._valid_until = 0 if answer.condition_failed else sent + self._ttl_ms / 1000
        return answer

    def _renew(self):
        request = kv.TouchRequest(key=self._key, ttl_ms=self._ttl_ms, condition={"value": self._owner})
        while not self._released.wait(self._ttl_ms / 3000) and self.is_held():
            with contextlib.suppress(grpc.RpcError):  # The last renewal still counts.
                self._extend("Touch", request)


def watch(cluster, prefix):
    """Yields a dictionary of the keys with this prefix: when it is complete, and after each change."""
    request = kv.WatchRequest(key=prefix, is_prefix=True, with_existing=True, wait_ms=1000)
    values, is_complete = {}, False
    while True:
        # The deadline bounds the time at a node that hangs. The next stream resumes at the cursor.
        stub, heard = cluster.stub, 0
        stream = stub.WatchStream(request, timeout=7, metadata=cluster.metadata)
        try:
            for answer in stream:
                heard = time.monotonic()
                if answer.begin_again:
                    request.cursor, values, is_complete = b"", {}, False
                    break
                request.cursor = answer.cursor
                for change in answer.changes:
                    if change.deleted:
                        values.pop(change.key, None)
                    else:
                        values[change.key] = change.value
                if answer.changes if is_complete else answer.existing_complete:
                    is_complete = True
                    yield dict(values)
        except grpc.RpcError as error:
            if pushback(error):
                time.sleep(pushback(error) + random.uniform(0, 1))
            elif not is_transient(error):
                raise
            elif time.monotonic() - heard > 2 or error.code() != grpc.StatusCode.DEADLINE_EXCEEDED:
                cluster.leave(stub)
        finally:
            stream.cancel()
        time.sleep(0.05)
