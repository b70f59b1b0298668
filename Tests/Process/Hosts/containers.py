"""Runs the commands of the guide to Kubernetes and Docker on a kubelet. scripts/test.sh containers runs it."""

import argparse
import base64
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from harness import ROOT, HarnessError, Process, call, etcd_program, eventually
from kubelet import Kubernetes, enter_namespaces
from pages import blocks, commands, guide
from service_load import ServiceLoad

PAGE = guide("kubernetes")
CHART = "packaging/helm/shardkv"
ETCD_IMAGE = re.search(r"image: (\S+etcd\S+)", (ROOT / CHART / "values.yaml").read_text())[1]
OLDER_ETCD_IMAGE = "quay.io/coreos/etcd:v3.5.21"
INSTALLED_IMAGE = re.search(r"helm install .* image=([^\s,]+)", PAGE)[1]
NEXT_IMAGE = "registry.example/shardkv:next"
OLDER_IMAGE = "registry.example/shardkv:older"
NODES = ["kv-0", "kv-1", "kv-2"]
MEMBERS = ["kv-etcd-0", "kv-etcd-1", "kv-etcd-2"]
PATIENT = 900


def wait(what, attempt):
    return eventually(what, attempt, seconds=PATIENT, pause=3)


class Operator:
    """Has a folder with the chart, a shell, and the image's program as `shardkv`."""

    def __init__(self, kubernetes, archive):
        self.kubernetes = kubernetes
        self.folder = kubernetes.folder / "operator"
        self.followed = set()
        shutil.copytree(ROOT / CHART, self.folder / CHART)
        self.run(f"mkdir layout; tar -C layout -xf {archive}")
        self.image = json.loads((self.folder / "layout/manifest.json").read_text())[0]["RepoTags"][0]
        self.run(f"umoci unpack --image layout:{self.image.split(':')[1]} bundle")
        os.environ["PATH"] = f"{self.folder}/bundle/rootfs/opt/shardkv/bin:{os.environ['PATH']}"
        kubernetes.load_image(archive, INSTALLED_IMAGE, NEXT_IMAGE)
        kubernetes.make_image(ETCD_IMAGE, etcd_program(), ["etcd"], OLDER_ETCD_IMAGE)

    def run(self, script):
        """Returns the output. Each command must succeed."""
        with Process("bash", "-e", "-o", "pipefail", "-c", f"cd {self.folder}\n{script}") as shell:
            if shell.finish(2 * PATIENT) != 0:
                raise HarnessError(f"this has failed:\n{script}\n{shell.output[-2000:]}{shell.errors[-2000:]}")
            return shell.output

    def refusal(self, script):
        """The message of a script that must fail."""
        try:
            output = self.run(script)
        except HarnessError as error:
            return str(error).partition(script)[2]
        raise AssertionError(f"{script} has succeeded: {output}")

    def follow(self, heading, prelude=""):
        self.followed.add(heading)
        return self.run(prelude + commands(PAGE, heading))

    def report(self, part, what):
        print(f"{time.strftime('%T')} {part}: {what}", flush=True)

    def get(self, kind, name=""):
        return self.kubernetes.api(f"/api/v1/namespaces/default/{kind}/{name}")

    def secret(self, name):
        return {key: base64.b64decode(text).decode() for key, text in self.get("secrets", name)["data"].items()}

    def pod_ids(self, names):
        return {self.get("pods", name)["metadata"]["uid"] for name in names}

    def status(self):
        """Waits until the cluster is ready."""
        return wait("a ready cluster", lambda: json.loads(self.run("kubectl exec kv-0 -- shardkv status --json")))

    def members(self):
        """The id of etcd's cluster, and its members' ids by their names."""
        address = self.get("pods", "kv-etcd-0")["status"]["podIP"]
        answer = json.loads(self.ask_etcd(f"https://{address}:9379/v3/cluster/member/list", "kv-etcd-certificate"))
        return answer["header"]["cluster_id"], {each.get("name"): each["ID"] for each in answer["members"]}

    def ask_etcd(self, url: str, secret: str | None, body: bytes | None = b"{}") -> bytes:
        """Presents the certificate of that secret, if one is named."""
        context = ssl._create_unverified_context()
        if secret:
            files = self.secret(secret)
            (self.folder / "client.pem").write_text(files["tls.crt"] + "\n" + files["tls.key"])
            context.load_cert_chain(self.folder / "client.pem")
        with urllib.request.urlopen(url, body, timeout=30, context=context) as answer:
            return answer.read()

    def erase(self):
        self.follow("Uninstall")
        self.follow("Delete all data")
        wait("no claim", lambda: not self.get("persistentvolumeclaims")["items"])


