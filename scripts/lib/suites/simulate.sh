# Runs the deterministic simulation of whole clusters under faults, and checks their histories.
#
#   scripts/test.sh simulate [--histories N | --minutes M] [--seed S] [--jobs J] [--result PAGE] [--verbose]
#   scripts/test.sh simulate --repairs [--histories N] [--seed S] [--verbose]
#   scripts/test.sh simulate --each-rule [--histories N]
#   scripts/test.sh simulate --unsafe-off RULE …
#   scripts/test.sh simulate --replay TRACE [--verbose] [--shrink-seconds T]
#   scripts/test.sh simulate --coverage …
#
# Each history runs real nodes and the state machines of the client in one thread, on a simulated network, registry and
# clock: messages are delayed, lost and duplicated, links cut, processes paused, crashed and restarted, maps changed
# (docs/internals/testing.md). The seed decides all of it: the same one gives the same history, to the last message.
#
# --minutes M runs the seeds from S on until that time is over. --jobs J histories run at a time, --verbose tells
# everything that happens, and --unsafe-off RULE makes the servers break a rule.
# --repairs runs only the part of each history in which a cluster loses writes and is repaired from its backups.
# --each-rule disables each rule in turn and exits with 1 if the check does not notice it in N histories. It skips the
# rules that only a scripted test exercises.
#
# The summary counts the operations, the faults, and the checks of each promise. A history with a violation prints its
# seed, and the exit code is 1. The first one is then shrunk for at most T seconds, to a trace of its necessary faults
# and calls, which --replay runs. --result writes the totals to a Markdown file.
#
# --coverage comes first. It prints the share of the executable lines of KVRedisCommands, KVRedisKeys, KVRedisPort and
# KVAdmin that the histories have run. In .build/coverage, files.txt has the share of each file, and lines.txt the count
# of each line.

revision=$(revision)
install_missing
[[ " $* " != *" --unsafe-off"* && " $* " != *" --each-rule "* ]] || export SHARDKV_ABLATIONS=1
if [ "${1:-}" != --coverage ]; then
    simulate=$(release_build Simulate)
    cd "$caller"
    exec "$simulate" --revision "$revision" "$@"
fi

shift
export SHARDKV_COVERAGE="KVRedisCommands KVRedisKeys KVRedisPort KVAdmin"
folder=$repository/.build/coverage
simulate=$(release_build Simulate)
cd "$caller"
rm -f "$folder"/*.profraw
check env LLVM_PROFILE_FILE="$folder/%p.profraw" "$simulate" --revision "$revision" "$@"

# Only the tools of Swift's own toolchain are sure to read its profiles.
tools=$(dirname "$(realpath "$(command -v swiftc)")")
[ -x "$tools/llvm-cov" ] || tools=$(dirname "$(command -v llvm-cov)")
"$tools/llvm-profdata" merge "$folder"/*.profraw -o "$folder/histories.profdata"
profile=("$simulate" --instr-profile "$folder/histories.profdata")
"$tools/llvm-cov" report "${profile[@]}" >"$folder/files.txt"
"$tools/llvm-cov" show "${profile[@]}" >"$folder/lines.txt"
for module in $SHARDKV_COVERAGE; do
    "$tools/llvm-cov" report "${profile[@]}" "$repository"/Sources/*/"$module"/ |
        awk -v module="$module" '$1 == "TOTAL" { print module ": " $8 - $9 " of " $8 " lines, " $10 }'
done
finish
