"""Three control planes that kubeadm sets up. One real apiserver stands for theirs, and knows all three stores."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from control_plane import run, until
from host import Host, Object, hide_machine
from network import Network
from static_pods import StaticPods, parse


class Cluster:
    def __init__(self, work: Path) -> None:
        hide_machine(work)
        network = Network(work)
        self.hosts = [Host(work, network, name) for name in ("one", "two", "three")]
        first = self.hosts[0]
        self.settings = {
            "kubernetesVersion": re.search(r"v\d+\.\d+\.\d+", run("kubeadm", "version", "--output=short"))[0],
            "controlPlaneEndpoint": first.address,
            "encryptionAlgorithm": "ECDSA-P256",
        }
        os.environ.update(HOME=str(work), KUBECONFIG=str(first.root / "etc/kubernetes/super-admin.conf"))

        for host in self.hosts:
            self.prepare(host)
        self.init(first, "etcd local")
        self.kubelets = {first: StaticPods(first)}
        self.start_apiserver(work / "apiserver.log")
        self.await_voters(first)

        self.init(first, "upload-config all")
        self.init(first, "bootstrap-token")
        for host in self.hosts:
            metadata = {"name": host.name, "annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": host.runtime}}
            run("kubectl", "create", "--raw=/api/v1/nodes", "--filename=-", stdin=json.dumps({"metadata": metadata}))
        self.kubelets |= {host: StaticPods(host) for host in self.hosts[1:]}

    def init(self, host: Host, phase: str) -> None:
        own = {"nodeRegistration": host.registration, "localAPIEndpoint": host.endpoint}
        host.kubeadm(f"init phase {phase}", InitConfiguration=own, ClusterConfiguration=self.settings)

    def prepare(self, host: Host) -> None:
        """Writes all files but etcd's manifest. The authorities are those of the first host."""
        source = self.hosts[0].pki
        (host.pki / "etcd").mkdir(parents=True)
        for path in [*source.rglob("*ca.*"), *source.glob("sa.*")]:
            shutil.copy(path, host.pki / path.relative_to(source))

        for phase in ("certs all", "kubeconfig all", "control-plane all"):
            self.init(host, phase)

    def start_apiserver(self, log_path: Path) -> None:
        first = self.hosts[0]
        until("the first etcd", lambda: first.etcdctl("endpoint health"))

        command = parse(self.kubelets[first].manifest("kube-apiserver"))["spec"]["containers"][0]["command"]
        # A repeated flag adds to the list.
        others = [f"--etcd-servers=https://{host.address}:2379" for host in self.hosts[1:]]
        with log_path.open("w") as log:
            subprocess.Popen(first.command(*command, *others, "--watch-cache=false"), stderr=log)

    def configure_etcd(self, local: Object) -> None:
        """Sets `etcd.local` in the ConfigMap kubeadm-config."""
        self.settings["etcd"] = {"local": local}
        self.init(self.hosts[0], "upload-config kubeadm")

    def join(self, host: Host) -> None:
        settings = {
            "nodeRegistration": host.registration,
            "controlPlane": {"localAPIEndpoint": host.endpoint},
            "discovery": {"file": {"kubeConfigPath": os.environ["KUBECONFIG"]}},
        }
        host.kubeadm("join phase etcd-join", JoinConfiguration=settings)

    def await_voters(self, *hosts: Host) -> dict[str, int]:
        """Waits until these hosts run their manifests, and are the healthy voters. Returns their ids."""
        until("the mirror pods", lambda: all(self.kubelets[host].is_settled() for host in hosts))
        until("healthy members", lambda: len(hosts[0].etcdctl("endpoint health --cluster")) == len(hosts))

        members = until("the member list", lambda: hosts[0].etcdctl("member list"))["members"]
        assert sorted(member["name"] for member in members) == sorted(host.name for host in hosts), members
        assert not any(member.get("isLearner") for member in members), members
        return {member["name"]: member["ID"] for member in members}
