# Runs the image with runc: alone, as the Compose file describes it, and as the pods that a real Kubernetes API server
# makes of the Helm chart. Needs root, and a few minutes.
#
#   scripts/test.sh containers [IMAGE.tar] [--save]
#
# Without an image it takes the one in .build/package: run scripts/package.sh first. --save writes
# docs/results/tests.md#containers.
#
# PATH must have docker-compose (version 2 or later), helm, kubectl, kube-apiserver and kube-controller-manager. Debian
# lacks them. conda-forge has them as docker-compose, kubernetes-helm, kubernetes-client and kubernetes-server.

images=(.build/package/*.image.tar)
if [[ $# -gt 0 && $1 != --* ]]; then
    images=("$(cd "$caller" && realpath -m "$1")")
    shift
fi
[ -f "${images[-1]}" ] || fail "there is no image ${images[-1]}: run scripts/package.sh"
image=$(realpath "${images[-1]}")
for program in docker-compose helm kubectl kube-apiserver kube-controller-manager; do
    command -v $program >/dev/null || fail "$program is missing; see --help"
done
install_missing /usr/sbin/runc:runc umoci:umoci ip:iproute2 openssl:openssl
provide_etcd
with_own_network python3 Tests/Process/Hosts/containers.py "$image" "$@"
