"""Stands in for scheduler and kubelet: it runs each pod's first container, probes it, and reports its state."""

import base64
import http.client
import re
import shutil
import subprocess
import threading
import time
import traceback
from pathlib import Path

from control_plane import SERVER

NODE = "node"
POLL_SECONDS = 0.25
RESTART_PAUSE_SECONDS = 1


class Kubelet:
    def __init__(self, plane, network):
        self.plane = plane
        self.network = network
        # The newest pod of each namespace and name.
        self.pods = {}
        # What a user would call a fault: an exit that nobody asked for, a failed probe for life, a slow stop.
        self.incidents = []
        plane.create("/api/v1/nodes", {"metadata": {"name": NODE}})
        self.in_background(self.watch)

    def in_background(self, work):
        def guarded():
            try:
                work()
            except Exception:
                self.incidents.append(traceback.format_exc())
                raise

        threading.Thread(target=guarded, daemon=True).start()

    def watch(self):
        started = set()
        while True:
            for found in self.plane.get("/api/v1/pods")["items"]:
                metadata = found["metadata"]
                key = (metadata["namespace"], metadata["name"])
                if metadata["uid"] not in started:
                    started.add(metadata["uid"])
                    self.pods[key] = Pod(self, found)
                    self.in_background(self.pods[key].live)
                if "deletionTimestamp" in metadata:
                    self.pods[key].is_deleted.set()
            self.network.follow(self.plane.get("/apis/discovery.k8s.io/v1/endpointslices")["items"])
            time.sleep(POLL_SECONDS)


class Pod:
    def __init__(self, kubelet, found):
        self.kubelet = kubelet
        self.plane = kubelet.plane
        self.spec = found["spec"]
        self.container = self.spec["containers"][0]
        self.name = found["metadata"]["name"]
        self.uid = found["metadata"]["uid"]
        self.objects = f"/api/v1/namespaces/{found['metadata']['namespace']}"
        self.path = f"{self.objects}/pods/{self.name}"
        self.folder = self.plane.work / "pods" / self.uid
        self.log_path = self.plane.work / f"{found['metadata']['namespace']}.{self.name}.log"
        self.is_deleted = threading.Event()
        self.is_killed = False
        self.is_ready = False
        self.process = None
        self.address = None

    def kill(self):
        """Ends the container as a crash would."""
        self.is_killed = True
        self.process.kill()

    def log(self):
        """The lines of this pod, without those of earlier pods with its name."""
        return self.log_path.read_text().partition(self.uid)[2] if self.process else ""

    def live(self):
        self.plane.create(f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": NODE}})
        namespace, self.address = self.kubelet.network.attach()
        (self.folder / "root").mkdir(parents=True)
        mounts = [self.mount(mount) for mount in self.container.get("volumeMounts", [])]
        self.report("Running")
        while not self.is_deleted.is_set():
            self.start(namespace, mounts)
            code = self.supervise()
            if self.spec["restartPolicy"] == "Never":
                self.report("Succeeded" if code == 0 else "Failed")
                self.is_deleted.wait()
            elif not self.is_deleted.is_set():
                if not self.is_killed:
                    self.kubelet.incidents.append(f"{self.name} has ended with {code}")
                self.is_killed = False
                self.set_ready(False)
                self.is_deleted.wait(RESTART_PAUSE_SECONDS)
        self.kubelet.network.detach(namespace)
        shutil.rmtree(self.folder)
        self.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def start(self, namespace, mounts):
        variables = self.variables()
        command = [expand(word, variables) for word in self.container["command"] + self.container.get("args", [])]
        enter = ["nsenter", f"--net=/run/netns/{namespace}", "unshare", "--mount"]
        container = [Path(__file__).with_name("container"), self.folder / "root", SERVER, *mounts, "--"]
        with self.log_path.open("a") as log:
            print(f"-- pod {self.uid} starts at {self.address}", file=log, flush=True)
            assignments = [f"{name}={value}" for name, value in variables.items()]
            self.process = subprocess.Popen([*enter, *container, *assignments, *command], stdout=log, stderr=log)

    def supervise(self):
        """Probes the container until it ends or the pod is deleted. Returns its exit code."""
        readiness, liveness = (Probe(self, kind) for kind in ("readinessProbe", "livenessProbe"))
        while self.process.poll() is None and not self.is_deleted.wait(POLL_SECONDS):
            if (verdict := readiness.verdict()) is not None:
                self.set_ready(verdict)
            if liveness.verdict() is False:
                self.kubelet.incidents.append(f"{self.name} has failed its probe for life")
        self.process.terminate()
        return self.process.wait(self.spec["terminationGracePeriodSeconds"])

    def set_ready(self, is_ready):
        if is_ready != self.is_ready:
            self.is_ready = is_ready
            self.report("Running")

    def report(self, phase):
        ready = {
            "type": "Ready",
            "status": str(self.is_ready),
            "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime()),
        }
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [ready]}
        code, text = self.plane.call("PATCH", f"{self.path}/status", {"status": status})
        assert code == 200, text

    def data(self, kind, name, *, optional=False):
        found = self.plane.get(f"{self.objects}/{kind}/{name}")
        if optional and not found:
            return {}
        assert found, f"{self.name} needs {kind}/{name}"
        decode = (lambda text: base64.b64decode(text).decode()) if kind == "secrets" else str
        return {key: decode(value) for key, value in found["data"].items()}

    def variables(self):
        """Read anew for each start, as a kubelet does. The first is the image's."""
        variables = {"ETCD_ADOPT_ETCD_DATA": "true"}
        for source in self.container.get("envFrom", []):
            [(kind, reference)] = source.items()
            variables |= self.data({"configMapRef": "configmaps", "secretRef": "secrets"}[kind], reference["name"])
        for variable in self.container.get("env", []):
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                    value = self.name
                case {"valueFrom": source}:
                    [(field, reference)] = source.items()
                    kind = {"configMapKeyRef": "configmaps", "secretKeyRef": "secrets"}[field]
                    data = self.data(kind, reference["name"], optional=reference.get("optional"))
                    if reference.get("optional") and reference["key"] not in data:
                        continue
                    value = data[reference["key"]]
                case _:
                    value = expand(variable["value"], variables)
            variables[variable["name"]] = value
        return variables

    def mount(self, mount):
        """Fills a volume. Returns the argument for the script `container`."""
        [volume] = [volume for volume in self.spec["volumes"] if volume["name"] == mount["name"]]
        folder = self.folder / volume["name"]
        files = {}
        match volume:
            case {"persistentVolumeClaim": {"claimName": name}}:
                claim = self.plane.get(f"{self.objects}/persistentvolumeclaims/{name}")
                folder = self.plane.work / "volumes" / claim["metadata"]["uid"]
                (folder / "lost+found").mkdir(parents=True, exist_ok=True)
            case {"secret": secret}:
                files = self.data("secrets", secret["secretName"], optional=secret.get("optional"))
            case {"configMap": {"name": name}}:
                files = self.data("configmaps", name)
            case _:
                assert "emptyDir" in volume, volume
        folder.mkdir(exist_ok=True)
        for name, text in files.items():
            (folder / name).write_text(text)
        return f"{folder}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"


class Probe:
    def __init__(self, pod, kind):
        self.pod = pod
        self.settings = pod.container.get(kind)
        self.due = time.monotonic() + (self.settings or {}).get("initialDelaySeconds", 0)
        self.failures = 0

    def verdict(self):
        """True or False; None if the probe is not due, or has not failed often enough."""
        if not self.settings or time.monotonic() < self.due:
            return None
        self.due = time.monotonic() + self.settings["periodSeconds"]
        self.failures = 0 if self.passes() else self.failures + 1
        if 0 < self.failures < self.settings["failureThreshold"]:
            return None
        return self.failures == 0

    def passes(self):
        page = self.settings["httpGet"]
        [port] = [port["containerPort"] for port in self.pod.container["ports"] if port["name"] == page["port"]]
        connection = http.client.HTTPConnection(self.pod.address, port, timeout=self.settings["timeoutSeconds"])
        try:
            connection.request("GET", page["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()


def expand(text, variables):
    """Replaces $(NAME) by a variable that is defined before."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)
