"""A real Kubernetes with one node, in its rootless mode. scripts/test.sh containers installs its programs.

It has no kube-proxy and no cgroups. Its volumes are folders, and its images are loaded from archives.
"""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import urllib.request
from pathlib import Path

from harness import TOOLS, Process, call, end_of_log, etcd_program, eventually
from harness.processes import Resources

PROGRAMS = TOOLS / "kubernetes"
DEBIAN = PROGRAMS / "debian"
ADDRESS = "10.88.0.1"
PAUSE_IMAGE = "registry.example/pause:1"
TOKEN = "operator"


def enter_namespaces():
    """Runs this program again as the first process of new namespaces, and exits with it. All its pods end with it.

    Outside a user namespace the kubelet would insist on changing sysctls of the machine.
    """
    if os.getpid() == 1:
        return
    spaces = "--net --mount --pid --uts --ipc --fork --kill-child --mount-proc"
    script = f'until grep -q . /proc/self/gid_map; do sleep 0.1; done; exec unshare {spaces} "$@"'
    own = os.readlink("/proc/self/ns/user")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The folder is removed from outside, where the kubelet's mounts do not exist.
    with tempfile.TemporaryDirectory(prefix="shardkv-") as folder:
        command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--user", "sh", "-c", script, "sh", sys.executable]
        child = subprocess.Popen([*command, *sys.argv], env={**os.environ, "LAB_FOLDER": folder})
        try:
            eventually("a user namespace", lambda: os.readlink(f"/proc/{child.pid}/ns/user") != own)
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{child.pid}/{name}").write_text("0 0 65536")
            sys.exit(child.wait())
        finally:
            child.kill()
            child.wait()


