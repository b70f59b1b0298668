"""The half of a shop that uses redis-py: python3 shop.py REDIS_URL…

It reads the lines "login SESSION USER" and "pay SESSION ORDER AMOUNT", and shares its keys with shop.go.
"""

import secrets
import sys
import time
from collections import deque
from typing import Any

import redis

LOCK_TTL_MS = 30_000
# The token is a string, because a Lua number would round it. An owner whose reply was lost gets its own lock again.
LOCK = """
if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) or redis.call('GET', KEYS[1]) == ARGV[1] then
    return redis.call('KEYVERSION', KEYS[1])
end
"""
UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end"
CHARGE = """
if redis.call('EXISTS', KEYS[2]) == 1 then return 'already paid' end
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 'the lock was lost' end
redis.call('SET', KEYS[2], 'paid', 'EX', 86400)
redis.call('INCRBY', KEYS[3], ARGV[2])
return 'charged'
"""

nodes = deque(redis.Redis.from_url(url, decode_responses=True, socket_timeout=10) for url in sys.argv[1:])


def call(*command: str | int) -> Any:
    """Tries the nodes in turn, for up to a minute. Each command of this program is safe to repeat."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return nodes[0].execute_command(*command)
        except (redis.ConnectionError, redis.TimeoutError, redis.exceptions.TryAgainError) as error:
            failure: Exception = error
        except redis.ResponseError as error:
            if not str(error).startswith("INDETERMINATE"):
                raise
            failure = error
        if time.monotonic() > deadline:
            raise failure
        nodes.rotate()
        time.sleep(0.1)


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def pay(session: str, order: str, amount: int) -> str:
    user = call("GET", f"session:{session}")
    if user is None:
        return "please log in"
    lock, owner = f"{{{user}}}:lock", secrets.token_hex(16)
    while (token := call("EVAL", LOCK, 1, lock, owner, LOCK_TTL_MS)) is None:
        time.sleep(0.02)
    say(f"locked with the token {token}")
    try:
        return str(call("EVAL", CHARGE, 3, lock, f"{{{user}}}:order:{order}", f"{{{user}}}:total", owner, amount))
    finally:
        say("unlocking")
        call("EVAL", UNLOCK, 1, lock, owner)


for line in sys.stdin:
    match line.split():
        case ["login", session, user]:
            call("SET", f"session:{session}", user, "EX", 1800)
            say(f"welcome, {user}")
        case ["pay", session, order, amount]:
            say(f"{order}: {pay(session, order, int(amount))}")
        case _:
            sys.exit(f"unknown command: {line.strip()}")
