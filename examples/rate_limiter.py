"""Allows each user some requests an hour: python3 examples/rate_limiter.py USER LIMIT"""

import math
import sys
from datetime import timedelta

from shardkv import Client, LimitError, Options


def admit(client: Client, user: str, limit: int) -> str:
    try:
        used = client.increment(f"rate:{user}", ttl=timedelta(hours=1), limit=limit)
    except LimitError as refused:
        return f"refused, try again in {math.ceil(refused.ttl or 0)} s"
    return f"allowed, {limit - used} left"


if __name__ == "__main__":
    with Client(options=Options(timeout=10)) as client:
        print(admit(client, sys.argv[1], int(sys.argv[2])))
