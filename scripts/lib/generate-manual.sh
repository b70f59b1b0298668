# Writes the manual pages of the program, made of what its --help says: shardkv.1, and shardkv-COMMAND.1 for each
# command.

[ $# -eq 2 ] || fail "usage: scripts/generate.sh manual PROGRAM DIRECTORY"
program=$1
directory=$2
version=$("$program" --version)

# Escapes lines, so that man reads none of them as a formatting command.
verbatim() { sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/^[.']/\\\\\&&/"; }

# The names in the list of subcommands that a help text has.
subcommands() { sed -n '/^[A-Z ]*SUBCOMMANDS:/,/^$/s/^  \([a-z][a-z-]*\)\( .*\)\{0,1\}$/\1/p'; }

section() { # TITLE COMMAND…
    printf '.SH "%s"\n.nf\n' "$1"
    shift
    "$program" "$@" --help | verbatim
    echo .fi
}

page() { # NAME COMMAND…
    local name=$1 part summary
    shift
    summary=$("$program" "$@" --help | sed -n '1s/^OVERVIEW: \(.*[^.]\)\.*$/\1/p' | verbatim)
    printf '.TH "%s" 1 "" "%s" "User Commands"\n' "${name^^}" "$version"
    printf '.SH NAME\n%s \\- %s\n' "${name//-/\\-}" "$summary"
    section DESCRIPTION "$@"
    [ $# -gt 0 ] || return 0
    for part in $("$program" "$@" --help | subcommands); do section "shardkv $* $part" "$@" "$part"; done
    printf '.SH "SEE ALSO"\n.BR shardkv (1)\n'
}

mkdir -p "$directory"
page shardkv >"$directory/shardkv.1"
for command in $("$program" --help | subcommands); do
    page "shardkv-$command" "$command" >"$directory/shardkv-$command.1"
done
