"""Runs server_test, whose command line is the arguments, against a new server. The test must stop that server."""

import sys
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, call

bare = {"etcd_members": 0, "disks": False, "secure": False, "admin": False, "options": {"max_value_bytes": "16MiB"}}
with ThreadPoolExecutor() as pool, Cluster(1, shard_map=[["n1"], ["n1"]], **bare) as cluster:
    node = cluster.nodes["n1"]
    # This reaps the server at once, so that the test sees it disappear. The exit code 3 means that the last copy of
    # some records is gone, because the server has no disk.
    exited = pool.submit(cluster.wait_for_exit, "n1", (0, 3))
    print(call(*sys.argv[1:], environment={"SERVER_PORT": str(node.port), "SERVER_PID": str(node.process.id)}), end="")
    exited.result()
