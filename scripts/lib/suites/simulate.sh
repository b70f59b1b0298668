# Runs the deterministic simulation of whole clusters under faults, and checks their histories.
#
#   scripts/test.sh simulate [--histories N | --minutes M] [--seed S] [--jobs J] [--result PAGE] [--verbose]
#   scripts/test.sh simulate --each-rule [--histories N]
#   scripts/test.sh simulate --unsafe-off RULE …
#   scripts/test.sh simulate --replay TRACE [--verbose] [--shrink-seconds T]
#
# Each history runs real nodes and the state machines of the client in one thread, on a simulated network, registry and
# clock: messages are delayed, lost and duplicated, links cut, processes paused, crashed and restarted, maps changed
# (docs/testing.md). The seed decides all of it: the same one gives the same history, to the last message.
#
# --minutes M runs the seeds from S on until that time is over. --jobs J histories run at a time, --verbose tells
# everything that happens, and --unsafe-off RULE makes the servers break a rule.
# --each-rule disables each rule in turn and exits with 1 if the check does not notice it in N histories. It skips the
# rules that only a scripted test exercises.
#
# The summary counts the operations, the faults, and the checks of each promise. A history with a violation prints its
# seed, and the exit code is 1. The first one is then shrunk for at most T seconds, to a trace of its necessary faults
# and calls, which --replay runs. --result adds a row to a Markdown file.

install_missing
[[ " $* " != *" --unsafe-off"* && " $* " != *" --each-rule "* ]] || export SHARDKV_ABLATIONS=1
simulate=$(release_build Simulate)
cd "$caller"
exec "$simulate" --revision "$(revision)" "$@"
