# Finds the failures in the output of test suites.

logs=.build/test-logs

# log_of NAME prints the path of a job's log.
log_of() { echo "$logs/${1// /-}.log"; }

# without_passed copies its input, except the compiler's progress, and the Swift tests that have passed or been skipped.
# Lines are held until their test's outcome is known. So a test that crashes is printed too.
without_passed() {
    awk '
        /^\[[0-9]+\/[0-9]+\] |^↳ (Testing Library Version|Target Platform)/ { next }
        /^(✔|➜) / && !/ Test run with / { held = ""; has_failed = 0; next }
        /^◇ / { has_failed = 0 }
        /^◇ (Test run|Suite) / { next }
        /^✘ |^== failed: / { printf "%s", held; held = ""; has_failed = 1 }
        has_failed { print; next }
        { held = held $0 "\n" }
        END { printf "%s", held }'
}

# shorten COUNT prints at most so many lines of its input: the first that report an error, and the last.
shorten() {
    cut -c -400 | awk -v count="$1" '
        { lines[NR] = $0 }
        END {
            errors = "^(E  |✘ |FAIL|ERROR|seed [0-9]+|== failed: )|VIOLATION|Fatal error|Sanitizer"
            for (at = 1; NR > count && at <= NR - (count - shown - 1); at++) {
                if (shown < count / 3 && lines[at] ~ errors) { print lines[at]; shown++ }
            }
            if (at > 1) print "…"
            for (; at <= NR; at++) print lines[at]
        }'
}

# output_of LOG NAME prints the output of a suite's step or job.
output_of() {
    if grep -aqF "the whole log is $(log_of "$2")" "$1"; then
        cat "$(log_of "$2")"
    else
        awk -v title="== $2" 'index($0, title ": ") == 1 { is_in = 0 } is_in; $0 == title { is_in = 1 }' "$1"
    fi
}

# failed_in LOG prints the names of a suite's failed steps and jobs.
failed_in() { grep -aFxf <(sed -n 's/^== failed: /== /p' "$1") "$1" | cut -c 4-; }

# explain_failures COUNT LOG… prints the output of the steps that have failed in these suites, in about COUNT lines.
explain_failures() {
    local count=$1 log name names place places=()
    shift
    for log in "$@"; do
        mapfile -t names < <(failed_in "$log")
        # A suite that has ended early names no step.
        [ ${#names[@]} -gt 0 ] || names=("")
        for name in "${names[@]}"; do places+=("$log:$name"); done
    done
    for place in "${places[@]}"; do
        log=${place%%:*} name=${place#*:}
        echo "== failed: ${name:-a suite has ended early}; see $log"
        if [ -n "$name" ]; then output_of "$log" "$name"; else tail -n 100 "$log"; fi |
            without_passed | shorten $((count / ${#places[@]} - 1))
    done
}
