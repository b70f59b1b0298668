# Checks the format of all code, the Python types, the shell scripts and the .proto files, and that the generated
# sources are current. Also checks all links in the documents, all mentions of their pages, the files of the
# publishing checklist, and the Helm chart's values. A check reads every file of its language, except those that
# scripts/lib/unchecked.txt lists for it.
#
#   scripts/test.sh lint
#
# The generated sources are compared with the output of this host's generators. They were made with Debian 12's.

[ $# -eq 0 ] || refuse_arguments "$@"
# shellcheck source=scripts/lib/linters.sh
source "$repository/scripts/lib/linters.sh"

step "linters"
install_missing git:git cc:gcc
provide_python
tools=$PWD/.build/python/bin

step "Swift format"
check lint_swift

step "shell scripts"
if install_optional shellcheck:shellcheck; then check lint_shell; fi

step "proto files and generated sources"
check "$tools/buf" lint proto
check scripts/generate.sh --check

step "links"
check "$tools/python" -m pytest --quiet -p no:asyncio -p no:cacheprovider scripts/lib/manual
check "$tools/python" scripts/lib/manual/links.py

step "Helm chart"
provide_helm
check "${pytest[@]}" Tests/Process/Hosts/test_chart.py

step "Python format and types"
check lint_python "$tools"
check check_python_types "$tools"

step "Go and C"
provide_go
check lint_go
check lint_c
finish
