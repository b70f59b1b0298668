# Three nodes and one etcd on one machine, without TLS: for development. See docs/guides/kubernetes.md.
name: shardkv

x-node: &node
  image: shardkv:0.6.0
  environment:
    SHARDKV_SERVER_REGISTRY: etcd://etcd:2379
    SHARDKV_SERVER_INSECURE: "true"
    SHARDKV_SERVER_ADMIN_LISTEN: 0.0.0.0:9100
    SHARDKV_SERVER_GRPC_LISTEN: 0.0.0.0:9101
    SHARDKV_SERVER_REDIS_LISTEN: 0.0.0.0:6379
    SHARDKV_REDIS_CLUSTER_LISTEN: 0.0.0.0:6380
    # shardkv restore needs temporary files, and the root file system is read-only.
    TMPDIR: /data
  # A node takes three quarters of this limit as its --max-memory.
  mem_limit: 512m
  read_only: true
  # This must exceed --drain-timeout, so that the node can hand its shards over.
  stop_grace_period: 30s
  restart: unless-stopped
  depends_on: [etcd]
  networks: [default, registry]

services:
  etcd:
    image: quay.io/coreos/etcd:v3.5.36
    command:
      - etcd
      - --data-dir=/data
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://etcd:2379
      - --heartbeat-interval=50
      - --election-timeout=500
      - --auto-compaction-retention=1h
    volumes: ["etcd:/data"]
    networks: [registry]
    restart: unless-stopped
  init:
    image: shardkv:0.6.0
    command: [init, "--registry=etcd://etcd:2379", --nodes=3]
    restart: on-failure
    networks: [registry]
    depends_on: [etcd]
  n1:
    <<: *node
    hostname: n1
    volumes: ["n1:/data"]
    ports: ["127.0.0.1:9100:9100", "127.0.0.1:9101:9101", "127.0.0.1:9301:6379"]
  n2:
    <<: *node
    hostname: n2
    volumes: ["n2:/data"]
    ports: ["127.0.0.1:9102:9101", "127.0.0.1:9302:6379"]
  n3:
    <<: *node
    hostname: n3
    volumes: ["n3:/data"]
    ports: ["127.0.0.1:9103:9101", "127.0.0.1:9303:6379"]

# Whoever reaches etcd controls the cluster. Applications join the default network, which does not lead there.
networks:
  registry: {internal: true}

volumes:
  etcd:
  n1:
  n2:
  n3:
