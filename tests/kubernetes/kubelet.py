"""Stands in for the scheduler and the kubelet in the namespace `default`.

Each pod gets a network namespace and its volumes. Its containers run as the pod's user on a read-only root, with the
host's /usr and the binary under test in place of the image. A container that exits is not restarted.
"""

import base64
import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import time
import traceback
import urllib.error
import urllib.request
from pathlib import Path

from control_plane import BRIDGE, HOST, HOST_V6, call
from services import background

CORE = "/api/v1/namespaces/default"
NODE = "stand-in"


class Kubelet:
    def __init__(self, api, services, tools, work):
        self.api, self.services, self.tools, self.work = api, services, tools, work
        self.pods, self.numbers = {}, itertools.count(2)
        # What went wrong in any pod, for the test to report.
        self.faults = []
        api.send("POST", "/api/v1/nodes", {"metadata": {"name": NODE}})
        background(self.run)

    def run(self):
        while True:
            for manifest in self.api.get(f"{CORE}/pods")["items"]:
                uid = manifest["metadata"]["uid"]
                if uid not in self.pods:
                    self.pods[uid] = Pod(self, manifest, next(self.numbers))
                    background(self.pods[uid].run)
                self.pods[uid].is_deleted = "deletionTimestamp" in manifest["metadata"]
            self.services.sync()
            time.sleep(0.5)


