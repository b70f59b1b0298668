#!/usr/bin/env bash
# Builds a Debian package and a tarball of the program, its manual, shell completions and a systemd unit.
#
#   scripts/package.sh [DIRECTORY]
#
# Writes shardkv_VERSION_ARCHITECTURE.deb and .tar.gz into DIRECTORY (.build/package), and tries the package out. The
# version is the program's own.
#
# SHARDKV_BINARY=PROGRAM packages that program instead of building one.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
cd "$(dirname "$0")/.."
output=${1:-.build/package}
install_missing dpkg-deb:dpkg ldd:libc-bin gzip:gzip

if [ -n "${SHARDKV_BINARY:-}" ]; then
    program=$SHARDKV_BINARY
else
    # Apart from other builds, whose results have another form.
    build=(swift build --scratch-path .build/static -c release --product shardkv --static-swift-stdlib)
    "${build[@]}" >&2
    program=$("${build[@]}" --show-bin-path)/shardkv
fi
version=$("$program" --version)
version=${version#shardkv }
architecture=$(dpkg --print-architecture)

root=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-package.XXXXXX")
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

# The program looks for libraries beside itself. Those that no Debian package has, such as Swift's, go there.
home=$root/usr/lib/shardkv
install -D -s -m 755 "$program" "$home/shardkv"
mkdir -p "$root/usr/bin"
ln -s ../lib/shardkv/shardkv "$root/usr/bin/shardkv"
depends=()
while read -r library; do
    # Debian's packages may name a library by its path before /lib became a link to /usr/lib.
    if owner=$(dpkg -S "$library" 2>/dev/null || dpkg -S "/usr$library" 2>/dev/null || dpkg -S "${library#/usr}" 2>/dev/null)
    then
        [ "${owner%%:*}" = libc6 ] || depends+=("${owner%%:*}")
    else
        install -m 644 "$library" "$home/"
    fi
done < <(ldd "$program" | sed -n 's/.* => \(\/[^ ]*\) .*/\1/p')
[ ${#depends[@]} -gt 0 ] || fail "ldd names no library of $program"
# The newest symbols of the C library that the program needs.
glibc=$(grep -aoE 'GLIBC_2\.[0-9]+' "$program" | sort -Vu | tail -n 1)
depends+=("libc6 (>= ${glibc#GLIBC_})" passwd)

echo "the manual and the completions" >&2
scripts/manual.sh "$program" "$root/usr/share/man/man1"
gzip -9n "$root"/usr/share/man/man1/*
completion() { # SHELL FILE
    mkdir -p "$(dirname "$root/$2")"
    "$program" --generate-completion-script "$1" >"$root/$2"
}
completion bash usr/share/bash-completion/completions/shardkv
completion zsh usr/share/zsh/vendor-completions/_shardkv
completion fish usr/share/fish/vendor_completions.d/shardkv.fish

install -D -m 644 packaging/shardkv@.service "$root/usr/lib/systemd/system/shardkv@.service"
install -D -m 644 -t "$root/usr/share/doc/shardkv/examples" packaging/node.env packaging/prometheus/*.yml
install -D -m 644 -t "$root/usr/share/doc/shardkv" CHANGELOG.md docs/operations.md
install -m 755 scripts/{rolling-restart,make-certificates,requirements}.sh "$root/usr/share/doc/shardkv/examples/"
install -D -m 644 LICENSE "$root/usr/share/doc/shardkv/copyright"
install -d -m 755 "$root/etc/shardkv"

mkdir -p "$output"
name=$output/shardkv_${version}_$architecture
tar --owner=0 --group=0 -C "$root" -czf "$name.tar.gz" usr

install -D -m 755 -t "$root/DEBIAN" packaging/postinst packaging/prerm
cat >"$root/DEBIAN/control" <<END
Package: shardkv
Version: $version
Architecture: $architecture
Maintainer: ShardKV maintainers <maintainers@shardkv.invalid>
Section: database
Priority: optional
Depends: $(printf '%s\n' "${depends[@]}" | sort -u | paste -sd, | sed 's/,/, /g')
Installed-Size: $(du -sk "$root/usr" | cut -f1)
Description: sharded, replicated key-value store
 The server, the command line client and a systemd unit that runs one node.
END
dpkg-deb --root-owner-group --build "$root" "$name.deb" >&2

scripts/test-package.sh "$name.deb" >&2
echo "$name.deb"
echo "$name.tar.gz"
