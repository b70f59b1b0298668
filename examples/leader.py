"""Leader election: python3 examples/leader.py NAME is a candidate. Without a name it follows who leads."""

import signal
import sys

from shardkv import BeginAgainError, Client, Do, LockLostError, Options


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def run_for_leader(client: Client, name: str) -> None:
    while True:
        try:
            with client.lock("leader", owner=name) as lock:
                say(f"{name} leads with the token {lock.token}")
                while not lock.lost.wait(1):
                    # The leader's work. Nothing is written if the lock has been lost meanwhile.
                    client.transact([lock.still_held], then=[Do.set("{leader}:report", f"written by {name}")])
        except LockLostError:
            say(f"{name} leads no more")


def follow(client: Client) -> None:
    changes, leader = client.watch("leader", existing=True), None
    while True:
        try:
            owner = next(changes).value
        except BeginAgainError:
            continue  # The watch reports the present owner next.
        if owner and owner != leader:  # Each renewal is a change too.
            say(f"the leader is {owner.decode().rpartition('/')[0]}")
        leader = owner


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # So that `with` releases the lock.
    with Client(options=Options(timeout=10)) as client:
        if sys.argv[1:]:
            run_for_leader(client, sys.argv[1])
        else:
            follow(client)
