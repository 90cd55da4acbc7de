"""A control plane with RBAC and all default controllers, on three members of a store with mutual TLS."""

import json
import subprocess
import sys
from pathlib import Path

from api import Api
from control_plane import run, until

SUBJECTS = {
    "member": "/CN=member",
    "apiserver": "/CN=apiserver",
    "admin": "/O=system:masters/CN=admin",
    "kube-controller-manager": "/CN=system:kube-controller-manager",
    "kube-scheduler": "/CN=system:kube-scheduler",
}


class Cluster:
    """Listens on `port` and the six ports after it. Its programs end with this run's PID namespace."""

    def __init__(self, store: str, port: int, work: Path, logs: Path) -> None:
        self.port = port
        self.work = work
        self.logs = logs
        self.programs: dict[str, subprocess.Popen[bytes]] = {}
        work.mkdir()
        logs.mkdir(parents=True)

        self.issue_certificates()
        self.start_apiserver(self.start_members(store))
        api = Api(port, work)
        until("the apiserver", lambda: api.call("GET", "/readyz"))
        until("the namespace of leases", lambda: api.call("GET", "/api/v1/namespaces/kube-node-lease"))

        self.start("nodes", sys.executable, "-B", str(Path(__file__).with_name("nodes.py")), str(port), str(work))
        self.start_controller("kube-scheduler")
        self.start_controller(
            "kube-controller-manager",
            "--use-service-account-credentials",
            "--service-account-private-key-file=apiserver.key",
            "--root-ca-file=ca.crt",
            "--flex-volume-plugin-dir=plugins",
        )
        until("the controllers", lambda: api.call("GET", "/api/v1/namespaces/default/serviceaccounts/default"))

    def issue_certificates(self) -> None:
        def issue(name: str, subject: str, *flags: str | Path) -> None:
            key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
            files = ["-keyout", self.work / f"{name}.key", "-out", self.work / f"{name}.crt"]
            run("openssl", "req", "-x509", "-days", "365", "-subj", subject, *key, *files, *flags)

        issue("ca", "/CN=ca", "-addext", "keyUsage=keyCertSign")
        extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        for name, subject in SUBJECTS.items():
            issue(name, subject, "-CA", self.work / "ca.crt", "-CAkey", self.work / "ca.key", *extensions)

    def start_members(self, store: str) -> list[str]:
        """Returns their client URLs. Both stores get the same flags."""
        clients = {f"member-{number}": f"https://127.0.0.1:{self.port + number}" for number in (1, 2, 3)}
        peers = {f"member-{number}": f"https://127.0.0.1:{self.port + 3 + number}" for number in (1, 2, 3)}
        initial_cluster = ",".join(f"{name}={url}" for name, url in peers.items())
        tls = ["cert-file=member.crt", "key-file=member.key", "trusted-ca-file=ca.crt", "client-cert-auth"]

        for name in peers:
            self.start(
                name,
                store,
                f"--name={name}",
                f"--data-dir={name}",
                f"--listen-client-urls={clients[name]}",
                f"--advertise-client-urls={clients[name]}",
                f"--listen-peer-urls={peers[name]}",
                f"--initial-advertise-peer-urls={peers[name]}",
                f"--initial-cluster={initial_cluster}",
                # As kubeadm sets it.
                "--watch-progress-notify-interval=5s",
                *(f"--{flag}" for flag in tls),
                *(f"--peer-{flag}" for flag in tls),
            )
        return list(clients.values())

    def start_apiserver(self, members: list[str]) -> None:
        self.start(
            "kube-apiserver",
            "kube-apiserver",
            f"--etcd-servers={','.join(members)}",
            "--etcd-cafile=ca.crt",
            "--etcd-certfile=apiserver.crt",
            "--etcd-keyfile=apiserver.key",
            # One test waits for two compactions, which takes ten minutes by default.
            "--etcd-compaction-interval=1m",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            "--advertise-address=127.0.0.1",
            # The reconciler refuses a loopback address.
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=127.96.0.0/24",
            "--tls-cert-file=apiserver.crt",
            "--tls-private-key-file=apiserver.key",
            "--client-ca-file=ca.crt",
            "--authorization-mode=Node,RBAC",
            "--service-account-issuer=https://127.0.0.1",
            "--service-account-key-file=apiserver.crt",
            "--service-account-signing-key-file=apiserver.key",
        )

    def start_controller(self, program: str, *flags: str) -> None:
        # The program exits if it loses its lease, and two clusters can keep a small machine busy for seconds.
        election = ["--leader-elect-lease-duration=60s", "--leader-elect-renew-deadline=50s"]
        self.start(program, program, f"--kubeconfig={self.kubeconfig(program)}", "--secure-port=0", *election, *flags)

    def kubeconfig(self, user: str) -> Path:
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": f"{self.work}/ca.crt"}
        identity = {"client-certificate": f"{self.work}/{user}.crt", "client-key": f"{self.work}/{user}.key"}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": user, "user": identity}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": user}}],
            "current-context": "test",
        }

        path = self.work / f"{user}.kubeconfig"
        path.write_text(json.dumps(config))
        return path

    def start(self, name: str, *command: str) -> None:
        with (self.logs / f"{name}.log").open("w") as log:
            self.programs[name] = subprocess.Popen(command, cwd=self.work, stdout=log, stderr=log)

    def exited(self) -> list[str]:
        return [name for name, program in self.programs.items() if program.poll() is not None]
