# Runs commands side by side, each with a log of its own. It prints their progress, their runners' summaries and their
# failures, and leaves the rest in the logs. It needs requirements.sh.

# shellcheck source=scripts/lib/failures.sh
source "$(dirname "${BASH_SOURCE[0]}")/failures.sh"

# More jobs than cores would starve the servers that the tests start.
max_jobs=$(nproc)
poll_seconds=0.2 progress_seconds=15
# By the job's name: the process of each running job, and of those that count towards max_jobs.
declare -A running_jobs=() counted_jobs=() job_starts=() job_seconds=() job_cpu_seconds=()
ended_jobs=()

# with_cpu_time FILE COMMAND… runs a command, and then writes the output of `times` to the file.
with_cpu_time() (
    : >"$1"
    # shellcheck disable=SC2064
    trap "times >$(printf %q "$(realpath "$1")")" EXIT
    ("${@:2}")
)

# cpu_seconds FILE prints the sum of the times in that output: those of a shell and of all processes that it has
# awaited.
cpu_seconds() {
    tr , . <"$1" | awk '{ for (at = 1; at <= NF; at++) { split($at, part, /[ms]/); sum += 60 * part[1] + part[2] } }
        END { printf "%.0f", sum }'
}

# start_background_job NAME COMMAND… starts a job at once. It must have a low priority, as max_jobs does not count it.
# If the script exits first, the command and its children are terminated.
start_background_job() {
    mkdir -p "$logs"
    echo "== $1"
    set -m
    with_cpu_time "$(log_of "$1").cpu" "${@:2}" >"$(log_of "$1")" 2>&1 </dev/null &
    running_jobs[$1]=$!
    set +m
    job_starts[$1]=$SECONDS
    trap 'kill -- "${running_jobs[@]/#/-}" 2>/dev/null || true' EXIT
}

# start_job NAME COMMAND… starts a job as soon as fewer than max_jobs are running.
start_job() {
    while [ ${#counted_jobs[@]} -ge "$max_jobs" ]; do poll_jobs; done
    start_background_job "$@"
    counted_jobs[$1]=${running_jobs[$1]}
}

# run_job NAME COMMAND… runs a job with only background jobs next to it, and waits for it.
run_job() {
    await_jobs
    start_job "$@"
    await_jobs
}

# await_jobs waits for all jobs, except background jobs.
await_jobs() { while [ ${#counted_jobs[@]} -gt 0 ]; do poll_jobs; done; }

await_job() { while [ -n "${running_jobs[$1]:-}" ]; do poll_jobs; done; }

has_failed() { grep -qxF "$1" <(printf '%s\n' "${failed_steps[@]}"); }

# require_jobs NAME… waits for these jobs, and ends the script if one has failed.
require_jobs() {
    local name
    for name in "$@"; do
        await_job "$name"
        if has_failed "$name"; then finish || exit; fi
    done
}

# poll_jobs reports the jobs that have ended, and from time to time the progress of the others.
poll_jobs() {
    local name status
    sleep "$poll_seconds"
    for name in "${!running_jobs[@]}"; do
        if kill -0 "${running_jobs[$name]}" 2>/dev/null; then continue; fi
        status=0
        wait "${running_jobs[$name]}" || status=$?
        # A test that has crashed may have left servers behind.
        kill -- "-${running_jobs[$name]}" 2>/dev/null || true
        unset "running_jobs[$name]" "counted_jobs[$name]"
        ended_jobs+=("$name")
        job_seconds[$name]=$((SECONDS - ${job_starts[$name]}))
        job_cpu_seconds[$name]=$(cpu_seconds "$(log_of "$name").cpu")
        report_job "$name" "$status"
        last_report=$SECONDS
    done
    if [ $((SECONDS - ${last_report:=$SECONDS})) -ge "$progress_seconds" ]; then
        show_progress
        last_report=$SECONDS
    fi
}

# report_job NAME STATUS
report_job() {
    if [ "$2" -eq 0 ]; then
        echo "== $1: ${job_seconds[$1]} s"
    else
        echo "== $1: ${job_seconds[$1]} s, exit code $2; the whole log is $(log_of "$1")"
        without_passed <"$(log_of "$1")"
        failed_steps+=("$1")
    fi
}

# summarize_jobs prints each job's duration, CPU time and skipped tests, and the closing lines of Swift Testing, pytest,
# unittest and the C tests. It fails if a job or a step has failed.
summarize_jobs() {
    local name count durations
    mkdir -p "$logs"
    local summaries='^(✔|✘) Test run with|^[0-9]+ (passed|failed|skipped)|^Ran [0-9]+ test|[0-9] tests passed$'
    times >"$logs/$$.cpu"
    printf '\nSummary after %s s, and %s s of CPU\n' $SECONDS "$(cpu_seconds "$logs/$$.cpu")"
    rm "$logs/$$.cpu"
    for name in "${ended_jobs[@]}"; do
        count=$(grep -acE '^➜ Test .*SHARDKV_TEST_TIER' "$(log_of "$name")") || count=""
        durations="${job_seconds[$name]} s, ${job_cpu_seconds[$name]} s of CPU"
        echo "-- $name ($durations${count:+; $count of its tests are left to a later tier})"
        grep -aE "$summaries|^SKIPPED |^➜ " "$(log_of "$name")" | grep -av SHARDKV_TEST_TIER || true
    done
    finish
}

# show_progress prints how far each job is: by the latest count of SwiftPM or pytest, or by the tests that have passed.
show_progress() {
    local name log count line=""
    for name in "${!running_jobs[@]}"; do
        log=$(log_of "$name")
        count=$(tail -n 3 "$log" | grep -aoE '^\[[0-9]+/[0-9]+\]|\[ *[0-9]+%\]$' | tail -n 1) ||
            count="[$(grep -ac '^✔ Test ' "$log") tests]" || count=""
        line+="${line:+; }$name${count:+ $count}"
    done
    echo "   after $SECONDS s: $line"
}
