#!/usr/bin/env bash
# Makes certificates for trying out TLS: an authority, and a certificate with its key for each name.
#
#   scripts/make-certificates.sh DIRECTORY NAME[@ADDRESS,…]…
#
#   --days N    how long the certificates are valid (365)
#
# A node's certificate needs the node's name in the shard map, and the addresses at which clients find it; a client's
# needs a name only, which must not be a node's. The directory gets ca.pem, and NAME.pem with NAME.key for each name. If
# it has an authority already, that one signs.
#
#   scripts/make-certificates.sh certificates n1@127.0.0.1 n2@127.0.0.1 n3@127.0.0.1 web
#
# A person who reads ca.key can make certificates for anybody: for real use keep it elsewhere, or take another
# authority.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"

days=365
if [ "${1:-}" = --days ]; then
    days=${2:?--days needs a number}
    shift 2
fi
[ $# -ge 2 ] || fail "usage: make-certificates.sh [--days N] DIRECTORY NAME[@ADDRESS,…]…"
command -v openssl >/dev/null || fail "openssl is missing; install it with: apt-get install openssl"
directory=$1
shift

repeated=$(printf '%s\n' "${@%%@*}" ca | sort | uniq -d | head -1)
[ "$repeated" != ca ] || fail "ca is the name of the authority's files: choose another name"
[ -z "$repeated" ] || fail "$repeated is named twice: write $repeated@ADDRESS,ADDRESS"

umask 077
mkdir -p "$directory"
new_key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
errors=$(mktemp)
request=$(mktemp)
trap 'rm -f "$errors" "$request"' EXIT
run() { openssl "$@" 2>"$errors" || fail "openssl $1: $(cat "$errors")"; }

if [ ! -e "$directory/ca.key" ]; then
    [ ! -e "$directory/ca.pem" ] ||
        fail "$directory has ca.pem, but no ca.key: put the key back, or take an empty folder for a new CA"
    run req -x509 "${new_key[@]}" -keyout "$directory/ca.key" -out "$directory/ca.pem" -days 3650 \
        -subj "/CN=ShardKV $(openssl rand -hex 4)" -addext keyUsage=critical,keyCertSign,cRLSign
fi
[ "$(openssl x509 -in "$directory/ca.pem" -noout -pubkey)" = "$(openssl pkey -in "$directory/ca.key" -pubout)" ] ||
    fail "$directory/ca.key is not the key of $directory/ca.pem: use the folder in which that CA was made"
for name in "$@"; do
    names="DNS:${name%%@*}"
    usage=clientAuth
    if [[ $name = *@* ]]; then
        usage+=,serverAuth
        IFS=, read -ra addresses <<<"${name#*@}"
        for address in "${addresses[@]}"; do
            if [[ $address =~ ^[0-9.]+$ || $address = *:* ]]; then kind=IP; else kind=DNS; fi
            names+=",$kind:$address"
        done
    fi
    name=${name%%@*}
    run req "${new_key[@]}" -keyout "$directory/$name.key.new" -out "$request" -subj "/CN=$name"
    run x509 -req -in "$request" -CA "$directory/ca.pem" -CAkey "$directory/ca.key" -CAcreateserial \
        -days "$days" -out "$directory/$name.pem.new" \
        -extfile <(printf 'subjectAltName=%s\nextendedKeyUsage=%s\n' "$names" "$usage")
    for file in "$directory/$name".{key,pem}; do
        # A server that runs as another user must be able to read the renewed file.
        if [ -e "$file" ] && [ "$EUID" = 0 ]; then chown --reference="$file" "$file.new"; fi
        mv "$file.new" "$file"
    done
done
