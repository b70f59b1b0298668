"""False failovers on a busy machine.

Five nodes, 20 shards with three replicas, default options; 100 Gets and 100 Sets a second. The servers have no higher
priority than other programs. Start builds beside this command: the load average shows how busy the machine was. A drop
replaces its shard's view, and so does each step of the replica's return. So no new view means no drop.
"""

from __future__ import annotations

import os
import time
from argparse import Namespace

from cluster import Cluster, in_a_ring
from processes import prefer
from programs import note
from report import Report
from samples import spread
from stress import Stress

OPTIONS = {"seconds": (int, 3600, 10, "of the run")}


def views(cluster: Cluster) -> set[tuple[str, int]]:
    """Each shard with the number of its view."""
    return {(shard, cluster.view(shard)[0]) for shard in cluster.owners}


def drops(report: Report, options: Namespace) -> None:
    with Cluster(5, in_a_ring(5, shards=20, replicas=3)) as cluster:
        for node in cluster.nodes.values():
            prefer(node.process.id, nice=0)
        cluster.wait_settled()
        seen, loads = views(cluster), []
        counts = [len(seen)]
        with Stress(cluster, get_qps=100, set_qps=100, ttl="none", duration=f"{options.seconds}s") as stress:
            while (left := stress.began + options.seconds - time.time()) > 0:
                time.sleep(min(10, left))
                seen |= views(cluster)
                counts.append(len(seen))
                loads.append(os.getloadavg()[0])
                if counts[-1] != counts[-2]:
                    note(f"{time.strftime('%X')}: {counts[-1] - counts[-2]} new views, load average {loads[-1]:.1f}")
        for name, node in cluster.nodes.items() if counts[-1] != counts[0] else ():
            note(f"the log of {name}:\n{node.process.errors[-5000:]}")
    changes = {"new views": f"{counts[-1] - counts[0]}, target 0", "periods of 10 s with any": len(set(counts)) - 1}
    report.row({"seconds": f"{options.seconds:,}", **changes, "load average": spread(loads), **stress.row()})


PARTS = {"drops": drops}
