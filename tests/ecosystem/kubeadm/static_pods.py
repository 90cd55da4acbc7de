"""Stands in for a kubelet: it runs the command of etcd's manifest, and publishes a mirror pod for every manifest."""

import hashlib
import json
import os
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from control_plane import SERVER, run
from host import Host, Object

POLL_SECONDS = 0.3
GRACE_SECONDS = 30


def parse(manifest: str) -> Object:
    return json.loads(run("kubectl", "patch", "--local", "--filename=-", "--patch={}", "--output=json", stdin=manifest))


class StaticPods:
    def __init__(self, host: Host) -> None:
        self.host = host
        self.process: subprocess.Popen[bytes] | None = None
        self.log = host.root.with_suffix(".log")
        # The manifest from which the process was started, and those that the apiserver knows, by component.
        self.started = ""
        self.published: dict[str, str] = {}
        # Two threads, because the apiserver may be waiting for this very store.
        for step in (self.run_store, self.publish):
            threading.Thread(target=self.repeat, args=[step], daemon=True).start()

    @staticmethod
    def repeat(step: Callable[[], None]) -> None:
        while True:
            step()
            time.sleep(POLL_SECONDS)

    def manifest(self, component: str) -> str:
        with suppress(FileNotFoundError):
            return (self.host.manifests / f"{component}.yaml").read_text()
        return ""

    def is_settled(self) -> bool:
        return all(self.published.get(path.stem) == path.read_text() for path in self.host.manifests.glob("*.yaml"))

    def run_store(self) -> None:
        manifest = self.manifest("etcd")
        if self.process:
            if manifest == self.started and self.process.poll() is None:
                return
            self.process.terminate()
            self.process.wait(GRACE_SECONDS)

        self.process = self.start(parse(manifest)["spec"]["containers"][0]) if manifest else None
        self.started = manifest

    def start(self, container: Object) -> subprocess.Popen[bytes]:
        program, *flags = container["command"]
        variables = {variable["name"]: variable["value"] for variable in container.get("env", [])}
        if "-sternpost." in container["image"]:
            program = SERVER
            variables["ETCD_ADOPT_ETCD_DATA"] = "true"

        with self.log.open("a") as log:
            return subprocess.Popen(self.host.command(program, *flags), env=os.environ | variables, stderr=log)

    def publish(self) -> None:
        for component in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"):
            manifest = self.started if component == "etcd" else self.manifest(component)
            if manifest != self.published.get(component, ""):
                with suppress(RuntimeError):
                    self.replace_mirror(f"{component}-{self.host.name}", manifest)
                    self.published[component] = manifest

    def replace_mirror(self, name: str, manifest: str) -> None:
        kubectl = ["kubectl", "--namespace=kube-system", "--request-timeout=10s"]
        run(*kubectl, "delete", "pod", name, "--force", "--ignore-not-found", "--wait=false")
        if not manifest:
            return

        pod = parse(manifest)
        digest = hashlib.sha256(manifest.encode()).hexdigest()
        marks = {"kubernetes.io/config.hash": digest, "kubernetes.io/config.mirror": digest}
        pod["metadata"] |= {"name": name, "annotations": pod["metadata"].get("annotations", {}) | marks}
        pod["spec"]["nodeName"] = self.host.name
        run(*kubectl, "create", "--validate=false", "--filename=-", stdin=json.dumps(pod))
        run(*kubectl, "patch", "pod", name, "--subresource=status", '--patch={"status": {"phase": "Running"}}')
