"""The life of a cluster under kubeadm, as docs/migrate/kubeadm.md tells it. Each step builds on those before."""

import json
import re
import tempfile
import time
from pathlib import Path

from control_plane import SERVER, run, until
from host import Host
from stacked_cluster import Cluster

VERSIONS = dict(re.findall(r"(?m)^(sternpost|etcd API):? (\S+)", run(SERVER, "--version")))
TAG = f"{VERSIONS['etcd API']}-sternpost.{VERSIONS['sternpost']}"
REGISTRY = "registry.example"
LOCAL = {"imageRepository": REGISTRY, "imageTag": TAG, "extraEnvs": [{"name": "ETCD_LOG_FORMAT", "value": "json"}]}
NEXT = LOCAL | {"imageTag": f"{TAG}.1"}
UPGRADE = "upgrade node phase control-plane"


def await_renewal(host: Host, old: set[bytes]) -> None:
    new = host.stored_certificates()
    assert not new & old, f"kubeadm has left a certificate of {host.name} as it was"
    until("the new certificates at both ports", lambda: host.served_certificates() == new)


def migrate(cluster: Cluster) -> None:
    """two etcds pass the check, and become Sternpost when their image changes"""
    hosts = cluster.hosts[:2]
    cluster.join(hosts[1])
    ids = cluster.await_voters(*hosts)

    check = """exec "$0" check-migration $(sed -n 's/^ *- --/--/p' /etc/kubernetes/manifests/etcd.yaml)"""
    for host in hosts:
        run(*host.command("sh", "-c", check, SERVER))

    for host in hosts:
        run("sed", "--in-place", f"s|image: .*|image: {REGISTRY}/etcd:{TAG}|", host.manifests / "etcd.yaml")
    assert cluster.await_voters(*hosts) == ids
    assert all((host.data / "etcd-member").is_dir() for host in hosts)


def upgrade_unconfigured(cluster: Cluster) -> None:
    """an upgrade renews no certificate of etcd while the ConfigMap lacks the image"""
    host = cluster.hosts[1]
    old = host.stored_certificates()
    host.kubeadm(UPGRADE)
    assert host.stored_certificates() == old and TAG in cluster.kubelets[host].manifest("etcd")


def join(cluster: Cluster) -> None:
    """a third control plane joins with the ConfigMap's image, and logs JSON"""
    host = cluster.hosts[2]
    cluster.configure_etcd(LOCAL)
    cluster.join(host)
    cluster.await_voters(*cluster.hosts)
    assert json.loads(cluster.kubelets[host].log.read_text().splitlines()[0])["level"]


def upgrade_without_etcd(cluster: Cluster) -> None:
    """--etcd-upgrade=false renews no certificate of etcd"""
    host = cluster.hosts[2]
    old = host.stored_certificates()
    host.kubeadm(f"{UPGRADE} --etcd-upgrade=false")
    assert host.stored_certificates() == old


def upgrade_to_next_tag(cluster: Cluster) -> None:
    """an upgrade to a higher tag replaces each pod, and renews its certificates"""
    ids = cluster.await_voters(*cluster.hosts)
    cluster.configure_etcd(NEXT)
    for host in cluster.hosts:
        old = host.stored_certificates()
        host.kubeadm(UPGRADE)
        assert NEXT["imageTag"] in cluster.kubelets[host].started
        await_renewal(host, old)
    assert cluster.await_voters(*cluster.hosts) == ids


def upgrade_with_same_tag(cluster: Cluster) -> None:
    """an upgrade with an unchanged tag renews them only if a variable changes the manifest"""
    host = cluster.hosts[1]
    old = host.stored_certificates()
    assert "manifests of etcd are equal" in host.kubeadm(UPGRADE)
    assert host.stored_certificates() == old

    cluster.configure_etcd(NEXT | {"extraEnvs": [*NEXT["extraEnvs"], {"name": "RENEWED_FOR", "value": "next"}]})
    host.kubeadm(UPGRADE)
    await_renewal(host, old)
    cluster.await_voters(*cluster.hosts)


def renew(cluster: Cluster) -> None:
    """`certs renew` takes effect without a restart"""
    for host, kubelet in cluster.kubelets.items():
        old = host.stored_certificates()
        process = kubelet.process
        for name in ("etcd-server", "etcd-peer", "etcd-healthcheck-client"):
            host.kubeadm(f"certs renew {name}")
        await_renewal(host, old)
        assert kubelet.process is process


def reset(cluster: Cluster) -> None:
    """a reset removes the member, and the host joins again under a new id"""
    *others, host = cluster.hosts
    ids = cluster.await_voters(*cluster.hosts)
    # This phase looks for a container runtime in /run, which the network has covered.
    host.kubeadm("reset phase remove-etcd-member")
    (host.manifests / "etcd.yaml").unlink()
    until("the end of the pod", lambda: not cluster.kubelets[host].published["etcd"])
    cluster.await_voters(*others)
    # The preflight check of a join demands this.
    assert not list(host.data.iterdir()), list(host.data.rglob("*"))

    cluster.join(host)
    assert cluster.await_voters(*cluster.hosts)[host.name] != ids[host.name]


def upgrade_to_dead_member(cluster: Cluster) -> None:
    """an upgrade fails at a member that cannot reach the others, and its rollback brings that member back"""
    host = cluster.hosts[2]
    ids = cluster.await_voters(*cluster.hosts)
    foreign_authority = {"name": "peer-trusted-ca-file", "value": "/etc/kubernetes/pki/front-proxy-ca.crt"}
    cluster.configure_etcd(NEXT | {"extraArgs": [foreign_authority]})

    try:
        said = host.kubeadm(UPGRADE, UpgradeConfiguration={"timeouts": {"etcdAPICall": "5s"}})
    except RuntimeError as error:
        assert "Failed to healthcheck etcd" in str(error) and "Etcd was rolled back" in str(error), error
    else:
        raise AssertionError(f"kubeadm has taken the member for healthy: {said}")
    assert cluster.await_voters(*cluster.hosts) == ids


def compare(cluster: Cluster) -> None:
    """all members have the same data, with the mark of every step"""
    first = cluster.hosts[0]
    marks = [host.etcdctl("get --prefix step/") for host in cluster.hosts]
    assert [found["count"] for found in marks] == [len(STEPS)] * 3, marks

    hashes = first.etcdctl(f"endpoint hashkv --cluster --rev={marks[0]['header']['revision']}")
    assert len(hashes) == 3 and len({found["HashKV"]["hash"] for found in hashes}) == 1, hashes


STEPS = (
    migrate,
    upgrade_unconfigured,
    join,
    upgrade_without_etcd,
    upgrade_to_next_tag,
    upgrade_with_same_tag,
    renew,
    reset,
    upgrade_to_dead_member,
    compare,
)


def main() -> None:
    begun = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="sternpost-kubeadm.", ignore_cleanup_errors=True) as work:
        try:
            cluster = Cluster(Path(work))
            for step in STEPS:
                until("a put", lambda step=step: cluster.hosts[0].etcdctl(f"put step/{step.__name__} begun"))
                step(cluster)
                print(f"ok {time.monotonic() - begun:4.0f} s  {step.__doc__}", flush=True)
        except BaseException:
            for log in sorted(Path(work).glob("*.log")):
                print(f"==== {log.name}", *log.read_text().splitlines()[-30:], sep="\n")
            raise
    print(f"test result: ok. {len(STEPS)} passed; 0 failed;")


main()
