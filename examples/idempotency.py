"""A deposit that counts once, however often it is sent: python3 examples/idempotency.py ACCOUNT AMOUNT KEY"""

import sys
from datetime import timedelta

from shardkv import Client, Do, If, Options


def deposit(client: Client, account: str, amount: int, key: str) -> str:
    balance, request = f"{{{account}}}:balance", f"{{{account}}}:request:{key}"
    outcome = client.transact(
        [If.absent(request)],
        then=[Do.increment(balance, amount), Do.set(request, str(amount), ttl=timedelta(days=1))],
        otherwise=[Do.get(request)],
    )
    if outcome.succeeded:
        return f"deposited, the balance is {outcome.results[0]}"
    return "already done" if int(outcome.results[0]) == amount else "refused, the key was used for another amount"


if __name__ == "__main__":
    with Client(options=Options(timeout=10)) as client:
        print(deposit(client, sys.argv[1], int(sys.argv[2]), sys.argv[3]))
