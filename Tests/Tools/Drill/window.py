"""A large sorted set that keeps changing. Its members follow from a counter, which the same script increments.

The ledger checks the counter, so a lost change shows there. A set that does not match its counter is torn.
"""

from __future__ import annotations

from collections.abc import Iterator

import redis
from ledger import Kind, Violation

KEY, COUNTER = b"logins", b"logins:moves"
TRIM_PERIOD, BATCH = 50, 1000
MOVE = f"""
    local moves = redis.call('incr', KEYS[2])
    local number = redis.call('get', 'logins:size') + moves
    redis.call('zadd', KEYS[1], number, string.format('login:%030d', number))
    if moves % {TRIM_PERIOD} == 0 then redis.call('zremrangebyscore', KEYS[1], '-inf', moves) end
    return moves
"""


def _members(first: int, last: int) -> list[tuple[bytes, float]]:
    return [(b"login:%030d" % number, number) for number in range(first, last + 1)]


def load(client: redis.Redis, size: int) -> None:
    client.set("logins:size", size)
    for first in range(1, size + 1, BATCH):
        client.zadd(KEY, dict(_members(first, min(first + BATCH - 1, size))))


def check(client: redis.Redis, size: int) -> Iterator[Violation]:
    """Reads the set by rank and by a scan, because these use different pages."""
    while True:
        moves = int(client.get(COUNTER) or 0)
        try:
            starts = range(0, client.zcard(KEY), BATCH)
            ranked = [
                each for start in starts for each in client.zrange(KEY, start, start + BATCH - 1, withscores=True)
            ]
            scanned = sorted(client.zscan_iter(KEY, count=BATCH))
        except redis.ResponseError as error:
            if "damaged" not in str(error):
                raise
            yield Violation(Kind.TORN_TRANSACTION, KEY, str(error))
            return
        # A write in doubt may have taken effect meanwhile.
        if moves == int(client.get(COUNTER) or 0):
            break
    expected = _members(moves - moves % TRIM_PERIOD + 1, size + moves)
    for way, found in (("by rank", ranked), ("by a scan", scanned)):
        if found != expected:
            wrong = len(set(found) ^ set(expected))
            yield Violation(Kind.TORN_TRANSACTION, KEY, f"after {moves} moves, {wrong} members are wrong {way}")
