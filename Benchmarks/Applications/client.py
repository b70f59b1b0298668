"""Our Python client, and redis-py. ../measure/application_clients.py describes the arguments and the output."""

import itertools
import os
import sys
import time


def connect(mode, endpoints):
    if mode == "native":
        import shardkv

        return shardkv.Client("shardkv://" + ",".join(endpoints))

    import redis

    addresses = [(host, int(port)) for host, port in (endpoint.split(":") for endpoint in endpoints)]
    options = {"socket_timeout": 5, "socket_connect_timeout": 1, "password": os.environ["SHARDKV_TOKEN"]}
    if mode == "balancer":
        return redis.Redis(*addresses[0], **options)
    options |= {"ssl": True, "ssl_ca_certs": os.environ["SHARDKV_TLS_CA"]}
    if mode == "Sentinel":
        return redis.Sentinel(addresses, sentinel_kwargs=options, **options).master_for("db0", db=0)
    return redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(*address) for address in addresses], **options)


def report(*words):
    print(int(time.time() * 1000), *words, flush=True)


def main(mode, prefix, *endpoints):
    client, acknowledged = connect(mode, endpoints), 0
    for number in itertools.count(1):
        key = f"{prefix}{acknowledged // 2}"
        try:
            client.set(key, str(number))
            acknowledged += 1
            report("set", key, number)
            report("get", key, (client.get(key) or b"").decode())
        except Exception as error:
            report("failed", f"{type(error).__name__}: {error}")
        time.sleep(0.05)


if __name__ == "__main__":
    main(*sys.argv[1:])
