# Tests each artifact of scripts/package.sh in a fresh root that has only its declared dependencies. A server
# must start there and answer. Also checks the checksums, the notices, the systemd unit, the manual and the completions.
#
#   scripts/test.sh package DIRECTORY
#
# It needs root for chroot. The servers run in their own network namespace.

cd "$caller"
[[ $# -eq 1 && -f $1/SHA256SUMS ]] ||
    fail "usage: scripts/test.sh package DIRECTORY, after scripts/package.sh DIRECTORY"
release=$(realpath "$1")
cd "$repository"
install_missing umoci:umoci ip:iproute2
(cd "$release" && sha256sum --check --quiet SHA256SUMS)
part() { echo "$release/$(grep -o "shardkv.*$1\$" "$release/SHA256SUMS")"; }

folder=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-test-package.XXXXXX")
trap 'as_root rm -rf "$folder"' EXIT
chmod 755 "$folder"

# fresh_root NAME PACKAGE… unpacks Debian packages, with all that they depend on, into a new root.
fresh_root() {
    local archives=$folder/archives-$1 archive
    root=$folder/$1
    shift
    mkdir -p "$archives/partial" "$root"
    touch "$folder/nothing-installed"
    as_root apt-get install -q -y --download-only --no-install-recommends -o Debug::NoLocking=1 \
        -o Dir::State::status="$folder/nothing-installed" -o Dir::Cache::archives="$archives" "$@" >"$folder/log" 2>&1 ||
        fail "apt-get does not find what $* depends on: $(tail -n 3 "$folder/log")"
    for archive in "$archives"/*.deb; do dpkg -x "$archive" "$root"; done
}

# try PROGRAM [COMMAND…] makes a first write and runs a Lua script in $root, and then runs the command there.
try() {
    as_root mkdir -p "$root/proc" "$root/dev" "$root/tmp"
    # shellcheck disable=SC2016
    with_own_network bash -ec '
        root=$0 program=$1
        shift
        ip link set lo up
        mount -t proc proc "$root/proc"
        mount --rbind /dev "$root/dev"
        inside=(env -i XDG_STATE_HOME=/tmp "$(command -v chroot)" "$root")
        "${inside[@]}" "$program" server --data-dir /tmp/data --redis-listen 127.0.0.1:6379 &
        trap "kill $!; wait $!" EXIT
        "${inside[@]}" "$program" status --wait-ready 60s >/dev/null
        "${inside[@]}" "$program" set greeting hello
        [ "$("${inside[@]}" "$program" get greeting)" = hello ]
        exec 3<>/dev/tcp/127.0.0.1/6379
        printf "EVAL return(cjson.decode(ARGV[1])[1]) 0 [42]\r\n" >&3
        read -r -t 60 reply <&3
        echo "the script replied $reply"
        [[ $reply == :42? ]]
        exec 3<&-
        [ $# -eq 0 ] || "${inside[@]}" "$@"
    ' "$root" "$@" >"$folder/log" 2>&1 || fail "$step_name does not work: $(cat "$folder/log")"
}

# check_notices TREE DOCUMENTS: each program and library in the tree has notices, and so has each Swift package.
check_notices() {
    local notices=$2/libraries file name
    [ -s "$2/copyright" ] || fail "$step_name lacks its own license"
    while IFS= read -r file; do
        ! cmp -s -n 4 "$file" <(printf '\177ELF') || grep -qxF "${file##*/}" <(cut -d' ' -f1 "$notices/index.txt") ||
            fail "$step_name has no notice for ${file#"$1"}"
    done < <(find "$1" -type f)
    while IFS= read -r name; do
        [ -s "$notices/$name" ] || fail "$step_name lacks the notice $name"
    done < <(
        cut -d' ' -f2 "$notices/index.txt"
        sed -n 's|.*\.package(url: ".*/\([^"]*\)".*|\1.copyright|p' Package.swift
        grep -ohP '/usr/share/\Kcommon-licenses/[\w.-]*\w' "$notices"/*.copyright
    )
    grep -qF CNIOLLHTTP/LICENSE "$notices/swift-nio.copyright" || fail "$step_name lacks the notices of vendored code"
}

step "the tarball, with only the C library"
fresh_root tarball libc6
mkdir "$root/opt"
tar -C "$root/opt" --strip-components=1 -xzf "$(part .tar.gz)"
check_notices "$root/opt" "$root/opt/share/doc/shardkv"
try /opt/bin/shardkv

step "the wheel, with only Python and the tarball"
fresh_root wheel python3
cp -a "$folder/tarball/opt" "$root"
python3 -m venv "$folder/environment"
"$folder/environment/bin/pip" install --quiet --disable-pip-version-check --target "$root/client" \
    --python-version "$(readlink "$root/usr/bin/python3" | tr -dc 0-9.)" --only-binary :all: "$(part .whl)"
grep -qx "License-Expression: Apache-2.0" "$root"/client/shardkv-*.dist-info/METADATA || fail "the wheel has no license"
cmp LICENSE "$root"/client/shardkv-*.dist-info/licenses/LICENSE
try /opt/bin/shardkv /usr/bin/python3 -c '
import sys
sys.path.insert(0, "/client")
from shardkv import Client
assert Client(nodes=["127.0.0.1:9000"]).get("greeting") == b"hello"'

step "the image"
mkdir "$folder/layout"
tar -C "$folder/layout" -xf "$(part .image.tar)"
as_root umoci unpack --image "$folder/layout:$(umoci list --layout "$folder/layout")" "$folder/bundle"
root=$folder/bundle/rootfs
as_root chmod 755 "$folder/bundle"
check_notices "$root" "$root/opt/shardkv/share/doc/shardkv"
# A dump of Valkey 9 with the key k, and without a checksum.
printf 'VALKEY080\0\1k\1v\377\0\0\0\0\0\0\0\0' | as_root tee "$root/tmp/dump.rdb" >/dev/null
try /opt/shardkv/bin/shardkv /bin/sh -c 'PATH=/opt/shardkv/bin shardkv redis import /tmp/dump.rdb --database 0:1'

step "the Debian package"
fresh_root debian "$(part .deb)"
dpkg -x "$(part .deb)" "$root"
check_notices "$root/usr/lib/shardkv" "$root/usr/share/doc/shardkv"
try /usr/bin/shardkv
for file in man/man1/shardkv.1.gz man/man1/shardkv-server.1.gz bash-completion/completions/shardkv \
    zsh/vendor-completions/_shardkv fish/vendor_completions.d/shardkv.fish doc/shardkv/docs/README.md; do
    [ -s "$root/usr/share/$file" ] || fail "the package lacks /usr/share/$file"
done
python3 scripts/lib/manual/links.py "$root/usr/share/doc/shardkv" || fail "the packaged manual has broken links"
if command -v systemd-analyze >/dev/null; then
    # The unit names the program where the package puts it, which is not there on this machine.
    unit=$folder/shardkv@n1.service
    sed "s|/usr/bin/shardkv|$root/usr/bin/shardkv|" "$root/usr/lib/systemd/system/shardkv@.service" >"$unit"
    systemd-analyze verify --man=no "$unit" || fail "systemd refuses the unit"
fi
step
echo "all parts work: $release"
