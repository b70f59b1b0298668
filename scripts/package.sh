#!/usr/bin/env bash
# Builds all release artifacts, and tests each one in a fresh root (scripts/test.sh package).
#
#   scripts/package.sh [--deb] [DIRECTORY]
#
# Writes into DIRECTORY (.build/package), with the program's own version:
#   shardkv_VERSION_ARCHITECTURE.tar.gz      the program with its libraries, for a Linux without Swift
#   shardkv_VERSION_ARCHITECTURE.deb         the program, its manual, shell completions and systemd units
#   shardkv_VERSION_ARCHITECTURE.image.tar   a container image, for docker load or podman load
#   shardkv-VERSION-py3-none-any.whl         the Python client
#   SHA256SUMS
#
# The first three have the notices of the code that they contain in share/doc/shardkv/libraries.
#
# The image needs micromamba on the PATH.
# --deb builds only the Debian package, and does not try it.
# SHARDKV_BINARY=PROGRAM packages that program instead of building one.
set -euo pipefail
# shellcheck source=scripts/lib/requirements.sh
source "$(dirname "$(realpath "$0")")/lib/requirements.sh"
# shellcheck source=scripts/lib/notices.sh
source "$repository/scripts/lib/notices.sh"
help_if_asked "$0" "$@"
only_deb=false
if [ "${1:-}" = --deb ]; then
    only_deb=true
    shift
fi
[[ $# -le 1 && ${1:-} != -* ]] || fail "unknown arguments: $*; see --help"
$only_deb || command -v micromamba >/dev/null || fail "micromamba is missing; the image takes Valkey from conda-forge"
output=$(realpath -m "${1:-$repository/.build/package}")
program=${SHARDKV_BINARY:+$(realpath "$SHARDKV_BINARY")}
cd "$repository"
install_missing git:git dpkg-deb:dpkg ldd:libc-bin gzip:gzip patchelf:patchelf umoci:umoci python3:python3-venv
python3 -c 'import ensurepip' 2>/dev/null || fail "Python's module venv is missing; run apt-get install python3-venv"

if [ -z "$program" ]; then
    step "release build"
    program=$(release_build shardkv)
fi
version=$("$program" --version)
version=${version#shardkv }
version=${version%%+*}
architecture=$(dpkg --print-architecture)

folder=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-package.XXXXXX")
trap 'rm -rf "$folder"' EXIT
umask 022
root=$folder/root
notices=$root/usr/share/doc/shardkv/libraries
mkdir -p "$output"
name=shardkv_${version}_$architecture

step "program, manual and completions"
# The program looks for libraries beside itself. Those that no Debian package has, such as Swift's, go there.
home=$root/usr/lib/shardkv
install -D -s -m 755 "$program" "$home/shardkv"
# shellcheck disable=SC2016
patchelf --force-rpath --set-rpath '$ORIGIN' "$home/shardkv"
mkdir -p "$root/usr/bin"
ln -s ../lib/shardkv/shardkv "$root/usr/bin/shardkv"
add_swift_package_notices "$home/shardkv"
# Library → the Debian package that has it.
declare -A packaged=()
while read -r library; do
    if owner=$(debian_owner "$library"); then
        [ "$owner" = libc6 ] || packaged[$library]=$owner
    else
        install -s -m 644 "$library" "$home/"
        add_swift_runtime_notices "$library"
    fi
done < <(ldd "$program" | sed -n 's/.* => \(\/[^ ]*\) .*/\1/p')
[ ${#packaged[@]} -gt 0 ] || fail "ldd names no library of $program"
# The newest symbols of the C library that these files need.
glibc() { grep -ahoE 'GLIBC_2\.[0-9]+' "$@" | sort -Vu | tail -n 1 | cut -d_ -f2; }
# Debian's two builds of LuaJIT have the same ABI, and conflict. Requiring one would remove the users of the other.
depends=("${packaged[@]/#libluajit*/libluajit-5.1-2 | libluajit2-5.1-2}" "libc6 (>= $(glibc "$home"/*))" passwd)

scripts/generate.sh manual "$program" "$root/usr/share/man/man1"
gzip -9n "$root"/usr/share/man/man1/*
completion() { # SHELL FILE
    mkdir -p "$(dirname "$root/$2")"
    "$program" --generate-completion-script "$1" >"$root/$2"
}
completion bash usr/share/bash-completion/completions/shardkv
completion zsh usr/share/zsh/vendor-completions/_shardkv
completion fish usr/share/fish/vendor_completions.d/shardkv.fish

install -D -m 644 -t "$root/usr/lib/systemd/system" packaging/*.service
install -D -m 755 -t "$root/usr/sbin" packaging/shardkv-install
install -D -m 644 -t "$root/usr/share/doc/shardkv/examples" packaging/node.env packaging/prometheus/*.yml
install -D -m 644 packaging/grafana/dashboard.json "$root/usr/share/doc/shardkv/examples/grafana-dashboard.json"
python3 scripts/lib/manual/install.py "$root/usr/share/doc/shardkv"
install -m 755 scripts/rolling-restart.sh "$root/usr/share/doc/shardkv/examples/"
install -D -m 644 LICENSE "$root/usr/share/doc/shardkv/copyright"
install -d -m 755 "$root/etc/shardkv"

step "Debian package"
install -D -m 755 -t "$root/DEBIAN" packaging/{postinst,prerm}
cat >"$root/DEBIAN/control" <<END
Package: shardkv
Version: $version
Architecture: $architecture
Maintainer: ShardKV maintainers <maintainers@shardkv.invalid>
Section: database
Priority: optional
Depends: $(printf '%s\n' "${depends[@]}" | sort -u | paste -sd, | sed 's/,/, /g')
Suggests: etcd-server, openssh-client
Installed-Size: $(du -sk "$root/usr" | cut -f1)
Description: sharded, replicated key-value store
 The server, the command line client and systemd units for a node and its etcd.
END
dpkg-deb --root-owner-group -Zgzip --build "$root" "$output/$name.deb" >&2
if $only_deb; then
    step
    echo "$output/$name.deb"
    exit
fi

step "tarball"
# It needs only the C library from its host.
for library in "${!packaged[@]}"; do
    install -m 644 "$library" "$home/"
    add_debian_notices "$library"
done
echo "Run bin/shardkv. It needs Linux with glibc $(glibc "$home"/*) or later. The manual is in share/doc/shardkv/docs." \
    >"$root/usr/README"
mv "$root/usr" "$folder/shardkv-$version"
tar --owner=0 --group=0 -C "$folder" -czf "$output/$name.tar.gz" "shardkv-$version"

step "image"
# shellcheck source=/dev/null
(source scripts/lib/make-image.sh "$output/$name.tar.gz" "$output/$name.image.tar")

step "wheel"
# The build leaves files beside its sources.
mkdir "$folder/python"
cp -r clients/python/{pyproject.toml,README.md,src} LICENSE "$folder/python"
python3 -m venv "$folder/environment"
"$folder/environment/bin/pip" wheel --quiet --disable-pip-version-check --no-deps -w "$output" "$folder/python" >&2

files=("$name".{tar.gz,deb,image.tar} "shardkv-$version-py3-none-any.whl")
(cd "$output" && sha256sum "${files[@]}" >SHA256SUMS)
step
scripts/test.sh package "$output" >&2
printf '%s\n' "${files[@]/#/$output/}" "$output/SHA256SUMS"