# Docker and Compose


def start_pod(operator, name, image, arguments, variables, restart="OnFailure"):
    """Starts a container that the others find by its name, as in a network of Compose."""
    container = {
        "name": name,
        "image": INSTALLED_IMAGE if image == operator.image else image,
        "args": arguments,
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "securityContext": {"readOnlyRootFilesystem": True},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    metadata = {"name": name, "labels": {"container": name}}
    pod = {"containers": [container], "restartPolicy": restart, "volumes": [{"name": "data", "emptyDir": {}}]}
    service = {"clusterIP": "None", "selector": metadata["labels"], "publishNotReadyAddresses": True}
    operator.kubernetes.api("/api/v1/namespaces/docker/services", {"metadata": metadata, "spec": service})
    wait(
        "a pod", lambda: operator.kubernetes.api("/api/v1/namespaces/docker/pods", {"metadata": metadata, "spec": pod})
    )


def execute(operator, heading):
    """Runs the section's `docker exec` in the pod of that name, as soon as it has started."""
    operator.followed.add(heading)
    name, command = re.search(r"docker (?:compose )?exec (\S+) (.*)", commands(PAGE, heading)).groups()
    wait(command, lambda: operator.run(f"kubectl -n docker exec {name} -- {command}; echo done"))


def end_containers(operator, signal, *names):
    """Sends the signal, waits until the containers run again, and returns the exit codes."""

    def container(name):
        return operator.kubernetes.api(f"/api/v1/namespaces/docker/pods/{name}")["status"]["containerStatuses"][0]

    def exit_code(name):
        wait(f"{name} runs again", lambda: container(name)["restartCount"] > before[name]["restartCount"])
        return container(name)["lastState"]["terminated"]["exitCode"]

    before = {name: container(name) for name in names}
    for each in before.values():
        call("ctr", "--namespace=k8s.io", "tasks", "kill", f"--signal={signal}", each["containerID"].split("//")[1])
    return [exit_code(name) for name in names]


def try_docker(operator):
    text = (ROOT / "packaging/container/Dockerfile").read_text()
    process = json.loads((operator.folder / "bundle/config.json").read_text())["process"]
    entry_point, command = map(json.loads, re.findall(r"(?m)^(?:ENTRYPOINT|CMD) (.*)", text))
    assert entry_point + command == process["args"]
    assert set(re.findall(r"(?m)^ENV ((?!PATH).*)", text)) <= set(process["env"])
    assert f"USER {process['user']['uid']}:" in text and f"VERSION={operator.image.split(':')[1]}\n" in text
    operator.report("Dockerfile", "it names the same command, user, variables and version as the image")

    operator.run("kubectl create namespace docker")
    script = commands(PAGE, "Run a single node")
    image, arguments = re.search(r"docker run .* (\S+) (server .*)", script).groups()
    start_pod(operator, "kv", image, arguments.split(), {"SHARDKV_SERVER_REDIS_LISTEN": "0.0.0.0:6379"})
    execute(operator, "Run a single node")
    address = operator.kubernetes.api("/api/v1/namespaces/docker/pods/kv")["status"]["podIP"]
    with socket.create_connection((address, 6379), timeout=60) as connection:
        connection.sendall(b"EVAL return(cjson.decode(ARGV[1])[1]) 0 [42]\r\n")
        assert (reply := connection.makefile("rb").readline()) == b":42\r\n", reply
    operator.report("one node", "it takes a write, and runs a Lua script in its confined worker")

    file = ROOT / "packaging/container/compose.yaml"
    project = json.loads(call("docker-compose", "-f", file, "config", "--format=json"))
    assert list(project["services"]["etcd"]["networks"]) == ["registry"] and project["networks"]["registry"]["internal"]
    assert "ports" not in project["services"]["etcd"]
    for name, service in project["services"].items():
        assert "registry" in service["networks"]
        restart = {"unless-stopped": "Always", "on-failure": "OnFailure"}[service["restart"]]
        start_pod(operator, name, service["image"], service.get("command"), service.get("environment", {}), restart)
    execute(operator, "Run three nodes with Compose")
    operator.report("Compose", "its services form a ready cluster, on read-only roots")

    shardkv = "kubectl -n docker exec n1 -- shardkv {} --url shardkv://n1:9000 --timeout 60s".format
    operator.run(shardkv("set color blue"))
    assert end_containers(operator, "SIGKILL", "n2") == [137]
    assert operator.run(shardkv("get color")) == "blue"
    execute(operator, "Run three nodes with Compose")
    operator.report("Compose", "a node that is killed becomes ready again")
    assert end_containers(operator, "SIGTERM", "n1", "n2", "n3") == [0, 0, 0]
    execute(operator, "Run three nodes with Compose")
    assert operator.run(shardkv("get color")) == "blue"
    operator.report("Compose", "SIGTERM ends all nodes with code 0, and they start again with their data")
    operator.run("kubectl -n docker delete pods --all")


# The chart


def install(operator):
    output = operator.follow("Install")
    notes = "\n".join(re.findall(r"(?m)^  (kubectl .*)", output))
    assert operator.run(notes).endswith("green"), notes
    operator.report("install", "the pods are admitted as `restricted`, and the page and the notes lead to a write")


def require_certificates(operator: Operator, _: ServiceLoad) -> str:
    for member in MEMBERS:
        address = operator.get("pods", member)["status"]["podIP"]
        listed = operator.ask_etcd(f"https://{address}:9379/v3/cluster/member/list", "kv-etcd-certificate")
        assert member.encode() in listed
        for port, path, body in ((9379, "/v3/cluster/member/list", b"{}"), (9380, "/members", None)):
            attempts = [(f"https://{address}:{port}{path}", secret) for secret in (None, "kv-certificate")]
            attempts += [(f"http://{address}:{other}{path}", None) for other in (port, 2379, 2380, 9381)]
            for url, secret in attempts:
                try:
                    answer = operator.ask_etcd(url, secret, body)
                except (OSError, http.client.HTTPException):
                    continue
                raise AssertionError(f"{url} has answered a client with the certificate of {secret}: {answer!r}")
    return "each member refuses clients and peers without TLS, without a certificate, or with that of the nodes"


def connect(operator, load):
    assert "green" in operator.follow("Connect an application")
    operator.follow("Create a token")
    token = (operator.folder / "shop.token").read_text().strip()
    wait("the nodes know the new token", lambda: load.write_with(token))
    assert sorted(load.endpoints()) == NODES
    return "a forwarded port, a new token, and Redis with the Service's name in the certificate work"


def upgrade(operator, _):
    before = operator.pod_ids(NODES + MEMBERS), operator.members()
    operator.follow("Upgrade")
    assert not before[0] & operator.pod_ids(NODES + MEMBERS) and operator.members() == before[1]
    return "all six pods are new"


def resize(operator, load):
    before = operator.pod_ids(NODES + MEMBERS)
    operator.follow("Add nodes")
    wait("five endpoints", lambda: len(load.endpoints()) == 5)

    def holders():
        shard_map = json.loads(operator.run("kubectl exec kv-0 -- shardkv shardmap get"))
        return {node for nodes in shard_map["shards"].values() for node in nodes}

    wait("five nodes have shards", lambda: len(holders()) == 5)
    operator.follow("Remove nodes")
    assert sorted(load.endpoints()) == NODES and operator.pod_ids(NODES + MEMBERS) == before
    return "3 → 5 → 3 nodes, and no other pod restarts"


def back_up(operator, load):
    # The restore would undo the writes since the backup.
    with load.paused():
        return back_up_and_restore(operator)


def back_up_and_restore(operator):
    operator.follow("Schedule backups")
    wait("the status has the backup", lambda: operator.status()["last_backup_at_ms"])
    (operator.folder / "backup.token").write_text(operator.secret("kv-tokens")["backup.token"])
    url = f"shardkv://{operator.get('pods', 'kv-0')['status']['podIP']}:9000?routed=true"
    options = f"--url '{url}' --tls-ca ca.crt --tls-server-name kv-client --token-file backup.token --timeout 60s"
    for command in ("set color red", "settings --durability memory", "policy --replicas 1"):
        message = operator.refusal(f"shardkv {command} {options}")
        assert "PERMISSION_DENIED" in message, message
    before = operator.run("date -u +%FT%T.%3NZ").strip()
    operator.run("kubectl exec kv-0 -- shardkv delete color --timeout 60s")
    operator.follow("Restore from a backup", prelude=f"BEFORE={before}\n")
    assert operator.run("kubectl exec kv-0 -- shardkv get color") == "green"
    return "the continuous backups restore a key, and their token changes nothing"


def lose_volume_of_node(operator, _):
    before = operator.get("persistentvolumeclaims", "data-kv-1")["spec"]["volumeName"]
    operator.follow("A node has lost its volume")
    assert operator.get("persistentvolumeclaims", "data-kv-1")["spec"]["volumeName"] != before
    return "the node copies its shards to a new volume"


def lose_volume_of_member(operator, _):
    heading = "One etcd member has lost its volume"
    cluster, before = operator.members()
    assert operator.follow(heading).endswith(blocks(PAGE, heading, "text")[0].splitlines()[-1] + "\n")
    same_cluster, after = operator.members()
    assert same_cluster == cluster and sorted(after) == MEMBERS
    assert [name for name in MEMBERS if after[name] != before[name]] == ["kv-etcd-1"]
    wait(
        "a drain may evict a member",
        lambda: "1" in operator.run("kubectl get pdb kv-etcd -o jsonpath='{.status.disruptionsAllowed}'"),
    )
    return "it rejoins the same etcd as a new member"


def lose_quorum(operator, load):
    heading = "Two or all etcd members have lost their volumes"
    cluster, _ = operator.members()
    for names in (MEMBERS[:2], MEMBERS):
        operator.run(f"kubectl delete pvc data-{' data-'.join(names)} --wait=false")
        # All at once, and at once, so that no member is replaced while the others still run.
        operator.run(f"kubectl delete pod {' '.join(names)} --now")
        for name in names:
            logs = f"kubectl logs {name} -c prepare"
            wait(f"{name} waits", lambda: blocks(PAGE, heading, "text")[0] in operator.run(logs))  # noqa: B023
        load.check()
        assert all(operator.get("pods", name)["status"]["phase"] == "Pending" for name in names)
    assert "rebuilt" in operator.follow(heading)
    assert operator.members()[0] != cluster
    return "the empty members wait while the nodes serve, until the page's commands rebuild the registry"


def delete_all_pods(operator, _):
    before = operator.pod_ids(NODES + MEMBERS)
    operator.follow("All pods have stopped at once")
    operator.run("kubectl rollout status statefulset/kv-etcd")
    assert not before & operator.pod_ids(NODES + MEMBERS)
    return "they return by themselves"


def hold_back_a_stop(operator, load):
    """With kv-0 frozen, kv-2 must keep running, and neither may be an endpoint."""
    frozen = call("pgrep", "--full", "--", "server --node=kv-0").split()
    call("kill", "-STOP", *frozen)
    wait("kv-0 is not ready", lambda: "kv-0" not in load.endpoints())
    before = operator.pod_ids(["kv-2"])
    operator.run("kubectl delete pod kv-2 --wait=false")
    wait("kv-2 asks whether it may stop", lambda: call("pgrep", "--full", "shardkv node may-stop"))
    wait("only kv-1 is an endpoint", lambda: list(load.endpoints()) == ["kv-1"])
    load.wait_for_writes()
    assert operator.pod_ids(["kv-2"]) == before and call("pgrep", "--full", "--", "server --node=kv-2")
    # The liveness probe may have replaced the process by now.
    subprocess.run(["kill", "-CONT", *frozen], capture_output=True)
    wait("kv-2 is replaced", lambda: operator.pod_ids(["kv-2"]) != before)
    operator.run("kubectl rollout status statefulset/kv")
    return "while one node hangs, another one delays its stop, and the Service has neither"


def reinstall(operator, _):
    began = time.monotonic()
    operator.follow("Uninstall")
    wait("no pod", lambda: not operator.get("pods")["items"])
    seconds = time.monotonic() - began
    operator.follow("Install")
    return f"the pods are gone after {seconds:.0f} s, and the same install brings the data back"


STEPS = {
    "access to etcd": require_certificates,
    "applications": connect,
    "rolling update": upgrade,
    "more and fewer nodes": resize,
    "backups": back_up,
    "a node's volume": lose_volume_of_node,
    "one volume of etcd": lose_volume_of_member,
    "two and three volumes of etcd": lose_quorum,
    "all pods deleted": delete_all_pods,
    "stop hook": hold_back_a_stop,
    "uninstall": reinstall,
}


def try_chart(operator):
    for values in ("insecure=true,registry=etcd://etcd:2379", "backups.copy=sync,backups.image=tools,backups.secret=s"):
        operator.run(f"helm template kv {CHART} --set backups.every=6h,{values} | kubectl apply --dry-run=server -f -")
    operator.run(f"helm template no {CHART} | kubectl apply --dry-run=server -f -")
    install(operator)

    def secrets():
        tokens = {key: text for key, text in operator.secret("kv-tokens").items() if key != "tokens"}
        of_etcd = operator.secret("kv-etcd-certificate")
        return operator.secret("kv-ca"), operator.secret("kv-certificate"), tokens, of_etcd

    _, certificate, tokens, _ = generated = secrets()
    with ServiceLoad(operator.kubernetes, certificate["ca.crt"], tokens["app.token"]) as load:
        for part, step in STEPS.items():
            outcome = step(operator, load)
            operator.status()
            operator.report(part, f"{outcome}; {load.check()}")
        load.write_with((operator.folder / "shop.token").read_text().strip())
    assert secrets() == generated
    operator.report("secrets", "the generated ones and the added token have outlasted the upgrades and the uninstall")
    operator.erase()
    assert not operator.get("secrets")["items"]


def try_certificate(operator):
    """cert-manager's defaults are an RSA key in PKCS #1, and an empty subject."""
    heading = "Use your own certificate and tokens"
    (resource,) = blocks(PAGE, heading, "yaml")
    names = re.search(r"dnsNames: \[(.*)\]", resource)[1].replace('"', "").split(", ")
    operator.run(f"""
        mkdir issued; cd issued
        openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -subj /CN=issuer -out ca.crt \
            -addext keyUsage=critical,keyCertSign
        openssl genrsa -traditional -out tls.key
        openssl req -x509 -CA ca.crt -CAkey ca.key -key tls.key -subj / -out tls.crt \
            -addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature \
            -addext extendedKeyUsage=serverAuth,clientAuth -addext 'subjectAltName=critical,DNS:{",DNS:".join(names)}'
        kubectl create secret generic {re.search(r"secretName: (.*)", resource)[1]} --type kubernetes.io/tls \
            --from-file tls.crt --from-file tls.key --from-file ca.crt
    """)
    operator.follow(heading)
    authority = (operator.folder / "issued/ca.crt").read_text()
    with ServiceLoad(operator.kubernetes, authority, operator.secret("kv-tokens")["app.token"]) as load:
        operator.status()
        operator.report("own certificate", f"a standard TLS secret works; {load.check()}")
    operator.erase()


def try_upgrade(operator, older_tree, older_archive):
    """From the chart and the image of the last release, back, and forward again, with continuous backups."""

    def versions():
        """Those of the nodes and of the backup service, without their revisions."""
        places = [*NODES, "deployment/kv-backup"]
        printed = [operator.run(f"kubectl exec {place} -- shardkv --version") for place in places]
        return {re.search(r"shardkv ([\d.]+)", text)[1] for text in printed}

    def finish(part, version):
        for resource in ("statefulset/kv", "statefulset/kv-etcd", "deployment/kv-backup"):
            operator.run(f"kubectl rollout status {resource}")
        wait(f"all pods run {version}", lambda: versions() == {version})
        now = 1000 * time.time()
        wait("the backups are current", lambda: (operator.status()["last_backup_at_ms"] or 0) > now)
        operator.report(part, f"the nodes and the backups run {version}, and the backups advance; {load.check()}")

    def upgrade_twice(part: str) -> None:
        assert "This upgrade is not complete" in operator.follow("Upgrade")
        finish(f"{part}, first half", newer)
        members = operator.members()
        assert "This upgrade is not complete" not in operator.follow("Complete an upgrade from 0.5.0")
        finish(part, newer)
        assert operator.members() == members
        assert operator.get("pods", "kv-etcd-0")["spec"]["containers"][0]["image"] == ETCD_IMAGE
        operator.report(f"etcd after the {part}", require_certificates(operator, load))

    older, newer = re.search(r"shardkv_([\d.]+)_", older_archive.name)[1], operator.image.split(":")[1]
    operator.kubernetes.load_image(older_archive, OLDER_IMAGE)
    values = f"image={OLDER_IMAGE},shards=8,resources.requests.cpu=100m,backups.every=6h"
    operator.run(f"helm install kv {older_tree / CHART} --set {values}; kubectl rollout status statefulset/kv")
    authority, token = operator.secret("kv-certificate")["ca.crt"], operator.secret("kv-tokens")["app.token"]
    with ServiceLoad(operator.kubernetes, authority, token) as load:
        operator.run("kubectl exec kv-0 -- shardkv set color green --timeout 60s")
        finish("the last release", older)
        before = operator.run("date -u +%FT%T.%3NZ").strip()
        upgrade_twice("upgrade")
        operator.follow("Roll back to 0.5.0", prelude="REVISION=1\n")
        finish("rollback", older)
        upgrade_twice("upgrade again")
        operator.run("kubectl exec kv-0 -- shardkv delete color --timeout 60s")
        operator.follow("Restore from a backup", prelude=f"BEFORE={before}\n")
        assert operator.run("kubectl exec kv-0 -- shardkv get color") == "green"
        operator.report("older backups", f"{newer} restores a key from the backups of {older}; {load.check()}")
    operator.erase()


def describe_failure():
    script = """
        kubectl get pods,pvc --all-namespaces
        kubectl get events --field-selector type=Warning | tail -n 20
        for pod in $(kubectl get pods -o name); do kubectl logs $pod --all-containers --prefix --tail 8; done
    """
    subprocess.run(["bash", "-c", script], stdout=sys.stderr)


def main():
    parser = argparse.ArgumentParser(prog="scripts/test.sh containers")
    parser.add_argument("image", type=Path)
    parser.add_argument("--only", type=lambda text: text.split(","))
    parser.add_argument("--older", type=Path, nargs=2, metavar=("CHECKOUT", "IMAGE"))
    arguments = parser.parse_args()
    parts = {
        "docker": try_docker,
        "chart": try_chart,
        "certificate": try_certificate,
        "upgrade": lambda operator: try_upgrade(operator, *arguments.older),
    }
    if not set(arguments.only or []) <= set(parts):
        parser.error(f"--only takes {', '.join(parts)}")
    enter_namespaces()
    with Kubernetes() as kubernetes:
        try:
            operator = Operator(kubernetes, arguments.image)
            operator.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
            for name in arguments.only or parts:
                parts[name](operator)
        except Exception:
            describe_failure()
            raise
    if not arguments.only:
        headings = re.findall(r"(?m)^#+ (.*)", PAGE)
        left_out = {name for name in headings if blocks(PAGE, name)} - operator.followed
        assert not left_out, f"not run: {left_out}"


if __name__ == "__main__":
    main()
