apiVersion: v2
name: shardkv
description: A sharded, replicated key-value store
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
