# Rolls the reference cluster from the last release to the present program, back, and forward again. The drill's load
# uses the Python clients of both, at half of the capacity that the run measures first. Nodes are killed and lose their
# power while their versions are mixed. It fails if a write is lost, a read is stale, or a call of those clients fails
# outside the faults (docs/internals/testing.md). Continuous backups run throughout, and each program restores them.
# With the last release, it first runs the Redis and recovery tests that are marked `upgrade`.
#
#   scripts/test.sh upgrade [REVISION] [--programs OLD NEW] [OPTION…]
#
# REVISION is the last release by default. Its program is built in .build/upgrade, and its client is taken from there.
# --programs takes programs that are built already; OLD must be that of REVISION.
# The options are --small, --size, --clients, --shards, --threads and --result of the drill.

# shellcheck source=scripts/lib/history.sh
source "$repository/scripts/lib/history.sh"

revision=$last_release
if [[ ${1:--} != -* ]]; then
    revision=$1
    shift
fi
old=
if [ "${1:-}" = --programs ]; then
    cd "$caller"
    if [ ! -x "${2:-}" ] || [ ! -x "${3:-}" ]; then fail "--programs needs two programs; see --help"; fi
    old=$(realpath "$2")
    SHARDKV_BINARY=$(realpath "$3")
    shift 3
    cd "$repository"
fi

tree=$repository/.build/upgrade
check_out "$revision" "$tree"
commit=$(git -C "$tree" rev-parse HEAD)

if [ -z "$old" ]; then
    step "build of ${commit:0:8}"
    old=$(repository=$tree release_build shardkv)
    step "build of the present sources"
    provide_server
    step
fi
new=$SHARDKV_BINARY
version=$("$old" --version)
[[ $version = *"${commit:0:8}"* ]] || fail "the older program is $version, but the older client that of ${commit:0:8}"
[ "$("$new" --version)" != "$version" ] || fail "both programs are $version, so there is nothing to upgrade"

if [ "$commit" = "$last_release" ]; then
    step "tests with the last release"
    SHARDKV_BINARY=$new SHARDKV_OLDER_BINARY=$old check scripts/test.sh redis -m upgrade
    SHARDKV_BINARY=$new SHARDKV_OLDER_BINARY=$old check scripts/test.sh recovery -m upgrade
fi

step "upgrade and rollback"
cd "$caller"
SHARDKV_BINARY=$old check "$repository/scripts/test.sh" drill \
    --upgrade-to="$new" --older-client="$tree/clients/python/src" "$@"
finish
