# Builds a container image from the tarball of scripts/package.sh, without a Docker engine. The image has the tarball,
# this machine's C library, and what an import of dumps runs.
# packaging/container/Dockerfile gives the same settings to a Debian base.
#
# Its arguments are TARBALL and IMAGE.tar. The result is an OCI archive that also has Docker's manifest. Its name is
# shardkv:VERSION. It needs notices.sh.

folder=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-image.XXXXXX")
trap 'rm -rf "$folder"' EXIT
umask 022
root=$folder/root
user=65532
mkdir -p "$root"/{opt/shardkv,etc} "$folder/data"
tar -C "$root/opt/shardkv" --strip-components=1 -xzf "$1"
program=$root/opt/shardkv/lib/shardkv/shardkv
version=$("$program" --version)
version=${version#shardkv }
version=${version%%+*}
# shellcheck disable=SC2034
notices=$root/opt/shardkv/share/doc/shardkv/libraries

# add_file FILE PATH copies a file of Debian into the image, with its license.
add_file() {
    install -D "$1" "$root$2"
    add_debian_notices "$1" "$2"
}
for library in $(ldd "$program" | grep -o '/[^ ]*' | grep -vF "$root"); do add_file "$library" "$library"; done
add_file /bin/dash /bin/sh
add_file /bin/rm /opt/shardkv/bin/rm
# Debian's servers are too old for the dumps of a current Valkey. This one also runs with Debian's libraries.
CONDA_PKGS_DIRS=$folder/packages micromamba create --quiet --yes --no-deps --prefix "$folder/valkey" \
    --channel conda-forge valkey-server=9.1
install "$folder/valkey/bin/valkey-server" "$root/opt/shardkv/bin"
add_notice valkey-server "$(find "$folder/packages" -path '*/valkey-server-*/licenses/COPYING')" valkey.copyright
add_listed_notice valkey-server valkey.txt
for helper in "$root"/{bin/sh,opt/shardkv/bin/{rm,valkey-server}}; do
    for library in $(ldd "$helper" | grep -o '/[^ ]*'); do add_file "$library" "$library"; done
done
install -d -m 1777 "$root/tmp"

echo "shardkv:x:$user:$user::/data:/sbin/nologin" >"$root/etc/passwd"
echo "shardkv:x:$user:" >"$root/etc/group"
echo "hosts: files dns" >"$root/etc/nsswitch.conf"
tar --owner=0 --group=0 -C "$root" -cf "$folder/layer.tar" .
tar --owner=$user --group=$user --numeric-owner -C "$folder" -rf "$folder/layer.tar" ./data

layout=$folder/layout
image=(--image "$layout:$version")
umoci init --layout "$layout"
umoci new "${image[@]}"
umoci raw add-layer "${image[@]}" "$folder/layer.tar"
umoci config "${image[@]}" --config.user $user:$user --config.entrypoint /opt/shardkv/bin/shardkv --config.cmd server \
    --config.env PATH=/opt/shardkv/bin --config.env XDG_STATE_HOME=/data/state \
    --config.env SHARDKV_SERVER_DATA_DIR=/data/records --config.volume /data --config.exposedports 9000/tcp
umoci gc --layout "$layout"
python3 - "$layout" "shardkv:$version" <<'END'
import json, os, sys
from pathlib import Path

os.chdir(sys.argv[1])
blob = lambda part: "blobs/" + part["digest"].replace(":", "/")
index = json.loads(Path("index.json").read_text())
index["manifests"][0]["annotations"]["io.containerd.image.name"] = "docker.io/library/" + sys.argv[2]
Path("index.json").write_text(json.dumps(index))
image = json.loads(Path(blob(index["manifests"][0])).read_text())
entry = {"Config": blob(image["config"]), "RepoTags": [sys.argv[2]], "Layers": list(map(blob, image["layers"]))}
Path("manifest.json").write_text(json.dumps([entry]))
END
tar --owner=0 --group=0 --mode=a+rX -C "$layout" -cf "$2" oci-layout index.json manifest.json blobs