class Kubernetes(Resources):
    """While it runs, `kubectl` and `helm` on the PATH reach it. Only its pods can resolve the cluster's names."""

    def __init__(self):
        super().__init__()
        assert os.getpid() == 1, "call enter_namespaces first"
        self.folder = folder = Path(os.environ["LAB_FOLDER"])
        paths = [PROGRAMS / "bin", DEBIAN / "usr/bin", DEBIAN / "usr/sbin", os.environ["PATH"]]
        os.environ.update(PATH=":".join(map(str, paths)), HOME=str(folder), KUBECONFIG=str(folder / "kubeconfig"))
        os.environ.update(NO_PROXY="*", no_proxy="*")
        with self.starting():
            self.push(self._describe_failure)
            self._isolate()
            self._start_containerd()
            self._start_api_server()
            self._start_node()
            self._start_volumes()

    def api(self, path, body=None):
        """A GET, or a POST of the body."""
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"https://127.0.0.1:6443{path}", body and json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, context=ssl._create_unverified_context(), timeout=120) as answer:
            return json.load(answer)

    def load_image(self, archive, *names):
        """Loads the image of an OCI archive, and gives it these names."""
        images = ["ctr", "--namespace=k8s.io", "images"]
        own = re.search(r"unpacking (\S+)", call(*images, "import", "--base-name=registry.example/loaded", archive))[1]
        call(*images, "tag", own, *names)

    def make_image(self, name, program, command, *other_names):
        """Loads an image that has only one program, with its libraries. `command` names it in /bin."""
        folder = self.folder / f"image-{command[0]}"
        files = {program: f"bin/{command[0]}"}
        needed = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
        files.update({path: path[1:] for path in re.findall(r"/\S+", needed)})
        for source, target in files.items():
            (folder / "root" / target).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, folder / "root" / target)
        call("tar", "-C", folder / "root", "-cf", folder / "layer.tar", ".")
        image = f"--image={folder}/layout:{command[0]}"
        call("umoci", "init", f"--layout={folder}/layout")
        call("umoci", "new", image)
        call("umoci", "raw", "add-layer", image, folder / "layer.tar")
        call("umoci", "config", image, "--config.env=PATH=/bin", *(f"--config.cmd={word}" for word in command))
        call("tar", "-C", folder / "layout", "-cf", folder / "image.tar", "oci-layout", "index.json", "blobs")
        self.load_image(folder / "image.tar", name, *other_names)

    def _describe_failure(self, failure, *_):
        for log in sorted(self.folder.glob("*.log")) if failure else []:
            print(end_of_log(log, 4), file=sys.stderr)

    def _start(self, program, *words):
        log = self.folder / f"{Path(program).name}.log"
        self.enter_context(Process(program, *words, log=log))

    def _write(self, name, text):
        (self.folder / name).write_text(text if isinstance(text, str) else json.dumps(text))
        return self.folder / name

    def _isolate(self):
        """Makes the machine's sysctls and cgroups read-only, and hides the folders that Kubernetes writes to."""
        script = f"""
            mount --bind /proc/sys/net /proc/sys/net
            mount --rbind /proc/sys /proc/sys
            for path in /proc/sys $(findmnt --list --noheadings --submounts --output TARGET /sys); do
                mount -o remount,bind,ro $path
            done
            [ ! -w /proc/sys/vm/overcommit_memory ]
            mount -t tmpfs tmpfs /run
            for name in lib log; do
                mkdir {self.folder}/$name
                mount --bind {self.folder}/$name /var/$name
            done
            mount --make-rshared /var/lib
            mount --bind {self._write("resolv.conf", "nameserver 127.0.0.2")} /etc/resolv.conf
            hostname host1
            ip link set lo up
            ip link add cni0 address 02:00:00:00:00:01 type bridge
            ip address add {ADDRESS}/16 dev cni0
            ip link set cni0 up
            ip route add default dev cni0
        """
        call("sh", "-ec", script)

    def _start_containerd(self):
        addresses = {"type": "host-local", "subnet": "10.88.0.0/16", "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "ipam": addresses}
        (self.folder / "cni").mkdir()
        self._write("cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})
        runc = self._write("runc", '#!/bin/sh\nexec runc --rootless=true "$@"\n')
        runc.chmod(0o755)
        settings = f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{PAUSE_IMAGE}"
            disable_cgroup = true
            disable_apparmor = true
            restrict_oom_score_adj = true
            cni = {{bin_dir = "{DEBIAN}/usr/lib/cni", conf_dir = "{self.folder}/cni"}}
            [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
            runtime_type = "io.containerd.runc.v2"
            options = {{BinaryName = "{runc}"}}
        """
        self._start("containerd", "--config", self._write("containerd.toml", settings))
        eventually("containerd", lambda: call("ctr", "version"), pause=1)
        self.make_image(PAUSE_IMAGE, DEBIAN / "bin/busybox", ["sleep", "999999"])

    def _start_api_server(self):
        key = self.folder / "accounts.key"
        call("openssl", "genrsa", "-out", key)
        self._start(etcd_program(), "--data-dir=/run/etcd")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={ADDRESS}",
            f"--cert-dir={self.folder}/certificates",
            f"--token-auth-file={self._write('users', f'{TOKEN},admin,1,system:masters')}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=test",
            "--service-cluster-ip-range=10.96.0.0/24",
            # This needs a newer etcd than Debian's.
            "--feature-gates=SizeBasedListCostEstimate=false",
            "--kubelet-preferred-address-types=InternalIP",
        )
        cluster = {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}
        access = {
            "current-context": "lab",
            "clusters": [{"name": "lab", "cluster": cluster}],
            "users": [{"name": "lab", "user": {"token": TOKEN}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
        }
        self._write("kubeconfig", access).chmod(0o600)
        eventually("the API server", lambda: self.api("/api/v1/namespaces/default"), seconds=600, pause=2)

    def _start_node(self):
        access = f"--kubeconfig={self.folder}/kubeconfig"
        key = f"--service-account-private-key-file={self.folder}/accounts.key"
        self._start("kube-controller-manager", access, "--leader-elect=false", "--secure-port=0", key)
        self._start("kube-scheduler", access, "--leader-elect=false", "--secure-port=0")
        settings = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "featureGates": {"KubeletInUserNamespace": True},
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "oomScoreAdj": 0,
            "maxOpenFiles": 20000,
            "failSwapOn": False,
            "makeIPTablesUtilChains": False,
            "localStorageCapacityIsolation": False,
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "1Mi"},
            "volumePluginDir": "/var/lib/plugins",
            "clusterDNS": [ADDRESS],
            "clusterDomain": "cluster.local",
        }
        self._start("kubelet", access, f"--config={self._write('kubelet.json', settings)}", f"--node-ip={ADDRESS}")
        plugin = f"kubernetes cluster.local {{\n kubeconfig {self.folder}/kubeconfig lab\n}}"
        self._start("coredns", "-conf", self._write("Corefile", f".:53 {{\n bind {ADDRESS}\n {plugin}\n cache 30\n}}"))
        eventually("the node", lambda: call("kubectl", "wait", "node/host1", "--for=condition=Ready"), 600, pause=3)
        eventually("an account", lambda: self.api("/api/v1/namespaces/default/serviceaccounts/default"), 600, pause=1)

    def _start_volumes(self):
        """Stands in for a storage driver: each claim gets a local volume, which looks like a new file system."""
        has_ended = threading.Event()
        self.callback(has_ended.set)

        def provide(claim):
            reference = {key: claim["metadata"][key] for key in ("name", "namespace", "uid")}
            path = Path("/var/lib/volumes", reference["uid"])
            (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
            everywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
            volume = {
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": str(path)},
                "claimRef": reference,
                "nodeAffinity": {"required": {"nodeSelectorTerms": [everywhere]}},
            }
            self.api("/api/v1/persistentvolumes", {"metadata": {"name": reference["uid"]}, "spec": volume})

        def follow_claims():
            provided = set()
            while not has_ended.wait(2):
                try:
                    for claim in self.api("/api/v1/persistentvolumeclaims")["items"]:
                        if claim["metadata"]["uid"] not in provided:
                            provide(claim)
                            provided.add(claim["metadata"]["uid"])
                except OSError as error:
                    print(f"no volume was provided: {error}", file=sys.stderr)

        threading.Thread(target=follow_claims, daemon=True).start()
