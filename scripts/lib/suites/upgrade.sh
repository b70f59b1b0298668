# Rolls the reference cluster from an older program to the present one and back, under the drill's load. Then it
# upgrades again, and raises the cluster's format. It fails if a call fails, or a write is lost.
#
#   scripts/test.sh upgrade REVISION [OPTION…]
#   scripts/test.sh upgrade --programs OLD NEW [OPTION…]
#
# The first form makes two release builds in .build/upgrade: of REVISION, and of the files that git tracks here, with
# their newest format raised by one. The second takes programs that are built already; NEW must have a newer format.
# The options are --small, --size, --clients, --rate, --shards, --threads and --result of the drill.

work=$repository/.build/upgrade
cd "$caller"

# check_out COMMIT and build NAME share one build folder, so that the second build is a short one.
check_out() {
    [ -d "$work/tree" ] || git clone --quiet --shared --no-checkout "$repository" "$work/tree"
    git -C "$work/tree" checkout --quiet --force --detach "$1"
}
build() {
    local command=(swift build -c release --product shardkv --package-path "$work/tree")
    "${command[@]}" >&2
    cp "$("${command[@]}" --show-bin-path)/shardkv" "$work/$1"
}

case ${1:-} in
--programs)
    if [ ! -x "${2:-}" ] || [ ! -x "${3:-}" ]; then fail "--programs needs two programs; see --help"; fi
    old=$(realpath "$2") new=$(realpath "$3")
    shift 3
    ;;
"" | -*) fail "name a revision, or two programs; see --help" ;;
*)
    revision=$(git -C "$repository" rev-parse --verify --quiet "$1^{commit}") || fail "git has no revision $1"
    shift
    install_missing git:git
    step "build of $revision"
    check_out "$revision"
    build old
    step "build of the present sources, with a raised format"
    check_out "$(git -C "$repository" rev-parse HEAD)"
    git -C "$repository" diff --binary HEAD | git -C "$work/tree" apply --index --allow-empty
    sed -i 's/static let newest = .*/& + 1/' "$work/tree/Sources/Node/KVDiskLog/DataFormat.swift"
    build new
    step
    old=$work/old new=$work/new
    ;;
esac
SHARDKV_BINARY=$old exec "$repository/scripts/test.sh" drill --upgrade-to "$new" "$@"
