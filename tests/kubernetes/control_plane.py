"""etcd, kube-apiserver and kube-controller-manager on a dual-stack bridge, and a client of that API."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.request

BRIDGE = "pods"
HOST = "10.244.0.1"
HOST_V6 = "fd00:244::1"
SERVER = f"https://{HOST}:6443"
CONTROLLERS = (
    "deployment,replicaset,statefulset,job,serviceaccount,root-ca-cert-publisher,"
    "endpointslice,garbagecollector"
)


def call(command):
    subprocess.run(command.split(), check=True, capture_output=True)


def until(what, condition, seconds=120):
    """The first true value of `condition`. An OSError counts as false."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := condition():
                return last
        except OSError as error:
            last = error
        time.sleep(0.5)
    raise AssertionError(f"not within {seconds} s: {what} (last: {last})")


class Api:
    def __init__(self, ca, token):
        self.tls = ssl.create_default_context(cafile=ca)
        self.token = token

    def send(self, method, path, body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=30) as response:
            return json.load(response)

    def get(self, path):
        return self.send("GET", path)


def start_network():
    for command in (
        "mount -t tmpfs netns /run/netns",
        "ip link set lo up",
        f"ip link add name {BRIDGE} address 02:00:00:00:00:01 type bridge",
        f"ip address add {HOST}/16 dev {BRIDGE}",
        f"ip address add {HOST_V6}/64 dev {BRIDGE} nodad",
        f"ip link set {BRIDGE} up",
    ):
        call(command)


def start(tools, work):
    """Starts the control plane and writes `work`/kubeconfig. The processes end with the PID namespace."""
    start_network()
    cert, key, token = work / "api.crt", work / "api.key", secrets.token_hex()
    ca, ca_key = work / "api-ca.crt", work / "api-ca.key"
    new = "openssl req -x509 -newkey rsa:2048 -nodes -days 1"
    call(f"{new} -subj /CN=ca -addext keyUsage=keyCertSign -keyout {ca_key} -out {ca}")
    call(
        f"{new} -subj /CN=api -CA {ca} -CAkey {ca_key} -keyout {key} -out {cert} "
        f"-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:kubernetes.default.svc,IP:{HOST}"
    )
    (work / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(ca)}}],
        "users": [{"name": "admin", "user": {"token": token}}],
    }
    (work / "kubeconfig").touch(0o600)
    (work / "kubeconfig").write_text(json.dumps(kubeconfig))

    def spawn(program, arguments):
        with open(work / "logs" / f"{program}.log", "w") as log:
            subprocess.Popen([tools / program, *arguments.split()], stdout=log, stderr=log)

    spawn("etcd", f"--data-dir {work}/etcd")
    spawn(
        "kube-apiserver",
        f"--etcd-servers http://127.0.0.1:2379 --advertise-address {HOST} --authorization-mode RBAC "
        f"--tls-cert-file {cert} --tls-private-key-file {key} --token-auth-file {work}/tokens.csv "
        f"--service-account-key-file {key} --service-account-signing-key-file {key} "
        "--service-account-issuer https://kubernetes.default.svc "
        "--service-cluster-ip-range 10.96.0.0/24,fd00:96::/112",
    )
    api = Api(ca, token)
    until("the API server starts", lambda: api.get("/api/v1/namespaces/default/services/kubernetes"))
    spawn(
        "kube-controller-manager",
        f"--kubeconfig {work}/kubeconfig --leader-elect=false --secure-port 0 "
        f"--root-ca-file {ca} --controllers {CONTROLLERS}",
    )
    until("the controllers start", lambda: api.get("/api/v1/namespaces/default/serviceaccounts/default"))
    return api
