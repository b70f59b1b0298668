# The linters and type checkers. Each takes its files from git, so a new file is checked wherever it is. It needs
# requirements.sh, and runs in the repository.

# files_for CHECK PATHSPEC… prints the matching files, committed or not, except those that the check is to skip.
files_for() {
    local file
    git -c core.quotePath=false ls-files --cached --others --exclude-standard -- "${@:2}" |
        grep -vxFf <(sed -n "s/^$1  *//p" scripts/lib/unchecked.txt) |
        while IFS= read -r file; do [ ! -f "$file" ] || echo "$file"; done
}

# with_files COMMAND… passes the lines of its input to the command as arguments.
with_files() { xargs --no-run-if-empty --delimiter '\n' "$@"; }

lint_swift() { files_for swift '*.swift' | with_files swift format lint --strict --parallel --configuration .swift-format; }

lint_shell() {
    {
        files_for shell '*.sh'
        files_for shell ':!*.sh' | with_files awk '/^#!.*[ \/](ba)?sh$/ { print FILENAME } { nextfile }'
    } | with_files shellcheck -x
}

# lint_python TOOLS. The benchmarks and their harness also run on an older Python.
lint_python() {
    local older=(Benchmarks/measure Tests/Support/harness) status=0 command
    for command in check "format --check"; do
        # shellcheck disable=SC2206
        local ruff=("$1/ruff" $command --config pyproject.toml --quiet)
        files_for ruff '*.py' ':!*_pb2.py' "${older[@]/#/:!}" | in_python_client "${ruff[@]}" || status=1
        files_for ruff "${older[@]/%//*.py}" | in_python_client "${ruff[@]}" --target-version py39 || status=1
    done
    return $status
}

# The Python client's pyproject.toml configures ruff and mypy for the whole repository.
in_python_client() { sed 's|^|../../|' | with_files env -C clients/python "$@"; }

# check_python_types TOOLS checks the folders that pyproject.toml names, and then all other files that are no tests. It
# takes one folder at a time, because the names of their modules repeat.
check_python_types() {
    local status=0 files folder
    env -C clients/python "$1/mypy" || status=1
    files=$(files_for mypy '*.py' ':!Tests' ':!*/tests/*' ':!*/test_*.py' ':!clients/python/src')
    while IFS= read -r folder; do
        # A benchmark's step imports the modules of the folder above it.
        files_for mypy ":(glob)$folder/*.py" | grep -xFf <(echo "$files") |
            MYPYPATH=../../${folder%/figures} in_python_client "$1/mypy" --follow-imports silent --allow-untyped-calls || status=1
    done < <(printf %s "$files" | with_files dirname | sort -u)
    return $status
}

# A folder may have several programs, so each is checked together with the files that have no `main`. Call provide_go
# first. With -race, as in the tests, gRPC is compiled only once.
lint_go() {
    local status=0 unformatted files folder program programs shared
    unformatted=$(files_for go '*.go' | with_files gofmt -l) || status=1
    if [ -n "$unformatted" ]; then
        mapfile -t files <<<"$unformatted"
        echo "run: gofmt -w ${files[*]@Q}" >&2
        status=1
    fi
    while IFS= read -r folder; do
        mapfile -t programs < <(files_for go ":(glob)$folder/*.go" | with_files grep -l '^func main(')
        mapfile -t shared < <(files_for go ":(glob)$folder/*.go" | with_files grep -L '^func main(')
        [ ${#programs[@]} -gt 0 ] || go vet -race "${shared[@]}" || status=1
        for program in "${programs[@]}"; do go vet -race "$program" "${shared[@]}" || status=1; done
    done < <(files_for go '*.go' | with_files dirname | sort -u)
    return $status
}

# The C client's Makefile has stricter options, and generates headers that its files need.
lint_c() {
    local includes
    mapfile -t includes < <(files_for c '*/include/*.h' | with_files dirname | sort -u)
    # shellcheck disable=SC2046
    files_for c '*.c' '*/shim.h' ':!*.pb-c.c' ':!clients/c/src' ':!clients/c/tests' ':!clients/c/examples' |
        with_files --max-args 1 cc -x c -c -O1 -o /dev/null -Wall -Wextra -Werror "${includes[@]/#/-I}" \
            $(pkg-config --cflags luajit)
}