class Pod:
    def __init__(self, kubelet, manifest, number):
        self.kubelet, self.api, self.number = kubelet, kubelet.api, number
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name, self.security = self.metadata["name"], self.spec["securityContext"]
        self.path = f"{CORE}/pods/{self.name}"
        self.addresses = [f"10.244.0.{number}", f"fd00:244::{number}"]
        self.log = kubelet.work / "logs" / f"{self.name}.{number}.log"
        self.volumes, self.is_deleted, self.reported = {}, False, None

    def run(self):
        try:
            self.api.send("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": NODE}})
            self.connect()
            self.write_volumes()
            self.report("Pending")
            succeeded = all(map(self.supervise, [*self.spec.get("initContainers", []), self.spec["containers"][0]]))
            self.report("Succeeded" if succeeded else "Failed")
            call(f"ip link delete pod{self.number}")
            while not self.is_deleted:
                time.sleep(0.5)
            # The API server removes a pod that has ended without waiting for this.
            with contextlib.suppress(urllib.error.HTTPError):
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
                self.api.send("DELETE", self.path, options)
        except (OSError, KeyError, subprocess.SubprocessError):
            self.kubelet.faults.append(f"{self.name}: {traceback.format_exc()}")

    def connect(self):
        name = f"pod{self.number}"
        call(f"ip netns add {name}")
        call(f"ip link add name {name} up master {BRIDGE} type veth peer name eth0 netns {name}")
        for command in (
            "link set lo up",
            "link set eth0 up",
            f"address add {self.addresses[0]}/16 dev eth0",
            f"address add {self.addresses[1]}/64 dev eth0 nodad",
            f"route add default via {HOST}",
            f"route add default via {HOST_V6}",
        ):
            call(f"ip -netns {name} {command}")

    def secret(self, name):
        data = self.api.get(f"{CORE}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def files(self, source):
        """Path -> text, for a volume or for one source of a projected volume."""
        if token := source.get("serviceAccountToken"):
            pod = {"kind": "Pod", "apiVersion": "v1", "name": self.name, "uid": self.metadata["uid"]}
            spec = {"audiences": [token["audience"]] if "audience" in token else [], "boundObjectRef": pod}
            path = f"{CORE}/serviceaccounts/{self.spec['serviceAccountName']}/token"
            return {token["path"]: self.api.send("POST", path, {"spec": spec})["status"]["token"]}
        if reference := source.get("secret"):
            data = self.secret(reference.get("name") or reference["secretName"])
        elif reference := source.get("configMap"):
            data = self.api.get(f"{CORE}/configmaps/{reference['name']}")["data"]
        else:
            return {}
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data

    def write_volumes(self, only=None):
        for volume in self.spec["volumes"]:
            if only not in (None, volume["name"]):
                continue
            claim = volume.get("persistentVolumeClaim", {}).get("claimName")
            folder = self.kubelet.work / "volumes" / (claim or f"pod{self.number}-{volume['name']}")
            folder.mkdir(parents=True, exist_ok=True)
            os.chown(folder, 0, self.security["fsGroup"])
            folder.chmod(0o2775)
            self.volumes[volume["name"]] = folder
            options = next(value for key, value in volume.items() if key != "name")
            for source in options.get("sources", [volume]):
                for path, text in self.files(source).items():
                    if not (folder / path).exists() or (folder / path).read_text() != text:
                        (folder / ".new").write_text(text)
                        (folder / ".new").chmod(options["defaultMode"])
                        (folder / ".new").rename(folder / path)

    def environment(self, container):
        values = {"PATH": "/image:/usr/bin:/bin"}
        for source in container.get("envFrom", []):
            values |= self.secret(source["secretRef"]["name"])
        for variable in container.get("env", []):
            source = variable.get("valueFrom", {})
            if reference := source.get("secretKeyRef"):
                value = self.secret(reference["name"])[reference["key"]]
            elif reference := source.get("fieldRef"):
                value = self.metadata[reference["fieldPath"].removeprefix("metadata.")]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda name: values.get(name[1], name[0]), variable["value"])
            values[variable["name"]] = value
        return values

    def sandbox(self, container):
        """The words before a command that run it in this container."""
        words = ["ip", "netns", "exec", f"pod{self.number}", str(self.kubelet.tools / "bwrap"), "--clearenv"]
        words += ["--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID", "--dev", "/dev", "--proc", "/proc"]
        mounts = [(path, path, True) for path in ("/usr", "/bin", "/lib", "/lib64", "/etc/hosts", "/etc/ssl")]
        mounts += [(path, path, True) for path in ("/etc/alternatives", "/etc/ld.so.cache", "/etc/nsswitch.conf")]
        mounts.append((self.kubelet.work / "image", "/image", True))
        mounts += [(self.volumes[it["name"]], it["mountPath"], it.get("readOnly")) for it in container["volumeMounts"]]
        for source, target, is_read_only in mounts:
            # bubblewrap would create the parents for root alone.
            words += [word for parent in Path(target).parents[-2::-1] for word in ("--dir", str(parent))]
            words += ["--ro-bind-try" if is_read_only else "--bind", str(source), target]
        for name, value in self.environment(container).items():
            words += ["--setenv", name, value]
        user = [f"--reuid={self.security['runAsUser']}", f"--regid={self.security['runAsGroup']}"]
        return [*words, "--remount-ro", "/", "setpriv", *user, f"--groups={self.security['fsGroup']}", "--no-new-privs"]

    def supervise(self, container):
        """Runs a container until it exits or the pod is deleted. True if it succeeded by itself."""
        sandbox, is_main = self.sandbox(container), container in self.spec["containers"]
        (self.kubelet.work / "exec" / self.name).write_text(json.dumps(sandbox))
        command = [*sandbox, *container.get("command", ["tidewater"]), *container.get("args", [])]
        with open(self.log, "a") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        while process.poll() is None and not self.is_deleted:
            if is_main:
                self.report("Running", self.is_ready(container))
            time.sleep(1)
        if process.poll() is None:
            self.stop(container, sandbox, process)
            return False
        if process.returncode != 0:
            self.kubelet.faults.append(f"{self.name} exited with {process.returncode}: {self.log.read_text()[-2000:]}")
        return process.returncode == 0

    def stop(self, container, sandbox, process):
        if hook := container.get("lifecycle", {}).get("preStop"):
            with open(self.log.with_suffix(".prestop"), "w") as log:
                subprocess.run([*sandbox, *hook["exec"]["command"]], stdout=log, stderr=log, check=False)
        # bubblewrap does not pass signals on.
        for status in Path("/proc").glob("[0-9]*/status"):
            with contextlib.suppress(OSError):
                if f"\nPPid:\t{process.pid}\n" in status.read_text():
                    os.kill(int(status.parent.name), signal.SIGTERM)
        process.wait(self.spec["terminationGracePeriodSeconds"])

    def is_ready(self, container):
        if "readinessProbe" not in container:
            return True
        probe = container["readinessProbe"]["httpGet"]
        port = next(port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
        try:
            urllib.request.urlopen(f"http://{self.addresses[0]}:{port}{probe['path']}", timeout=2).close()
        except OSError:
            return False
        return True

    def report(self, phase, is_ready=False):
        if self.reported == (phase, is_ready):
            return
        self.reported = (phase, is_ready)
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        status = {
            "phase": phase,
            "podIP": self.addresses[0],
            "podIPs": [{"ip": address} for address in self.addresses],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
        }
        self.api.send("PATCH", f"{self.path}/status", {"status": status})
