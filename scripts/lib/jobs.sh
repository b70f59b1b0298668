# Runs commands side by side, each with a log of its own. It prints their progress, their runners' summaries and their
# failures, and leaves the rest in the logs. It needs requirements.sh.

# shellcheck source=scripts/lib/failures.sh
source "$(dirname "${BASH_SOURCE[0]}")/failures.sh"

# More jobs would only make each of them slower, and starve the servers that the tests start.
max_jobs=4
progress_seconds=15
declare -A job_names=() job_starts=()

# start_job NAME COMMAND… runs a command in the background, as soon as fewer than max_jobs are running.
start_job() {
    await_jobs $((max_jobs - 1))
    mkdir -p "$logs"
    echo "== $1"
    beside "$(log_of "$1")" "${@:2}"
    job_names[$job]=$1
    job_starts[$job]=$SECONDS
}

# await_jobs [COUNT] reports each job as it ends, until at most COUNT are left. `finish` names those that have failed.
await_jobs() {
    local pid status shown=$SECONDS
    while [ ${#job_names[@]} -gt "${1:-0}" ]; do
        sleep 0.2
        for pid in "${!job_names[@]}"; do
            if kill -0 "$pid" 2>/dev/null; then continue; fi
            status=0
            wait "$pid" || status=$?
            report_job "${job_names[$pid]}" "$status" $((SECONDS - job_starts[$pid]))
            unset "job_names[$pid]"
            shown=$SECONDS
        done
        if [ $((SECONDS - shown)) -ge "$progress_seconds" ]; then
            show_progress
            shown=$SECONDS
        fi
    done
}

# report_job NAME STATUS SECONDS
report_job() {
    if [ "$2" -eq 0 ]; then
        echo "== $1: $3 s"
        summary_of "$1"
    else
        echo "== $1: $3 s, exit code $2; the whole log is $(log_of "$1")"
        without_passed <"$(log_of "$1")"
        failed_steps+=("$1")
    fi
}

# summary_of NAME prints the closing lines of Swift Testing, pytest, unittest and the C tests.
summary_of() {
    local summaries='^(✔|✘) Test run with|^[0-9]+ passed|^Ran [0-9]+ test|^OK( |$)|: [0-9]+ tests passed$'
    grep -aE "$summaries" "$(log_of "$1")" || true
}

# show_progress prints how far each job is: by the latest count of SwiftPM or pytest, or by the tests that have passed.
show_progress() {
    local pid log count line=""
    for pid in "${!job_names[@]}"; do
        log=$(log_of "${job_names[$pid]}")
        count=$(grep -aoE '^\[[0-9]+/[0-9]+\]|\[ *[0-9]+%\]$' "$log" | tail -n 1) ||
            count="[$(grep -ac '^✔ Test ' "$log") tests]" || count=""
        line+="${line:+, }${job_names[$pid]}${count:+ $count}"
    done
    echo "   after $SECONDS s: $line"
}
