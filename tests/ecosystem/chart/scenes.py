"""What happens to an installation of the chart. The script `run` starts this file in namespaces of its own."""

import base64
import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from control_plane import CHART, SERVER, ControlPlane, run, until
from kubelet import Kubelet
from network import GATEWAY, Network
from release import FULLNAME, NAME, Release, encode

HERE = Path(__file__).parent
BEGUN = time.monotonic()
PASSED = []
# Small volumes and quick probes.
SMALL = {"extraArgs": ["--ballast-bytes=1MiB", "--bcrypt-cost=4"], "readinessProbe": {"periodSeconds": 1}}
REFUSED_VALUES = {
    "replicaCount=2": "1, 3 or 5",
    "auth.client.secureTransport=true": "either existingSecret or useAutoTLS",
    "auth.peer.existingSecret=tls,auth.peer.useAutoTLS=true": "either existingSecret or useAutoTLS",
    "auth.peer.secureTransport=yes": "auto, true or false",
    "auth.client.existingSecret=tls": "without secureTransport",
    "auth.client.enableAuthentication=true": "needs secureTransport",
    "backup.to=s3://bucket": "backup.recipients",
    "backup.region=north": "without backup.to",
    "survivor=etcd-0": "name of a pod",
    "metrics.serviceMonitor.enabled=true": "need metrics.enabled",
    "disasterRecovery.enabled=true": "lacks disasterRecovery",
    "image.repository=bitnami/etcd": "needs Sternpost's",
    "global.compatibility.openshift.adaptSecurityContext=on": "auto, force or disabled",
}
PULL_POLICIES = {
    "image.tag=next": "Never",
    "image.pullPolicy=Always": "Never",
    "image.registry=ghcr.io": "Never",
    "image.registry=docker.io": "Never",
    "image.registry=": "Never",
    "image.repository=ours/etcd": "IfNotPresent",
    "image.registry=registry.example": "IfNotPresent",
    "global.imageRegistry=registry.example,image.pullPolicy=Always": "Always",
}


def passed(what):
    PASSED.append(what)
    print(f"ok {time.monotonic() - BEGUN:4.0f} s  {what}", flush=True)


def check_failure(action, text):
    try:
        action()
    except RuntimeError as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no failure with {text!r}")


def values(kubelet):
    """The chart renders what an apiserver accepts, and refuses what cannot work."""
    plane = kubelet.plane
    everything = ["--values", HERE / "everything.yaml"]
    for arguments in ([], everything):
        run("helm", "lint", "--strict", CHART, *arguments)
    passed("helm lint")
    for settings, text in REFUSED_VALUES.items():
        check_failure(lambda settings=settings: run("helm", "template", NAME, CHART, "--set", settings), text)
    passed("wrong values are refused")
    for settings, policy in PULL_POLICIES.items():
        policies = re.findall(r"imagePullPolicy: (\w+)", run("helm", "template", NAME, CHART, "--set", settings))
        assert set(policies) == {policy}, (settings, policies)
    passed("the default image name is never pulled")
    openshift_ids()
    etcdctl_variables()

    run("kubectl", "create", "--filename", HERE / "monitoring-types.yaml")
    run("kubectl", "wait", "--for=condition=Established", "--filename", HERE / "monitoring-types.yaml")
    plane.create_namespace("values")
    # The archive must have the rules, not the link to them.
    archive = run("helm", "package", CHART, "--destination", plane.work).split()[-1]
    rendered = run("helm", "template", NAME, archive, "--namespace=values", *everything)
    create = ["kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=json"]
    accepted = json.loads("[" + run(*create, "--filename=-", stdin=rendered).replace("}\n{", "},{") + "]")
    objects = {found["kind"]: found for found in accepted}
    assert len(objects) == 10, objects.keys()
    passed("the apiserver accepts every kind of object")

    head = "apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata: {name: a, namespace: values}\nspec:\n"
    rules = re.sub("(?m)^", "  ", (CHART.parent / "alerts.yml").read_text())
    groups = json.loads(run(*create, "--filename=-", stdin=head + rules))["spec"]["groups"]
    assert objects["PrometheusRule"]["spec"]["groups"][:-1] == groups
    passed("the alert rules are those of alerts.yml")

    container = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]
    variables = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert len(variables) == len(container["env"]) and variables["ETCD_LOG_LEVEL"] == "warn", container["env"]
    assert variables["ETCD_AUTO_COMPACTION_RETENTION"] == "10000000", variables
    flags = {name[5:].lower().replace("_", "-") for name in variables if name.startswith("ETCD_")} - {"root-password"}
    unknown = flags - set(re.findall(r"--([a-z-]+)", run(SERVER, "--help")))
    assert not unknown, unknown
    versions = dict(re.findall(r"(?m)^(sternpost|etcd API):? (\S+)", run(SERVER, "--version")))
    assert container["image"] == f"localhost/sternpost/etcd:{versions['etcd API']}-sternpost.{versions['sternpost']}"
    passed("the variables and the image's tag fit the server")

    [members, *_] = objects["Job"]["spec"]["template"]["spec"]["containers"][0]["args"]
    resize = [SERVER, "resize", members.replace("https:", "http:"), "--timeout=0s"]
    check_failure(lambda: run(*resize), "no listed member answers")
    assert "no cluster to resize" in run(*resize, "--if-present")
    passed("the Job passes before a first installation")
    rendered_twice(plane)


