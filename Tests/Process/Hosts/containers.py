"""The image under runc, as the Compose file and the Helm chart describe it. scripts/test.sh containers runs it.

This program stands in for the Docker engine and the kubelet: it gives each container an address, names, volumes and
limits. The machine's own etcd stands in for etcd's image.
"""

import argparse
import base64
import json
import os
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

from harness import ROOT, Etcd, Network, Process, call, etcd_program, eventually, fetch, make_certificates
from pages import save_page

CHART = ROOT / "packaging/helm/shardkv"
USER = 65532
passed = []


def report(part, what):
    passed.append([part, what])
    print(f"{part}: {what}", flush=True)


def run(*words):
    return call(*words, timeout=300)


class Engine:
    def __init__(self, network, archive):
        self.network, self.folder = network, network.folder_or_temporary(None)
        self.folder.chmod(0o755)
        self.hosts = self.folder / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        run("mount", "--bind", self.hosts, "/etc/hosts")
        layout, self.bundle = self.folder / "layout", self.folder / "bundle"
        layout.mkdir()
        run("tar", "-C", layout, "-xf", archive)
        self.image = json.loads((layout / "manifest.json").read_text())[0]["RepoTags"][0]
        run("umoci", "unpack", "--image", f"{layout}:{self.image.split(':')[1]}", self.bundle)
        self.runc = ["runc", "--root", self.folder / "runc"]
        self.launches, self.processes = {}, {}

    def add_host(self, name, *aliases):
        with self.hosts.open("a") as file:
            print(self.network.add_host(name), *aliases, name, file=file)

    def launch(self, name, *words, host=None):
        return self.network.enter_context(Process(*self.network.on(host), *words, log=self.folder / f"{name}.log"))

    def volume(self, name):
        path = self.folder / f"volume-{name}"
        path.mkdir(exist_ok=True)
        os.chown(path, USER, USER)
        return path

    def create(self, name, image, arguments, variables, mounts, memory=None):
        """Starts a container at the host of its name. `mounts` are the sources by their targets."""
        if "etcd" in image:
            options = [word.replace("=/data", f"={mounts['/data']}") for word in arguments[1:]]
            self.launches[name] = lambda: self.launch(name, etcd_program(), *options, host=name)
            return self.start(name)
        assert image == self.image, f"{name} names {image}, and the image is {self.image}"
        config = json.loads((self.bundle / "config.json").read_text())
        process, linux = config["process"], config["linux"]
        process.update(terminal=False, args=process["args"][:1] + (arguments or process["args"][1:]), capabilities={})
        process["env"] += [f"{key}={value}" for key, value in variables.items()]
        process.pop("rlimits", None)
        config.update(hostname=name, root={"path": str(self.bundle / "rootfs"), "readonly": True})
        config["mounts"] = [mount for mount in config["mounts"] if mount["destination"] not in mounts] + [
            {"destination": target, "type": "bind", "source": str(source), "options": ["bind"]}
            for target, source in {**mounts, "/etc/hosts": self.hosts}.items()
        ]
        next(space for space in linux["namespaces"] if space["type"] == "network")["path"] = self.network.namespace(name)
        linux["resources"] = {"memory": {"limit": memory}} if memory else {}
        bundle = self.folder / f"bundle-{name}"
        bundle.mkdir()
        (bundle / "config.json").write_text(json.dumps(config))
        self.launches[name] = lambda: self.launch(name, *self.runc, "run", "--bundle", bundle, self._id(name))
        self.start(name)

    def start(self, name):
        self.processes[name] = self.launches[name]()
        self.network.callback(subprocess.run, [*self.runc, "delete", "--force", self._id(name)], capture_output=True)

    def finish(self, name):
        """Waits for a job, and starts it again after a failure."""

        def has_succeeded():
            if self.processes[name].finish() == 0:
                return True
            self.start(name)
            return False

        eventually(f"{name} succeeds", has_succeeded, pause=0.5)

    def stop(self, *names, by="TERM"):
        """Returns the exit codes."""
        for name in names:
            run(*self.runc, "kill", self._id(name), by)
        return [self.processes[name].finish(60) for name in names]

    def execute(self, name, *words):
        return run(*self.runc, "exec", self._id(name), "shardkv", *words).strip()

    def _id(self, name):
        return f"{self.folder.name}-{name}"


def try_cluster(part, engine, nodes, client, memory, ready_path):
    def shardkv(*words):
        return engine.execute(nodes[0], *words, *client)

    def admin(node, path):
        return fetch(f"http://{engine.network.addresses[node]}:9100{path}", timeout=10).decode()

    def wait_ready():
        for node in nodes:
            eventually(f"{node} is ready", lambda node=node: admin(node, ready_path), seconds=300)
        shardkv("status", "--wait-ready=120")

    wait_ready()
    shardkv("set", "color", "green", "--timeout=30s")
    assert admin(nodes[0], "/may-stop?wait=60") == f"{nodes[0]} may stop\n"
    report(part, "three nodes form a cluster without a map file, as a user other than root, on a read-only root")
    limits = re.findall(r"\nshardkv_memory_budget_bytes (\S+)", admin(nodes[0], "/metrics"))
    assert sum(map(float, limits)) == memory * 3 / 4, limits
    report(part, f"a node takes three quarters of its container's {memory >> 20} MiB")
    engine.stop(nodes[1], by="KILL")
    shardkv("set", "color", "blue", "--timeout=30s")
    engine.start(nodes[1])
    wait_ready()
    report(part, "writes go on while a node is killed, and it becomes ready again")
    assert engine.stop(*nodes) == [0, 0, 0]
    for node in nodes:
        engine.start(node)
    wait_ready()
    assert shardkv("get", "color") == "blue"
    report(part, "SIGTERM ends all nodes with code 0, and they start again with their data")
    engine.stop(*nodes, by="KILL")


