"""The longest call in each event.

Three hosts are network namespaces of one machine, and one of them suffers a fault for 4 s:
- A *process is killed*: only the server ends, and its port refuses connections.
- A *host hangs*: all its processes stand still, but its kernel acknowledges packets.
- A *host vanishes*: it loses its power, and nobody is told.
- A *host stalls* three times, 2 s apart. A *clean restart* is SIGTERM, and a start as soon as the server has exited.
- After each of the first three faults *the server returns*, until all replicas and leaders are back in their places.

Each client begins 150 calls a second on a fixed schedule, and a call's time counts from when it was due. A third are
Sets of 200 B, a third Gets of *resting* keys, which nobody writes, and a third Gets of the *hot* key whose Set has just
begun. "Leader" and "follower" say what the faulty host is to the client's Redis database, or to etcd.

ShardKV commits a write on all live replicas, so its writes wait for a follower that has failed. Those of etcd and
Valkey do not ([why](../performance.md#what-limits-a-failover)).

Times are ms: the median of each round's longest call. The sections below add the range, the share of calls that took
over 50 ms ("slow"), and the longest delay of the client's own schedule ("lag"). A pause of about that size is the
machine's. Each store is measured in a run of its own, whose section says how busy the machine was with other work.
Servers and clients have priority over that work.
"""

from __future__ import annotations

from collections.abc import Sequence

from harness.results import read_section, save_section
from report import markdown
from tables import Row, number, rows

SECTIONS = ["pauses", "pauses-etcd", "pauses-valkey"]
KINDS = ["Set", "resting Get", "hot Get"]


def table(found: Sequence[Row], kind: str) -> str:
    """Events by clients."""
    cells = {(row["event"], row["client"]): f"{number(row[kind]):,.0f}" for row in found}
    events, clients = (list(dict.fromkeys(row[column] for row in found)) for column in ("event", "client"))
    lines = [[event, *(cells.get((event, client), "–") for client in clients)] for event in events]
    return "\n".join(map(markdown, [[f"**{kind}**", *clients], ["---"] * (len(clients) + 1), *lines]))


def write() -> None:
    found = [row for section in SECTIONS for row in rows(read_section(section))]
    title, _, method = __doc__.partition("\n")
    parts = [f"# {title.rstrip('.')}", method.strip(), *(table(found, kind) for kind in KINDS)]
    save_section("pauses-summary", "\n\n".join(parts))
