# Shared by the other scripts: build options, and functions that install dependencies.

repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")

# CI sets SHARDKV_STRICT=1, which turns compiler warnings and missing optional tools into errors.
is_strict() { [ "${SHARDKV_STRICT:-}" = 1 ]; }

# All debug builds use these options, because SwiftPM rebuilds everything when they change.
compiler_options=(-debug-info-format none)
if is_strict; then compiler_options+=(-Xswiftc -warnings-as-errors); fi
# The toolchain's lld links faster than gold. SwiftPM needs an index to find tests, but none of the system's modules.
compiler_options+=(-Xswiftc -use-ld=lld -Xswiftc -index-ignore-system-modules)
# Compiling each module in one process saves about a quarter of the CPU time. An edit then recompiles its whole module.
for option in -wmo -disable-batch-mode -no-emit-module-separately-wmo -num-threads "$(getconf _NPROCESSORS_ONLN)"; do
    compiler_options+=(-Xswiftc "$option")
done
# With ADDRESS_SANITIZER defined, the server's own allocators tell the sanitizer which memory is free.
# shellcheck disable=SC2034
address_sanitizer_options=(--sanitize address -Xswiftc -DADDRESS_SANITIZER)

# Tests use OpenSSL's defaults. A host's configuration may prefer a key exchange that costs many times as much CPU.
with_default_tls=(env OPENSSL_CONF=/dev/null)
# shellcheck disable=SC2034
pytest=("${with_default_tls[@]}" "$repository/.build/python/bin/pytest" --quiet -rsfE)
# shellcheck disable=SC2034
grpc_python_path=$repository/.build/tools/grpc-stubs:$repository/examples/grpc

# step NAME prints the duration of the previous step, and begins the next one. Without a name it only ends one.
step() {
    if [ -n "${step_name:-}" ]; then echo "== $step_name: $((SECONDS - step_began)) s" >&2; fi
    step_name=${1:-} step_began=$SECONDS
    if [ -n "$step_name" ]; then echo "== $step_name" >&2; fi
}

# check COMMAND… runs tests. If they fail, the script goes on, and `finish` names their step and fails.
failed_steps=()
check() { "$@" || failed_steps+=("${step_name:-$*}"); }

