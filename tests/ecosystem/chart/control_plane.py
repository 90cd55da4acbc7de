"""A real apiserver with the controllers that the chart relies on, and helm and kubectl for it."""

import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading
import time
from pathlib import Path

CHART = Path(__file__).resolve().parents[3] / "packaging/chart"
SERVER = os.environ["STERNPOST_BINARY"]
PORT = 6443
PATIENCE_SECONDS = 180
# The apiserver closes a connection that is idle for much longer.
IDLE_SECONDS = 30
CONTROLLERS = "statefulset,job,endpointslice,disruption,serviceaccount,garbagecollector"


def run(*command, stdin=None):
    """The output of a command that must succeed."""
    ended = subprocess.run([str(word) for word in command], input=stdin, capture_output=True, text=True)
    if ended.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {ended.stderr}{ended.stdout}")
    return ended.stdout


def until(what, attempt):
    """Tries until the answer is true, and returns it."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            if answer := attempt():
                return answer
        except OSError as error:
            answer = error
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain for {what}: {answer!r}")
        time.sleep(0.2)


class ControlPlane:
    def __init__(self, work, address):
        self.work = work
        self.token = secrets.token_hex()
        self.connections = threading.local()
        self.certificate = work / "apiserver.crt"
        key = work / "apiserver.key"
        subject = ["-subj", "/CN=apiserver", "-addext", "subjectAltName=IP:127.0.0.1"]
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-keyout",
            key,
            "-out",
            self.certificate,
            *subject,
        )
        (work / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.write_kubeconfig()
        self.start("store", SERVER, "--data-dir", work / "store", "--ballast-bytes=1MiB")
        self.start(
            "apiserver",
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={address}",
            f"--secure-port={PORT}",
            f"--tls-cert-file={self.certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={work / 'tokens'}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://127.0.0.1",
            "--service-cluster-ip-range=198.51.100.0/24",
            # Its controller would keep a claim until no pod uses it.
            "--disable-admission-plugins=StorageObjectInUseProtection",
        )
        until("the apiserver", lambda: self.call("GET", "/readyz")[0] == 200)
        options = [f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0"]
        self.start("controllers", "kube-controller-manager", f"--controllers={CONTROLLERS}", *options)

    def write_kubeconfig(self):
        cluster = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": str(self.certificate)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        path = self.work / "kubeconfig"
        path.write_text(json.dumps(config))
        path.chmod(0o600)
        os.environ.update(KUBECONFIG=str(path), HOME=str(self.work))

    def start(self, name, *command):
        """The program ends with this run's namespace of processes."""
        with (self.work / f"{name}.out").open("w") as log:
            subprocess.Popen(command, stdout=log, stderr=log)

    def call(self, method, path, body=None):
        """The status and the text of the answer. Each thread keeps one connection."""
        if time.monotonic() > getattr(self.connections, "good_until", 0):
            context = ssl.create_default_context(cafile=self.certificate)
            self.connections.open = http.client.HTTPSConnection("127.0.0.1", PORT, context=context)
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        self.connections.good_until = 0
        self.connections.open.request(method, path, body and json.dumps(body), headers)
        answer = self.connections.open.getresponse()
        text = answer.read().decode()
        self.connections.good_until = time.monotonic() + IDLE_SECONDS
        return answer.status, text

    def get(self, path):
        """An object; None if it does not exist."""
        status, text = self.call("GET", path)
        assert status in (200, 404), text
        return json.loads(text) if status == 200 else None

    def create(self, path, body):
        status, text = self.call("POST", path, body)
        assert status == 201, text

    def create_namespace(self, name):
        """It admits only pods that meet the strictest standard of Kubernetes."""
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
