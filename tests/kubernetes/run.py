"""The chart on a real control plane, with the commands of docs/operate/kubernetes.md. Run by scripts/kubernetes.sh."""

import base64
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import textwrap
import time
import urllib.error
import urllib.request
from pathlib import Path

import control_plane
from kubelet import CORE, Kubelet
from services import Services

ROOT = Path(__file__).resolve().parents[2]
WATCH = "http://live-watch.default.svc"
COMMAND_SECONDS = 400


def commands(heading):
    """The indented blocks of a section of the manual, as one script."""
    section = (ROOT / "docs/operate/kubernetes.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    script = textwrap.dedent("\n".join(line for line in section.splitlines() if line.startswith("    ")))
    assert script, f"no commands under {heading}"
    return script


def request(url, token=None, method="GET", body=None):
    """Status and text of the response."""
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    data = None if body is None else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=20) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


class Test:
    def __init__(self, tools, binary, work):
        self.work = work
        for folder in ("logs", "exec", "image", "bin"):
            (work / folder).mkdir()
        shutil.copy(binary, work / "image/tidewater")
        shutil.copy(ROOT / "deploy/tidewater-backup", work / "image")
        (work / "bin/kubectl").symlink_to(ROOT / "tests/kubernetes/kubectl.py")
        (work / "bin/helm").symlink_to(tools / "helm")
        (work / "deploy").symlink_to(ROOT / "deploy")
        for name in [name for name in os.environ if re.match(r"TIDEWATER_|HELM_|.*_proxy$", name, re.IGNORECASE)]:
            del os.environ[name]
        os.environ["PATH"] = f"{work}/bin:{work}/image:{os.environ['PATH']}"
        os.environ.update(HOME=str(work), KUBECONFIG=f"{work}/kubeconfig", REAL_KUBECTL=f"{tools}/kubectl")
        self.api = control_plane.start(tools, work)
        self.services = Services(self.api, work / "hosts")
        self.kubelet = Kubelet(self.api, self.services, tools, work)
        self.restrict("default")
        self.push_url = self.token = self.encoder = None

    def restrict(self, namespace):
        self.shell(f"kubectl label namespace {namespace} pod-security.kubernetes.io/{{enforce,warn}}=restricted")

    def until(self, what, condition, seconds=120):
        def checked():
            assert not self.kubelet.faults, self.kubelet.faults[0]
            return condition()

        return control_plane.until(what, checked, seconds)

    def shell(self, script):
        """Runs a script to its end and returns its output; fails early if a pod does."""
        with open(self.work / "logs/commands.log", "a+") as log:
            print(f"$ {script}", file=log, flush=True)
            start = log.tell()
            process = subprocess.Popen(["bash", "-euo", "pipefail", "-c", script], cwd=self.work, stdout=log, stderr=log)
            self.until(script, lambda: process.poll() is not None, COMMAND_SECONDS)
            log.seek(start)
            output = log.read()
        assert process.returncode == 0 and "violate PodSecurity" not in output, f"{script}\n{output}"
        return output

    def tidewater(self, arguments):
        return self.shell(f"kubectl exec live-origin-0 -- tidewater {arguments}")

    def secret(self, name, key):
        return base64.b64decode(self.api.get(f"{CORE}/secrets/{name}")["data"][key]).decode()

    def pods(self, component):
        return self.api.get(f"{CORE}/pods?labelSelector=app.kubernetes.io/component={component}")["items"]

    def publish(self):
        if self.encoder:
            self.encoder.kill()
        source = "-re -f lavfi -i testsrc=size=426x240:rate=10 -c:v libx264 -preset ultrafast -pix_fmt yuv420p -g 10"
        with open(self.work / "logs/encoder.log", "a") as log:
            command = ["ffmpeg", "-nostdin", "-v", "warning", *source.split(), "-f", "flv", self.push_url]
            self.encoder = subprocess.Popen(command, stderr=log)

    def play(self, url):
        """Decodes two seconds of the stream, and returns its height."""
        self.until(f"{url} exists", lambda: urllib.request.urlopen(url, timeout=20).read(3) == b"FLV", 60)
        output = self.shell(f"ffmpeg -nostdin -hide_banner -i '{url}' -frames:v 20 -f framecrc -")
        assert len(re.findall(r"^0, ", output, re.MULTILINE)) == 20, output
        return int(re.search(r"#dimensions 0: \d+x(\d+)", output)[1])

    def installation_enrols_edges(self):
        output = self.shell(commands("Install"))
        self.push_url = re.search(r"rtmp://\S+/live/me\?\S+", output)[0]
        self.token = re.search(r"eyJ[\w.-]+", output)[0]
        status, edges = self.tidewater("cluster status"), self.pods("edge")
        assert len(edges) == 2, edges
        for pod in edges:
            assert re.search(rf"{pod['metadata']['name']} .*\bup\b", status), status

    def stream_plays_with_a_token_over_ipv4_and_ipv6(self):
        self.publish()
        v4, v6 = self.api.get(f"{CORE}/services/live-watch")["spec"]["clusterIPs"]
        for host in (v4, f"[{v6}]"):
            assert self.play(f"http://{host}/live/me.flv?token={self.token}") == 240
            assert request(f"http://{host}/live/me.m3u8")[0] == 401
        _, push_v6 = self.api.get(f"{CORE}/services/live-push")["spec"]["clusterIPs"]
        self.push_url = re.sub(r"//[^/]+", f"//[{push_v6}]:1935", self.push_url, count=1)

    def upgrade_drains_pods_and_adds_workloads(self):
        self.shell(f"helm upgrade live deploy/helm -f values.yaml -f {ROOT}/tests/kubernetes/features.yaml")
        for workload in ("sts/live-origin", "deploy/live-edge", "sts/live-recorder", "deploy/live-transcoder"):
            self.shell(f"kubectl rollout status {workload}")
        hooks = list(self.work.glob("logs/*.prestop"))
        assert len(hooks) == 5, hooks
        for hook in hooks:
            assert "drain" in hook.read_text() and "error" not in hook.read_text(), hook.read_text()

    def urls_from_the_api_play_a_rendition_that_is_recorded(self):
        self.publish()
        admin = self.secret("tidewater-admin", "token")
        url = "http://live-api/api/v1/rooms/live/me"
        assert request(url, None, "PUT", {})[0] == 401
        status, text = request(url, admin, "PUT", {"user": "viewer"})
        assert status == 200, text
        rendition = json.loads(text)["play"]["flv"] + "&q=144p"
        # It has the source's frames until ffmpeg delivers.
        self.until("the rendition has its own size", lambda: self.play(rendition) == 144, 40)
        volumes = self.work / "volumes"
        self.until("a segment is stored", lambda: list(volumes.glob("archive/**/*.pack")))
        assert (volumes / "data-live-recorder-0/spool").is_dir()

    def secrets_stay_out_of_config_maps_and_transcoders(self):
        values = ["inline-secret", self.secret("tidewater-auth", "token_secret")]
        visible = self.shell("kubectl get configmaps,pods,statefulsets,deployments,cronjobs -o json")
        assert "max_connections = 2000000\\n" in visible
        for value in [*values, self.secret("tidewater-admin", "token")]:
            assert value not in visible, f"{value} is outside a Secret"
        for component, expected in (("origin", True), ("transcoder", False)):
            pod = self.pods(component)[0]["metadata"]["name"]
            seen = self.shell(f"kubectl exec {pod} -- sh -c 'env; cat /secrets/* /etc/tidewater/*'")
            assert [value in seen for value in values] == [expected] * 2, f"{pod}: {seen}"

    def changed_secret_applies_without_a_restart(self):
        new = secrets.token_hex(32)
        self.api.send("PATCH", f"{CORE}/secrets/tidewater-auth", {"stringData": {"token_secret": new}})
        for pod in list(self.kubelet.pods.values()):
            if not pod.is_deleted:
                pod.write_volumes("secrets")

        def status(token):
            return request(f"{WATCH}/live/me.m3u8?token={token}")[0]

        def new_token_plays():
            self.token = re.search(r"eyJ[\w.-]+", self.tidewater("token create live/me"))[0]
            return status(self.token) == 200

        old = self.token
        self.until("the old token is refused", lambda: status(old) == 401, 30)
        self.until("a new token is accepted", new_token_plays, 30)

    def service_monitor_reaches_every_node(self):
        for kind in ("ServiceMonitor", "PrometheusRule"):
            plural, group = f"{kind.lower()}s", "monitoring.coreos.com"
            schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
            spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
            definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
            self.api.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        self.shell("kubectl wait --for=condition=established crd --all")
        self.shell(commands("Monitoring"))
        objects = "/apis/monitoring.coreos.com/v1/namespaces/default"
        assert "TidewaterNodeDown" in json.dumps(self.api.get(f"{objects}/prometheusrules/live")["spec"])
        monitor = self.api.get(f"{objects}/servicemonitors/live")["spec"]
        selector = ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))
        [service] = self.api.get(f"{CORE}/services?labelSelector={selector}")["items"]
        [endpoint] = monitor["endpoints"]
        token = self.secret(**endpoint["authorization"]["credentials"])

        def targets():
            found = self.services.endpoints(service["metadata"]["name"], endpoint["port"])
            return len(found) == 6 and found

        for address, port, _ in self.until("six nodes are listed", targets):
            status, text = request(f"http://{address}:{port}{endpoint['path']}", token)
            assert status == 200 and "tidewater_" in text, f"{address}: {status}"

    def backup_restores_the_publish_key(self):
        self.shell(commands("Backups"))
        assert list(self.work.glob("volumes/live-backups/events-*.db"))
        self.tidewater("key create live/later")
        self.shell(commands("Disaster recovery"))
        keys = self.tidewater("key list")
        assert "live/me" in keys and "live/later" not in keys, keys
        self.until("three voters", lambda: len(re.findall(r"\bup\b.*\b(voter|leader)\b", self.tidewater("cluster status"))) == 3)
        self.publish()
        assert self.play(f"{WATCH}/live/me.flv?token={self.token}") == 240

    def production_values_are_admitted(self):
        self.shell("kubectl create namespace video && kubectl create priorityclass video --value 1000")
        self.restrict("video")
        self.shell("helm install live deploy/helm -n video -f deploy/helm/production.yaml")
        self.shell("kubectl -n video create job backup --from=cronjob/live-backup")
        self.until("11 pods exist", lambda: len(self.api.get("/api/v1/namespaces/video/pods")["items"]) == 11)


def main():
    tools, binary, work = map(Path, sys.argv[1:])
    test = Test(tools, binary, work)
    for step in (
        test.installation_enrols_edges,
        test.stream_plays_with_a_token_over_ipv4_and_ipv6,
        test.upgrade_drains_pods_and_adds_workloads,
        test.urls_from_the_api_play_a_rendition_that_is_recorded,
        test.secrets_stay_out_of_config_maps_and_transcoders,
        test.changed_secret_applies_without_a_restart,
        test.service_monitor_reaches_every_node,
        test.backup_restores_the_publish_key,
        test.production_values_are_admitted,
    ):
        started = time.monotonic()
        try:
            step()
            assert not test.kubelet.faults, test.kubelet.faults[0]
        except AssertionError:
            print(f"FAIL {step.__name__}; logs are in {work}/logs")
            raise
        print(f"PASS {step.__name__} ({time.monotonic() - started:.0f} s)")


if __name__ == "__main__":
    main()