def try_dockerfile(engine):
    text = (ROOT / "packaging/container/Dockerfile").read_text()
    process = json.loads((engine.bundle / "config.json").read_text())["process"]
    assert sum(map(json.loads, re.findall(r"^(?:ENTRYPOINT|CMD) (.*)", text, re.MULTILINE)), []) == process["args"]
    assert set(re.findall(r"^ENV ((?!PATH).*)", text, re.MULTILINE)) <= set(process["env"])
    assert f"USER {process['user']['uid']}:" in text and f"VERSION={engine.image.split(':')[1]}\n" in text
    report("Dockerfile", "it names the same command, user, variables and version as the image")


def try_alone(engine):
    engine.add_host("alone")
    arguments = re.search(r"docker run .* (server .*)", (ROOT / "docs/containers.md").read_text())[1].split()
    variables = {"SHARDKV_SERVER_REDIS_LISTEN": "0.0.0.0:6379"}
    engine.create("alone", engine.image, arguments, variables, {"/data": engine.volume("alone")})
    eventually("a first write", lambda: engine.execute("alone", "set", "color", "red") is not None)
    with socket.create_connection((engine.network.addresses["alone"], 6379), timeout=60) as connection:
        connection.sendall(b"EVAL return(cjson.decode(ARGV[1])[1]) 0 [42]\r\n")
        assert (reply := connection.makefile("rb").readline()) == b":42\r\n", reply
    report("image", "a Lua script runs in its confined worker")
    assert engine.execute("alone", "get", "color") == "red" and engine.stop("alone") == [0]
    report("image", "the documented command runs one node, which `shardkv set` and `get` find")


def try_compose(engine):
    file = ROOT / "packaging/container/compose.yaml"
    services = json.loads(run("docker-compose", "--file", file, "config", "--format=json"))["services"]
    report("Compose", "`docker-compose config` accepts the file")
    for name in services:
        engine.add_host(name)
    for name, service in services.items():
        mounts = {volume["target"]: engine.volume(volume["source"]) for volume in service.get("volumes", [])}
        memory = int(service.get("mem_limit", 0))
        engine.create(name, service["image"], service.get("command"), service.get("environment", {}), mounts, memory)
    engine.finish("init")
    try_cluster("Compose", engine, ["n1", "n2", "n3"], ["--nodes=n1:9000"], int(services["n1"]["mem_limit"]), "/readyz")


def start_kubernetes(engine):
    """An API server and the controllers that make pods."""
    folder, network = engine.folder, engine.network
    etcd = network.enter_context(Etcd(1, folder=folder, network=network))
    run("openssl", "genrsa", "-out", folder / "accounts.key")
    (folder / "users").write_text("secret,admin,admin,system:masters\n")
    engine.launch(
        "kube-apiserver",
        "kube-apiserver",
        f"--etcd-servers=http://{etcd.addresses['e1']}",
        f"--advertise-address={network.OWN_ADDRESS}",
        f"--cert-dir={folder / 'kubernetes-certificates'}",
        f"--token-auth-file={folder / 'users'}",
        f"--service-account-key-file={folder / 'accounts.key'}",
        f"--service-account-signing-key-file={folder / 'accounts.key'}",
        "--service-account-issuer=test",
        "--service-cluster-ip-range=10.78.0.0/24",
    )
    os.environ.update(KUBECONFIG=str(folder / "kubeconfig"), KUBECACHEDIR=str(folder / "cache"), NO_PROXY="*")
    for words in (
        "set-cluster test --server=https://127.0.0.1:6443 --insecure-skip-tls-verify",
        "set-credentials test --token=secret",
        "set-context test --cluster=test --user=test --namespace=store",
        "use-context test",
    ):
        run("kubectl", "config", *words.split())
    eventually("the API server", lambda: run("kubectl", "get", "--raw=/readyz"), seconds=300, pause=0.5)
    options = ["--controllers=statefulset,job,serviceaccount", "--leader-elect=false", "--secure-port=0"]
    engine.launch("kube-controller-manager", "kube-controller-manager", f"--kubeconfig={folder}/kubeconfig", *options)
    run("kubectl", "create", "namespace", "store")
    run("kubectl", "label", "namespace", "store", "pod-security.kubernetes.io/enforce=restricted")