def rendered_twice(plane: ControlPlane) -> None:
    def apply() -> str:
        only_secret = "--show-only=templates/root-password.yaml"
        rendered = run("helm", "template", NAME, CHART, "--namespace=values", only_secret)
        return run("kubectl", "apply", "--filename=-", stdin=rendered)

    secret = f"/api/v1/namespaces/values/secrets/{FULLNAME}"
    apply()
    first = plane.get(secret)["data"]
    check_failure(apply, "immutable")
    assert plane.get(secret)["data"] == first
    passed("a second rendering does not overwrite the drawn root password")


def openshift_ids() -> None:
    def ids(*arguments: str) -> list[str]:
        return re.findall(r"(?:runAsUser|runAsGroup|fsGroup): (\d+)", run("helm", "template", NAME, CHART, *arguments))

    openshift = "--api-versions=security.openshift.io/v1"
    adapt = "--set=global.compatibility.openshift.adaptSecurityContext"
    assert ids() == ids(openshift, f"{adapt}=disabled") == ["1001"] * 6
    assert ids(openshift) == ids(f"{adapt}=force") == ids(openshift, "--set=global.compatibility=null") == []
    passed("OpenShift chooses the user and the groups")


def etcdctl_variables() -> None:
    install = ["helm", "install", NAME, CHART, "--dry-run=client", "--values", HERE / "everything.yaml"]
    with_flags = run(*install, "--set=etcdctlVariables=false")
    assert "ETCDCTL_" not in with_flags.partition("MANIFEST:")[2]
    flags = dict(re.findall(r" --(\w+)=(\S+)", with_flags.partition("NOTES:")[2]))
    assert flags.keys() == {"endpoints", "cacert", "cert", "key"}, flags

    with_variables = run(*install).partition("MANIFEST:")[2]
    variables = re.findall(r'ETCDCTL_(\w+)\s+value: "(.*)"', with_variables.replace("$(MY_POD_NAME)", f"{FULLNAME}-0"))
    assert {name.lower(): value for name, value in variables} == flags, variables
    assert "--endpoints" not in with_variables
    assert "ETCDCTL_ENDPOINTS" not in run("helm", "template", NAME, CHART)
    passed("etcdctl gets flags or variables, never both")


def hooks(kubelet: Kubelet) -> None:
    """The Job needs a member only when the size changes."""
    release = Release(kubelet, "hooks")
    assert "no cluster to resize" in release.run_rendered_job(
        "auth.peer.secureTransport=true,auth.peer.existingSecret=tls"
    )
    passed("a rendered Job passes before its Secrets exist")

    release.install(SMALL | {"replicaCount": 1, "auth": {"rbac": {"create": False}}})
    founder = release.await_members(1)
    assert release.token().startswith(f"hooks.{FULLNAME}."), release.token()
    release.upgrade("initialClusterToken=earlier")
    release.upgrade("initialClusterToken=")
    assert release.token() == "earlier" and release.await_members(1) == founder
    passed("an installation gets its own token, and an upgrade keeps the one in use")

    with crashing(release):
        assert "unchanged" in release.run_rendered_job("replicaCount=1")
        release.helm("rollback")
    assert release.await_members(1) == founder
    passed("a rendered Job and a rollback pass while the only member crashes")

    pods = set(kubelet.pods)
    with crashing(release):
        release.upgrade("logLevel=info")
    assert release.await_members(1) == founder and set(kubelet.pods) == pods
    passed("an upgrade repairs it too, without a Job")

    assert "added" in release.run_rendered_job("replicaCount=3,auth.rbac.create=false")
    release.upgrade("resizeJob.always=true")
    assert release.await_members(1) == founder
    passed("resizeJob.always undoes a resize that no upgrade has followed")

    release.upgrade("resizeJob.always=false,replicaCount=3")
    ids = release.await_members(3)
    for fixed in ("persistence.size=9Gi", "persistence.enabled=false", f"nameOverride=a,fullnameOverride={FULLNAME}"):
        check_failure(lambda fixed=fixed: release.upgrade(f"replicaCount=1,{fixed}"), "change replicaCount without")
    assert release.await_members(3) == ids
    passed("a change that a StatefulSet refuses removes no member")
    release.uninstall()


