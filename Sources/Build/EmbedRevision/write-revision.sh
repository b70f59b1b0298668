#!/bin/sh
# write-revision.sh ROOT FILE writes the Swift file that holds the revision of a working tree, unless it is up to date.
set -eu
cd "$1"
if [ -e .git ] && commit=$(git rev-parse --short=8 HEAD 2>/dev/null); then
    [ -z "$(git --no-optional-locks status --porcelain Package.swift Sources)" ] || commit=$commit.dirty
else
    commit=unknown
fi
text="/// The commit's first digits, and \`.dirty\` if the sources differ from it. It is \`unknown\` without git.
@inline(never) package func sourceRevision() -> String { \"$commit\" }"
[ "$(cat "$2" 2>/dev/null)" = "$text" ] || echo "$text" >"$2"
