#!/usr/bin/env bash
# Writes the files that are made from other files.
#
#   scripts/generate.sh                              the tracked files that need neither Go nor a build
#   scripts/generate.sh --check                      changes nothing; fails if one of those is out of date
#   scripts/generate.sh go [--check]                 the Go stubs, whose generators nothing else needs
#   scripts/generate.sh commands PROGRAM [--check]   the references of commands and server options, from --help
#   scripts/generate.sh manual PROGRAM DIRECTORY     the man pages, from --help
#   scripts/generate.sh reference [DIRECTORY]        the Swift client's API reference (.build/reference)
#
# Without arguments, it writes the C, Swift and Python sources of the messages, their description for gRPC's
# reflection, the conformance vectors, and the references of metrics and alerts.
set -euo pipefail
# shellcheck source=scripts/lib/requirements.sh
source "$(dirname "$(realpath "$0")")/lib/requirements.sh"
help_if_asked "$0" "$@"

# shellcheck source=/dev/null
run() { (file=$repository/scripts/lib/generate-$1.sh && shift && source "$file"); }

case "$*" in
"" | --check)
    install_missing protoc-c:protobuf-c-compiler protoc:protobuf-compiler python3:python3
    cd "$repository"
    run proto "$@"
    run python "$@"
    python3 proto/conformance/generator "$@"
    python3 scripts/lib/manual/generate.py "$@"
    ;;
"commands "*) python3 "$repository/scripts/lib/manual/generate.py" --program "${@:2}" ;;
go | "go "* | manual | "manual "* | reference | "reference "*) run "$@" ;;
*) fail "unknown arguments: $*; see --help" ;;
esac