def run_pod(engine, pod):
    name, spec = pod["metadata"]["name"], pod["spec"]
    (container,) = spec["containers"]
    fields = {"metadata.name": name, "spec.nodeName": f"host-of-{name}"}
    variables = {each["name"]: fields[each["valueFrom"]["fieldRef"]["fieldPath"]] for each in container.get("env", [])}
    arguments = [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], word) for word in container["args"]]
    sources = {}
    for volume in spec.get("volumes", []):
        sources[volume["name"]] = engine.volume(f"{name}-{volume['name']}")
        if "secret" in volume:
            secret = json.loads(run("kubectl", "get", "secret", volume["secret"]["secretName"], "-o=json"))
            for file, text in secret["data"].items():
                path = sources[volume["name"]] / file
                path.write_bytes(base64.b64decode(text))
                os.chown(path, 0, spec["securityContext"]["fsGroup"])
                path.chmod(volume["secret"]["defaultMode"])
    mounts = {mount["mountPath"]: sources[mount["name"]] for mount in container.get("volumeMounts", [])}
    memory = container["resources"].get("limits", {}).get("memory")
    engine.create(name, container["image"], arguments, variables, mounts, memory and int(memory[:-2]) << 30)


def try_chart(engine):
    folder = engine.folder
    start_kubernetes(engine)
    nodes = [f"kv-{number}" for number in range(3)]
    certificates = folder / "certificates"
    program = engine.bundle / "rootfs/opt/shardkv/lib/shardkv/shardkv"
    make_certificates(certificates, *(f"{n}@{n}.kv.store.svc.cluster.local" for n in nodes), program=program)
    token = run(program, "token", "admin", "--allow=read,write,administer", f"--file={certificates}/tokens").strip()
    files = ["ca.pem", "tokens", *(f"{node}.{kind}" for node in nodes for kind in ("pem", "key"))]
    run("kubectl", "create", "secret", "generic", "kv-tls", *(f"--from-file={certificates / file}" for file in files))
    run("helm", "lint", "--strict", CHART, "--set=insecure=true")
    run("helm", "install", "own", CHART, "--dry-run=server", "--set=insecure=true,registry=etcd://etcd:2379")
    backups = "--set=tlsSecret=kv-tls,backups.schedule=@daily,backups.copy=true,backups.image=tools,backups.secret=s"
    call("kubectl", "apply", "--dry-run=server", "-f", "-", given=run("helm", "template", "scheduled", CHART, backups))
    run("helm", "install", "kv", CHART, "--set=tlsSecret=kv-tls,shards=16")

    def all_pods():
        pods = json.loads(run("kubectl", "get", "pods", "-o=json"))["items"]
        return len(pods) == 7 and {pod["metadata"]["name"]: pod for pod in pods}

    pods = eventually("the controllers make seven pods", all_pods, pause=0.5)
    version = json.loads(run("kubectl", "get", "--raw=/version"))["gitVersion"]
    report("Helm", f"Kubernetes {version} installs the chart with TLS, and admits its seven pods as `restricted`")
    for name, pod in pods.items():
        engine.add_host(name, f"{name}.{pod['spec'].get('subdomain', 'job')}.store.svc.cluster.local")
    for pod in pods.values():
        run_pod(engine, pod)
    engine.finish(next(name for name in pods if "init" in name))
    (engine.volume("kv-0-data") / "token").write_text(token)
    client = ["--nodes=kv-0.kv.store.svc.cluster.local:9000", "--tls-ca=/tls/ca.pem", "--token-file=/data/token"]
    probe = pods["kv-0"]["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"]
    try_cluster("Helm", engine, nodes, client, 2 << 30, probe)
    values = "nodes=4,image=shardkv:next,nodeSelector.disk=ssd,podAnnotations.team=a,imagePullSecrets[0].name=pull"
    run("helm", "upgrade", "kv", CHART, "--reuse-values", f"--set={values},tolerations[0].operator=Exists")
    pod = json.loads(eventually("a fourth pod", lambda: run("kubectl", "get", "pod", "kv-3", "-o=json")))
    assert pod["spec"]["nodeSelector"] == {"disk": "ssd"} and pod["metadata"]["annotations"]["team"] == "a"
    assert pod["spec"]["imagePullSecrets"] == [{"name": "pull"}] and {"operator": "Exists"} in pod["spec"]["tolerations"]
    report("Helm", "an upgrade to four nodes and another image makes a fourth pod, with the new scheduling values")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("image", type=Path)
    parser.add_argument("--save", action="store_true")
    arguments = parser.parse_args()
    if os.environ.get("SHARDKV_OWN_NETWORK") != "1":
        raise SystemExit("run scripts/test.sh containers: this needs private mounts, to replace /etc/hosts")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began = time.monotonic()
    with Network() as network:
        engine = Engine(network, arguments.image)
        for step in (try_dockerfile, try_alone, try_compose, try_chart):
            step(engine)
    if arguments.save:
        text = f"""`scripts/test.sh containers --save` ran these steps in {time.monotonic() - began:.0f} s, and wrote
            this page. The image's archive has {arguments.image.stat().st_size / 1e6:.0f} MB.
            [Containers](../containers.md#what-is-tested) says what the test leaves out."""
        save_page("containers", "The image under runc", text, ["part", "what held"], passed)


main()