@contextmanager
def crashing(release: Release) -> Iterator[None]:
    """The first pod crashes on a wrong value, which the body must take back."""
    incidents = release.kubelet.incidents
    release.upgrade("logLevel=wrong")
    until("a crash", lambda: incidents)
    crashed = release.pod(0)

    yield

    until("a new pod", lambda: release.pod(0) is not crashed)
    assert all(incident.startswith(f"{crashed.name} has ended") for incident in incidents), incidents
    incidents.clear()


class Observer:
    """Clients of the first three pods, whose requests and answers the history checker judges."""

    def __init__(self, release):
        urls = [f"http://{release.host(ordinal)}:2379" for ordinal in range(3)]
        command = [os.environ["OBSERVER_BINARY"], *urls]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def passed(self, what):
        print(file=self.process.stdin, flush=True)
        assert "answered\n" in iter(self.process.stdout.readline, ""), "the clients do not get on"
        passed(what)

    def check(self):
        print(self.process.communicate()[0], end="")
        assert self.process.returncode == 0, "the answers are not one history"


def faults(kubelet):
    """Pods die, lose their volumes, come and go, while clients work."""
    release = Release(kubelet, "faults")
    release.install(SMALL | {"auth": {"rbac": {"create": False}}})
    founders = release.await_members(3)
    observer = Observer(release)
    observer.passed("three pods found a cluster")

    until("room in the disruption budget", lambda: release.evict(0) == 201)
    for ordinal in range(3):
        release.pod(ordinal).kill()
    until("an exhausted disruption budget", lambda: release.evict(0) == 429)
    assert release.await_members(3) == founders
    observer.passed("all are killed, and return as they were")

    release.wipe(0)
    ids = release.await_members(3)
    assert ids[0] != founders[0] and ids[1:] == founders[1:], ids
    observer.passed("a wiped pod returns as a new member")

    pods = [release.pod(ordinal) for ordinal in range(3)]
    release.upgrade("replicaCount=5")
    assert release.await_members(5)[:3] == ids
    observer.passed("three grow to five")
    release.wipe(3, 4)
    assert release.await_members(5)[:3] == ids
    observer.passed("two wiped pods of five return")
    release.upgrade("replicaCount=3")
    assert release.await_members(3) == ids and pods == [release.pod(ordinal) for ordinal in range(3)]
    observer.passed("five shrink to three, and no size has restarted a pod")

    release.upgrade("image.tag=next")
    assert release.await_members(3) == ids
    assert all(release.pod(ordinal).container["image"].endswith(":next") for ordinal in range(3))
    observer.passed("a rolling upgrade")

    release.upgrade("replicaCount=1")
    assert release.await_members(1) == ids[:1]
    observer.passed("three shrink to one")
    release.helm("rollback")
    assert not set(release.await_members(3)[1:]) & set(ids)
    observer.passed("a rollback grows to three, on the volumes of removed members")
    observer.check()
    assert len(release.hashes(3)) == 1
    passed("the clients have seen one history, and the members are equal")
    lose_the_majority(release)
    release.uninstall()


def lose_the_majority(release):
    release.put(2, "before the loss")
    release.wipe(0, 1)
    for ordinal in (0, 1):
        release.await_line(ordinal, "the cluster has no leader")
        assert not release.pod(ordinal).is_ready
    passed("two wiped pods of three found no second cluster")

    check_failure(lambda: release.upgrade("replicaCount=1,resizeJob.timeout=1s"), "pre-upgrade hooks failed")
    assert not release.pod(2).is_deleted.is_set()
    passed("an upgrade that would remove the last copy fails")

    release.upgrade(f"survivor={FULLNAME}-2,replicaCount=3,resizeJob.timeout=2m")
    release.delete_pods(2)
    until("the survivor", lambda: release.pod(2).is_ready)
    release.upgrade("survivor=")
    release.await_members(3)
    assert all(release.has(ordinal, "before the loss") for ordinal in range(3))
    passed("the survivor gets two members again")


