"""One control plane: its address, its files, and the commands that an operator runs on it."""

import json
import shutil
import socket
import ssl
from pathlib import Path
from typing import Any

from control_plane import run
from network import Network

Object = dict[str, Any]
OWN_FOLDERS = ("etc/kubernetes", "var/lib/etcd", "var/lib/kubelet")


def hide_machine(work: Path) -> None:
    """Covers the folders in which kubeadm writes, and creates the hosts' mount points there."""
    etc = work / "etc"
    etc.mkdir()
    for name in ("hosts", "nsswitch.conf", "passwd"):
        shutil.copy(f"/etc/{name}", etc)

    run("mount", "--no-mtab", "--bind", etc, "/etc")
    run("mount", "--no-mtab", "-t", "tmpfs", "none", "/var/lib")
    for folder in OWN_FOLDERS:
        Path("/", folder).mkdir()


class Host:
    def __init__(self, work: Path, network: Network, name: str) -> None:
        self.name = name
        self.root = work / name
        self.manifests = self.root / "etc/kubernetes/manifests"
        self.pki = self.root / "etc/kubernetes/pki"
        self.data = self.root / "var/lib/etcd"
        for folder in OWN_FOLDERS:
            (self.root / folder).mkdir(0o700, parents=True)

        self.namespace, self.address = network.attach()
        # kubeadm finds the host's address by this route, which leads nowhere.
        run("ip", "-n", self.namespace, "route", "add", "default", "dev", "wire")

        self.runtime = f"unix://{self.root}/absent.sock"
        self.registration = {"name": name, "criSocket": self.runtime}
        self.endpoint = {"advertiseAddress": self.address}
        instance = self.root / "var/lib/kubelet/instance-config.yaml"
        instance.write_text(json.dumps({"containerRuntimeEndpoint": self.runtime}))

    def command(self, *words: str) -> list[str]:
        """The command line that runs these words on this host."""
        script = f'for own in {" ".join(OWN_FOLDERS)}; do mount --bind "$0/$own" "/$own"; done; exec "$@"'
        enter = ["nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--mount"]
        return [*enter, "sh", "-ec", script, str(self.root), *words]

    def kubeadm(self, line: str, **kinds: Object) -> str:
        """Each keyword is a kind of kubeadm's configuration."""
        words = line.split()
        if kinds:
            documents = [{"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": kind} | body for kind, body in kinds.items()]
            path = self.root / "kubeadm.yaml"
            path.write_text("".join(f"---\n{json.dumps(document)}\n" for document in documents))
            words.append(f"--config={path}")
        return run(*self.command("kubeadm", *words))

    def etcdctl(self, line: str) -> Any:
        files = {"cacert": "ca.crt", "cert": "server.crt", "key": "server.key"}
        flags = [f"--{flag}=/etc/kubernetes/pki/etcd/{name}" for flag, name in files.items()]
        try:
            return json.loads(run(*self.command("etcdctl", "--write-out=json", *flags, *line.split())))
        except RuntimeError as error:
            # `until` tries again after this type.
            raise ConnectionError(error) from None

    def stored_certificates(self) -> set[bytes]:
        return {ssl.PEM_cert_to_DER_cert((self.pki / f"etcd/{name}.crt").read_text()) for name in ("server", "peer")}

    def served_certificates(self) -> set[bytes]:
        context = ssl.create_default_context(cafile=self.pki / "etcd/ca.crt")
        context.load_cert_chain(self.pki / "etcd/peer.crt", self.pki / "etcd/peer.key")

        served = set()
        for port in (2379, 2380):
            plain = socket.create_connection((self.address, port), timeout=10)
            with context.wrap_socket(plain, server_hostname=self.address) as connection:
                served.add(connection.getpeercert(binary_form=True))
        return served
