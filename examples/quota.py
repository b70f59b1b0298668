"""An order that is charged to a daily quota once, or not at all: python3 examples/quota.py USER UNITS KEY"""

import sys
from datetime import timedelta

from shardkv import Client, Do, If, Options, StepRefusedError

QUOTA, DAY = 100, timedelta(days=1)


def charge(client: Client, user: str, units: int, key: str) -> str:
    used, order = f"{{{user}}}:used", f"{{{user}}}:order:{key}"
    try:
        outcome = client.transact(
            [If.absent(order)],
            then=[Do.set(order, str(units), ttl=DAY), Do.increment(used, units, limit=QUOTA, ttl=DAY)],
        )
    except StepRefusedError as refused:
        return f"refused, only {QUOTA - (refused.counter or 0)} left"
    return f"charged, {QUOTA - outcome.results[1]} left" if outcome.succeeded else "already charged"


if __name__ == "__main__":
    with Client(options=Options(timeout=10)) as client:
        print(charge(client, sys.argv[1], int(sys.argv[2]), sys.argv[3]))