def certificates(release):
    """Makes the Secret `tls`. Returns the context of a client with a certificate, and of one without."""
    ca, ca_key, cert, key = (release.plane.work / name for name in ("ca.crt", "ca.key", "tls.crt", "tls.key"))
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*new, "-subj", "/CN=authority", "-addext", "keyUsage=keyCertSign", "-keyout", ca_key, "-out", ca)
    hosts = f"subjectAltName=DNS:*.{release.host(0).partition('.')[2]}"
    extensions = ["-addext", hosts, "-addext", "basicConstraints=CA:FALSE"]
    # The JSON gateway refuses a certificate with a common name while authentication is on.
    run(*new, "-subj", "/O=members", *extensions, "-CA", ca, "-CAkey", ca_key, "-keyout", key, "-out", cert)
    files = {path.name: path.read_text() for path in (ca, cert, key)}
    release.plane.create(f"{release.objects}/secrets", {"metadata": {"name": "tls"}, "stringData": files})
    known, anonymous = (ssl.create_default_context(cafile=ca) for _ in range(2))
    known.load_cert_chain(cert, key)
    return known, anonymous


def check_application_is_no_member(release: Release) -> None:
    work = release.plane.work
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    signer = ["-CA", work / "ca.crt", "-CAkey", work / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    run(*new, "-subj", "/CN=app", *signer, "-keyout", work / "app.key", "-out", work / "app.crt")

    def resize(certificate: str, count: int) -> str:
        members = ",".join(f"{FULLNAME}-{ordinal}=https://{release.host(ordinal)}:2380" for ordinal in range(count))
        files = [f"--peer-cert-file={work}/{certificate}.crt", f"--peer-key-file={work}/{certificate}.key"]
        return run(SERVER, "resize", members, f"--peer-trusted-ca-file={work}/ca.crt", *files, "--timeout=2s")

    assert "has the members" in resize("tls", 3)
    check_failure(lambda: resize("app", 1), "no listed member answers")
    release.await_members(3)


def secured(kubelet):
    """TLS from a Secret, a drawn root password, and a backup."""
    release = Release(kubelet, "secured")
    release.tls, anonymous = certificates(release)
    tls = {"secureTransport": True, "existingSecret": "tls", "certFilename": "tls.crt", "certKeyFilename": "tls.key"}
    settings = SMALL | {"auth": {"client": tls | {"enableAuthentication": True}, "peer": tls}}
    release.install(settings | {"replicaCount": 1, "backup": {"to": "file:///tmp/backup", "unencrypted": True}})
    secret = release.plane.get(f"{release.objects}/secrets/{FULLNAME}")
    release.password = base64.b64decode(secret["data"]["etcd-root-password"]).decode()
    release.await_members(1)
    release.put(0, "secret")
    until("a full backup", lambda: list(release.pod(0).folder.glob("tmp/backup/v1/*/full/*")))
    passed("one pod with TLS, a root password and a backup")

    release.upgrade("replicaCount=3")
    release.await_members(3)
    release.wipe(0)
    release.await_members(3)
    for ordinal in range(3):
        assert release.has(ordinal, "secret")
        assert "user name is empty" in release.post(ordinal, "kv/range", {"key": encode("secret")}, {})[1]
    passed("it grows to three, the first is replaced, and all ask for the password")

    release.uninstall()
    release.install(settings)
    release.await_members(3)
    assert release.has(0, "secret")
    passed("a new installation finds the data and the password")

    check_failure(lambda: release.upgrade("auth.rbac.rootPassword=second"), "delete that Secret")
    release.plane.call("DELETE", f"{release.objects}/secrets/{FULLNAME}")
    for password in ("second", "third"):
        pod = release.pod(0)
        release.upgrade(f"auth.rbac.rootPassword={password}")
        until("a restart of all pods", lambda pod=pod: release.pod(0) is not pod)
        old, release.password = release.password, password
        release.await_members(3)
        assert release.has(0, "secret")
        assert "authentication failed" in release.post(0, "auth/authenticate", {"name": "root", "password": old}, {})[1]
    passed("a changed root password replaces the old one")

    check_application_is_no_member(release)
    passed("an application's certificate from the same CA is no member")

    release.tls = anonymous
    try:
        answer = release.post(0, "maintenance/status", {}, {})
    except ssl.SSLError, ConnectionError:
        passed("a client without a certificate is refused")
    else:
        raise AssertionError(answer)
    release.uninstall()


def check_peers_need_the_certificate(release: Release, count: int) -> None:
    work = release.plane.work
    for name, text in release.plane.get(f"{release.objects}/secrets/{FULLNAME}-peer-tls")["data"].items():
        (work / f"drawn.{name}").write_bytes(base64.b64decode(text))
    run(SERVER, "peer-cert", work / "foreign", "foreign.example")

    def is_answered(ordinal: int, files: str | None) -> bool:
        context = ssl.create_default_context(cafile=work / "drawn.ca.crt")
        # The certificates that Helm draws lack a key identifier.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if files:
            context.load_cert_chain(f"{work}/{files}cert.pem", f"{work}/{files}key.pem")
        connection = http.client.HTTPSConnection(release.host(ordinal), 2380, timeout=10, context=context)
        try:
            connection.request("GET", "/version")
            connection.getresponse()
        except ssl.SSLError, ConnectionError:
            return False
        finally:
            connection.close()
        return True

    for ordinal in range(count):
        assert [is_answered(ordinal, files) for files in ("drawn.", "foreign/", None)] == [True, False, False]


def peers(kubelet: Kubelet) -> None:
    """A new cluster gets certificates by itself. One with plaintext URLs keeps them, until it is switched."""
    release = Release(kubelet, "peers")
    defaults = SMALL | {"auth": {"rbac": {"create": False}}}
    # The claim of a restore is no sign of earlier members.
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    metadata = {"name": f"data-{FULLNAME}-0"}
    release.plane.create(f"{release.objects}/persistentvolumeclaims", {"metadata": metadata, "spec": claim})
    release.install(defaults)
    ids = release.await_members(3)
    check_peers_need_the_certificate(release, 3)
    passed("by default, the peer port needs the release's certificate")

    secret = f"{release.objects}/secrets/{FULLNAME}-peer-tls"
    drawn = release.plane.get(secret)["data"]
    release.upgrade("podLabels.turn=second")
    assert release.await_members(3) == ids
    release.uninstall()
    check_failure(lambda: release.install(defaults | {"clusterDomain": "other"}), "for another clusterDomain")
    release.install(defaults)
    assert release.await_members(3) == ids and release.plane.get(secret)["data"] == drawn
    passed("an upgrade and a new installation keep it")

    release.plane.call("DELETE", secret)
    check_failure(lambda: release.upgrade("logLevel=info"), "the members use TLS")
    passed("an upgrade without the Secret neither draws another nor turns TLS off")
    release.uninstall()

    release = Release(kubelet, "plaintext")
    release.install(SMALL | {"auth": {"rbac": {"create": False}, "peer": {"secureTransport": False}}})
    ids = release.await_members(3)
    release.put(0, "kept")
    release.upgrade("auth.peer.secureTransport=auto,podLabels.turn=second")
    assert release.await_members(3) == ids
    release.uninstall()
    release.install(defaults)
    assert release.await_members(3) == ids
    passed("members with plaintext URLs survive an upgrade to the default, and a new installation")

    release.upgrade("replicaCount=1")
    release.await_members(1)
    release.ask(0, "cluster/member/update", {"ID": ids[0], "peerURLs": [f"https://{release.host(0)}:2380"]})
    release.helm("upgrade", CHART, "--reuse-values", "--no-hooks", "--set", "auth.peer.secureTransport=true")
    release.await_members(1)
    release.upgrade("replicaCount=3")
    release.await_members(3)
    check_peers_need_the_certificate(release, 3)
    assert all(release.has(ordinal, "kept") for ordinal in range(3))
    passed("they switch to TLS by way of one member")
    release.uninstall()


def main():
    scenes = {scene.__name__: scene for scene in (values, hooks, faults, secured, peers)}
    chosen = [scenes[name] for name in sys.argv[1:] or scenes]
    with tempfile.TemporaryDirectory(prefix="sternpost-chart.", ignore_cleanup_errors=True) as work:
        work = Path(work)
        try:
            network = Network(work)
            kubelet = Kubelet(ControlPlane(work, GATEWAY), network)
            for scene in chosen:
                scene(kubelet)
                assert not kubelet.incidents, kubelet.incidents
        except BaseException:
            for log in sorted([*work.glob("*.out"), *work.glob("*.log")]):
                print(f"==== {log.name}", *log.read_text().splitlines()[-30:], sep="\n")
            raise
    print(f"test result: ok. {len(PASSED)} passed; 0 failed;")


main()
