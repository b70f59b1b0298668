# Runs the commands of docs/guides/kubernetes.md on a real Kubernetes with one kubelet, under load. Needs root, and
# about 25 minutes. Kubernetes runs in its rootless mode, in namespaces of its own, and can change no setting of this
# machine.
#
#   scripts/test.sh containers [IMAGE.tar] [--only PART,…]
#
# Without an image it takes the one in .build/package: run scripts/package.sh first. The parts are docker, chart,
# certificate and upgrade.
#
# The upgrade begins with the chart and the image of the last release. The first run builds that release from git's
# history in .build/upgrade, which takes another 15 minutes.
#
# Debian lacks Kubernetes, Helm and CoreDNS. The first run installs them from conda-forge into .build/tools, which needs
# micromamba on the PATH.

images=(.build/package/*.image.tar)
if [[ $# -gt 0 && $1 != --* ]]; then
    images=("$(cd "$caller" && realpath -m "$1")")
    shift
fi
[ -f "${images[-1]}" ] || fail "there is no image ${images[-1]}: run scripts/package.sh"
image=$(realpath "${images[-1]}")

install_missing umoci:umoci ip:iproute2 openssl:openssl
provide_etcd
provide_python
tools=$repository/.build/tools/kubernetes
if [ ! -x "$tools/bin/kubelet" ]; then
    command -v micromamba >/dev/null || fail "micromamba is missing; see --help"
    micromamba create --quiet --yes --prefix "$tools" --channel conda-forge kubernetes-{server,node,client}=1.34 \
        kubernetes-helm coredns docker-compose >&2
fi
# These packages are only unpacked, because installing containerd would start it as a service.
if [ ! -d "$tools/debian" ]; then
    rm -rf "$tools/unpacking"
    mkdir "$tools/unpacking"
    (
        cd "$tools/unpacking" || exit
        packages=(containerd runc containernetworking-plugins busybox-static)
        apt-get download -q "${packages[@]}" || { as_root apt-get update -q && apt-get download -q "${packages[@]}"; }
        for package in ./*.deb; do dpkg -x "$package" .; done
    ) >&2
    mv "$tools/unpacking" "$tools/debian"
fi

# shellcheck source=scripts/lib/history.sh
source "$repository/scripts/lib/history.sh"
older=$repository/.build/upgrade
older_package=$older/.build/package-$last_release
if [[ " $* " != *" --only"* || "$*" = *upgrade* ]]; then
    check_out "$last_release" "$older"
    [ -f "$older_package/SHA256SUMS" ] || env -u SHARDKV_BINARY "$older/scripts/package.sh" "$older_package" >&2
    set -- "$@" --older "$older" "$older_package"/*.image.tar
fi

cd "$caller" || exit
# The drill's folder comes before the script's own, which also has a load.py.
modules=$repository/Tests/Support:$repository/Tests/Tools/Drill:$repository/Tests/Process/Hosts
as_root env PATH="$PATH:/usr/sbin" PYTHONPATH="$modules" PYTHONSAFEPATH=1 PYTHONDONTWRITEBYTECODE=1 \
    "$repository/.build/python/bin/python" "$repository/Tests/Process/Hosts/containers.py" "$image" "$@"
