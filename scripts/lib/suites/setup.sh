# Runs the commands of docs/guides/install.md on fresh Debian hosts with systemd and SSH, each a container with its own
# network namespace: from the package to a first write, and then each change of the hosts. Needs root, and five minutes.
#
#   scripts/test.sh setup

[ $# -eq 0 ] || refuse_arguments "$@"
install_missing mmdebstrap:mmdebstrap systemd-nspawn:systemd-container ip:iproute2 pgrep:procps
folder=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-test-setup.XXXXXX")
trap 'as_root rm -rf --one-file-system "$folder"' EXIT
package=$(scripts/package.sh --deb "$folder")

step "a Debian root"
# The hosts have no internet, so apt's cache gets the packages that they will install.
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
as_root mmdebstrap --quiet --variant=apt --include=systemd,dbus,openssh-server,sudo,etcd-client --skip=cleanup/apt \
    --customize-hook="copy-in $package /root" \
    --chrooted-customize-hook='apt-get install -qq --download-only /root/*.deb etcd-server' "$release" "$folder/root"

step "the manual's commands"
with_own_network python3 Tests/Process/Hosts/manual.py "$folder/root"
step
