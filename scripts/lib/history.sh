# Checks out earlier releases from git's history, for the tests of an upgrade. It needs no tag.

# The commit of 0.5.0.
# shellcheck disable=SC2034
last_release=7e05019054574eaaece60226bdae5e0a896b31a6

# check_out REVISION FOLDER makes the folder a checkout of that revision, and keeps the builds in it.
check_out() {
    local commit is_shallow
    [ -e "$repository/.git" ] ||
        fail "the older release comes from git's history, and this folder has none; run this in a clone"
    install_missing git:git
    is_shallow=$(git -C "$repository" rev-parse --is-shallow-repository)
    if ! commit=$(git -C "$repository" rev-parse --verify --quiet "$1^{commit}"); then
        ! $is_shallow || fail "this shallow clone lacks $1; run: git fetch --unshallow"
        fail "git has no revision $1"
    fi
    git init --quiet "$2"
    git -C "$2" fetch --quiet --depth 1 "$repository" "$commit"
    git -C "$2" checkout --quiet --force --detach "$commit"
}
