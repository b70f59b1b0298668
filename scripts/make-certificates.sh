#!/bin/sh
# Another name for shardkv setup certificates. SHARDKV_BINARY names the program.
exec "${SHARDKV_BINARY:-$(dirname "$0")/../.build/release/shardkv}" setup certificates "$@"