finish() {
    step ""
    [ ${#failed_steps[@]} -gt 0 ] || return 0
    printf '== failed: %s\n' "${failed_steps[@]}" >&2
    return 1
}

# when_idle COMMAND… runs a part of a job in the CPU time that all other processes leave. Linux shares the CPU equally
# among sessions, and each server of a test has its own. So the command needs a session of low priority. The
# command may be an exported function.
when_idle() (
    # shellcheck disable=SC2016
    setsid nice -n 19 bash -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; source "$0"; "$@"' \
        "$repository/scripts/lib/requirements.sh" "$@" <&0 &
    # This shell's own kill would signal the group in which it has started the command.
    trap 'bash -c "kill -- -$!"' TERM
    wait $!
)

fail() {
    echo "error: $*" >&2
    exit 1
}

[[ ${SHARDKV_STRICT:-} =~ ^[01]?$ ]] || fail "SHARDKV_STRICT must be 0 or 1"
[[ ${SHARDKV_ABLATIONS:-} =~ ^[01]?$ ]] || fail "SHARDKV_ABLATIONS must be 0 or 1"

# install_missing COMMAND:PACKAGE… installs the Debian packages whose command is missing, and what every build needs.
install_missing() {
    command -v swift >/dev/null || fail "Swift is missing; get 6.3 or later from https://www.swift.org/install/linux/"
    local requirement missing=()
    for requirement in pkg-config:pkg-config "$@"; do
        command -v "${requirement%%:*}" >/dev/null || missing+=("${requirement#*:}")
    done
    pkg-config --exists libprotobuf-c 2>/dev/null || missing+=(libprotobuf-c-dev)
    pkg-config --exists libedit 2>/dev/null || missing+=(libedit-dev)
    pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
    pkg-config --exists libnghttp2 2>/dev/null || missing+=(libnghttp2-dev)
    pkg-config --exists zlib 2>/dev/null || missing+=(zlib1g-dev)
    pkg-config --exists luajit 2>/dev/null || missing+=("$(luajit_package)")
    [ -e /usr/include/lua5.1/lua-cjson.h ] || missing+=(lua-cjson-dev)
    [ ${#missing[@]} -eq 0 ] || install_packages "${missing[@]}"
}

# install_optional COMMAND:PACKAGE… installs the missing packages if that needs no password. Otherwise it prints a
# notice and returns 1, or in CI ends the script.
install_optional() {
    local requirement missing=()
    for requirement in "$@"; do
        command -v "${requirement%%:*}" >/dev/null || missing+=("${requirement#*:}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    if [ "$(id -u)" -eq 0 ] || sudo --non-interactive true 2>/dev/null; then
        (install_packages "${missing[@]}") && return 0
    fi
    ! is_strict || fail "install ${missing[*]}; with SHARDKV_STRICT=1 no check is skipped for a missing tool"
    echo "SKIPPED the checks that need these packages, which could not be installed: ${missing[*]}" >&2
    return 1
}

# Debian has two builds of LuaJIT, which conflict. This prints the package with the headers of the one that is in use.
luajit_package() {
    case $(dpkg-query --show --showformat '${db:Status-Status} ' libluajit2-5.1-2 libluajit2-5.1-common 2>/dev/null) in
    installed* | *" installed"*) echo libluajit2-5.1-dev ;;
    *) echo libluajit-5.1-dev ;;
    esac
}

# install_packages PACKAGE… installs Debian packages, unless that would remove another.
install_packages() {
    command -v apt-get >/dev/null || fail "missing: $*; install the equivalent packages for your system"
    echo "installing $*" >&2
    as_root apt-get update -qq >&2
    as_root apt-get install -qq -y --no-remove --no-install-recommends "$@" >&2 ||
        fail "cannot install $*; no package was removed. See apt's message above, and install them by hand"
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    else
        command -v sudo >/dev/null || fail "sudo is not available; run this as root: ${*@Q}"
        sudo "$@"
    fi
}

# provide COMMAND PACKAGE… puts a program that tests start into .build/tools: the installed one, or the one of Debian's
# packages, the first of which has it. Installing them would start services on this machine.
provide() {
    local tools=.build/tools command=$1 installed package
    shift
    [ ! -x "$tools/usr/bin/$command" ] || return 0
    mkdir -p "$tools/usr/bin"
    if installed=$(command -v "$command"); then
        ln -sf "$installed" "$tools/usr/bin/$command"
        return 0
    fi
    command -v apt-get >/dev/null || fail "$command is missing; install it with your system's package manager"
    echo "unpacking $* into $tools" >&2
    (
        cd "$tools" || exit
        if ! apt-get download -qq "$@" 2>/dev/null; then
            # The system's package lists are missing or stale. Updating private ones needs no root.
            mkdir -p apt/lists/partial
            apt=(apt-get -qq -o "Dir::State::Lists=$PWD/apt/lists" -o "Dir::Cache=$PWD/apt")
            "${apt[@]}" update >&2
            "${apt[@]}" download "$@" >&2
        fi
        for package in "$@"; do
            dpkg -x "$package"_*.deb .
            rm "$package"_*.deb
        done
    )
}

provide_etcd() { provide etcd etcd-server; }

# provide_haproxy also unpacks the libraries that a small system lacks. Their folder must be in LD_LIBRARY_PATH.
provide_haproxy() {
    provide haproxy haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1
    [ -x .build/tools/usr/bin/haproxy ] || ln -sf ../sbin/haproxy .build/tools/usr/bin/haproxy
}

# provide_helm takes Helm from conda-forge, because Debian lacks it. Without micromamba, the chart's tests need a Helm
# on the PATH.
provide_helm() {
    local tools=$repository/.build/tools
    [ ! -x "$tools/usr/bin/helm" ] && command -v micromamba >/dev/null || return 0
    micromamba create --quiet --yes --prefix "$tools/helm" --channel conda-forge kubernetes-helm=4.2 >&2
    mkdir -p "$tools/usr/bin"
    ln -sf ../../helm/bin/helm "$tools/usr/bin/helm"
}

# install_python sets base_python. It prefers the system's interpreter, which is usually better optimized than one that
# a version manager has compiled.
install_python() {
    base_python=/usr/bin/python3
    "$base_python" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && return 0
    base_python=python3
    python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "the tests need Python 3.11 or later"
}

# provide_python [core] makes the virtual environment .build/python, with the Python client and the pinned packages of
# Tests/requirements: all of them, or only those of the core tier.
provide_python() {
    local tier=${1:-all} inputs=(Tests/requirements/*.txt clients/python/pyproject.toml)
    local install=(.build/python/bin/pip install --quiet --disable-pip-version-check --no-compile)
    cat "${inputs[@]}" | cmp -s - ".build/python/installed-$tier" && return 0
    install_python
    [ -x .build/python/bin/pip ] || "$base_python" -m venv .build/python
    "${install[@]}" --requirement "Tests/requirements/$tier.txt"
    "${install[@]}" --no-build-isolation --editable clients/python
    cat "${inputs[@]}" >".build/python/installed-$tier"
}

# provide_redis_server makes Debian's Redis available to the harness. Most tests prefer a Valkey on the PATH.
provide_redis_server() {
    # The package redis-server would start a service. Its program is only a link to one of redis-tools.
    install_missing redis-check-rdb:redis-tools
    mkdir -p .build/tools/usr/bin
    ln -sf "$(command -v redis-check-rdb)" .build/tools/usr/bin/redis-server
}

# provide_grpc_stubs generates the Python stubs as docs/guides/grpc.md describes. Call provide_python first.
provide_grpc_stubs() {
    local stubs=.build/tools/grpc-stubs inputs=(proto/{kv,admin}.proto Tests/requirements/core.txt)
    cat "${inputs[@]}" | cmp -s - $stubs/python-inputs && return 0
    mkdir -p $stubs
    .build/python/bin/python -m grpc_tools.protoc -I proto --python_out=$stubs --grpc_python_out=$stubs \
        kv.proto admin.proto
    cat "${inputs[@]}" >$stubs/python-inputs
}

provide_grpc_ruby() {
    install_missing protoc:protobuf-compiler ruby:ruby grpc_ruby_plugin:protobuf-compiler-grpc
    dpkg -s ruby-grpc >/dev/null 2>&1 || install_packages ruby-grpc
}

# provide_go lets Go find clients/go as "shardkv", and gRPC in Debian's packages. So it needs no module proxy.
provide_go() {
    local packages=(golang-google-grpc-dev golang-github-golang-protobuf-1-5-dev)
    install_missing go:golang-go cc:gcc
    dpkg -s "${packages[@]}" >/dev/null 2>&1 || install_packages "${packages[@]}"
    mkdir -p .build/go/src
    ln -sfn ../../../clients/go .build/go/src/shardkv
    export GO111MODULE=off GOPATH=$PWD/.build/go:/usr/share/gocode
}

provide_phpredis() {
    install_missing php:php-cli
    dpkg -s php-redis >/dev/null 2>&1 || install_packages php-redis
}

# provide_redis_libraries installs phpredis. Only Debian unstable has node-redis 4.6, and go-redis 9, which needs the Go
# of Debian 13. It unpacks those into .build/tools/redis-libraries, and leaves the system's apt configuration alone.
provide_redis_libraries() (
    set -e
    install_missing node:nodejs
    provide_phpredis
    mkdir -p .build/tools/redis-libraries/lists/partial
    cd .build/tools/redis-libraries
    [ ! -d usr ] || return 0
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    printf 'deb [signed-by=%s] http://deb.debian.org/debian %s main\n' $keyring trixie $keyring sid >sources.list
    apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD")
    "${apt[@]}" update
    "${apt[@]}" download golang-{1.24-{go,src},github-{cespare-xxhash,dgryski-go-rendezvous}-dev}/trixie \
        golang-github-redis-go-redis-dev node-{redis,generic-pool,yallist}/sid
    for package in *.deb; do dpkg -x "$package" .; done
    # Without modules, the version in an import path must be a folder.
    ln -sfn . usr/share/gocode/src/github.com/redis/go-redis/v9
    ln -sfn . usr/share/gocode/src/github.com/cespare/xxhash/v2
)

# provide_grpc_example compiles the C++ example of docs/guides/grpc.md, as .build/tools/grpc-stubs/example.
provide_grpc_example() {
    local stubs=.build/tools/grpc-stubs plugin libraries
    [[ examples/grpc/example.cc -nt $stubs/example || proto/kv.proto -nt $stubs/example ]] || return 0
    install_missing protoc:protobuf-compiler grpc_cpp_plugin:protobuf-compiler-grpc g++:g++
    pkg-config --exists grpc++ || install_packages libgrpc++-dev libprotobuf-dev
    mkdir -p $stubs
    plugin=$(command -v grpc_cpp_plugin)
    protoc -I proto --cpp_out=$stubs --grpc_out=$stubs --plugin=protoc-gen-grpc="$plugin" kv.proto
    read -ra libraries < <(pkg-config --cflags --libs grpc++ protobuf)
    g++ -I $stubs -o $stubs/example examples/grpc/example.cc $stubs/kv.*.cc "${libraries[@]}"
}

# release_build PRODUCT [OPTION…] makes a release build, and prints the program's path. With SHARDKV_ABLATIONS=1 it
# has the switches that disable rules, and with SHARDKV_COVERAGE it counts lines. Each has its own build folder.
release_build() {
    local build=(swift build --package-path "$repository" -c release --product "$@")
    [ "$1" = shardkv ] || build=(env SHARDKV_TARGETS="$1" "${build[@]}")
    if [ -n "${SHARDKV_COVERAGE:-}" ]; then
        build+=(--scratch-path "$repository/.build/coverage")
    elif [ "${SHARDKV_ABLATIONS:-}" = 1 ]; then
        build+=(--scratch-path "$repository/.build/ablations")
    fi
    "${build[@]}" >&2 && echo "$("${build[@]}" --show-bin-path)/$1"
}

# provide_server [OPTION…] exports SHARDKV_BINARY. If that is not set, it makes a release build.
provide_server() {
    [ -n "${SHARDKV_BINARY:-}" ] || SHARDKV_BINARY=$(release_build shardkv "$@")
    export SHARDKV_BINARY
}

# revision prints the checkout's commit, or "unknown" in a source archive. It fails if git cannot read the checkout.
revision() {
    if [ -e "$repository/.git" ]; then
        git -C "$repository" describe --always --dirty --exclude '*' || fail "git cannot read the revision; see above"
    else
        echo unknown
    fi
}

# seed_of_sources prints a number that follows from the files in Sources. So each change of them tries new seeds, and a
# second run the same ones, with or without git.
seed_of_sources() {
    local digest
    digest=$(cd "$repository" && find Sources -type f -print0 | LC_ALL=C sort -z | xargs -0 cat | sha256sum) || return
    echo $((16#${digest:0:8}))
}

provide_prometheus() {
    provide prometheus prometheus
    provide promtool prometheus
}

# help_if_asked FILE "$@" prints the comment at the head of a script, and exits, if --help or -h is among the arguments
# before any --.
help_if_asked() {
    local file=$1 argument
    shift
    for argument in "$@"; do
        case $argument in
        --) return 0 ;;
        -h | --help)
            sed -n '/^#!/d; /^#/!q; s/^# \{0,1\}//p' "$file"
            exit 0
            ;;
        esac
    done
}

# with_own_network COMMAND… runs a command as root, with a network and mounts that end with it: see Tests/Process/Hosts.
with_own_network() {
    as_root env PATH="$PATH:/usr/sbin" SHARDKV_BINARY="${SHARDKV_BINARY:-}" SHARDKV_OWN_NETWORK=1 \
        PYTHONPATH=Tests/Support PYTHONDONTWRITEBYTECODE=1 unshare --net --mount "$@"
}
