"""A session, a counter, a lock and a watch, with generated stubs alone: python example.py HOST:PORT…"""

import secrets
import sys
import time

import kv_pb2 as kv
from failover import Cluster
from recipes import Lock, watch

if len(sys.argv) < 2:
    sys.exit("give the gRPC addresses of some nodes, such as 127.0.0.1:9200 127.0.0.1:9201")
cluster = Cluster(sys.argv[1:])

# A session expires 30 to 33 minutes after its last use. One Touch reads it, and extends it if that is due.
session = f"session:{secrets.token_hex(16)}".encode()
cluster.call("Set", kv.SetRequest(key=session, value=b"ada", ttl_ms=1_980_000))
answer = cluster.call("Touch", kv.TouchRequest(key=session, ttl_ms=1_800_000, slack_ms=180_000, with_value=True))
print("session:", answer.value.decode() if answer.was_found else "expired")

print("visits:", cluster.call("Increment", kv.IncrementRequest(key=b"visits", amount=1)).counter)

with Lock(cluster, b"lock:report", ttl_ms=3000) as lock:
    print("fencing token:", lock.token)
    time.sleep(3.5)  # The work takes longer than the TTL.
    # The tag puts the report into the lock's shard, which checks the lock in the same step as it writes.
    write = {"set": kv.SetRequest(key=b"{lock:report}:body", value=b"done")}
    answer = cluster.call("Transact", kv.TransactRequest(checks=[lock.still_held], then=[write]))
    print("the lock is", "lost" if answer.condition_failed else "still held")

for sessions in watch(cluster, b"session:"):
    if session not in sessions:
        print("watch: logged out")
        break
    cluster.call("Delete", kv.DeleteRequest(key=session))
