"""One installation of the chart, as its operator and its clients see it."""

import base64
import http.client
import json

from control_plane import CHART, PATIENCE_SECONDS, run, until

NAME = "shop"
FULLNAME = f"{NAME}-etcd"


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Release:
    def __init__(self, kubelet, namespace):
        self.kubelet = kubelet
        self.plane = kubelet.plane
        self.namespace = namespace
        self.objects = f"/api/v1/namespaces/{namespace}"
        # Set for clients that need TLS, and a login.
        self.tls = None
        self.password = None
        self.plane.create_namespace(namespace)

    def helm(self, verb, *arguments):
        return run("helm", verb, NAME, *arguments, "--namespace", self.namespace, f"--timeout={PATIENCE_SECONDS}s")

    def install(self, values):
        path = self.plane.work / "values.json"
        path.write_text(json.dumps(values))
        self.helm("install", CHART, "--values", path)

    def upgrade(self, settings):
        self.helm("upgrade", CHART, "--reuse-values", "--set", settings)

    def run_rendered_job(self, settings: str) -> str:
        """Runs the hook as Argo CD does, from `helm template`. It must succeed. Returns its log."""
        job = self.helm("template", CHART, "--set", settings, "--show-only=templates/resize-job.yaml")
        run("kubectl", "create", "--filename=-", stdin=job)

        ended = f"{self.objects}/pods?labelSelector=job-name&fieldSelector=status.phase!=Pending,status.phase!=Running"
        [pod] = until("the end of the Job", lambda: self.plane.get(ended)["items"])
        log = self.kubelet.pods[self.namespace, pod["metadata"]["name"]].log()
        assert pod["status"]["phase"] == "Succeeded", log

        run("kubectl", "delete", "--cascade=foreground", "--filename=-", stdin=job)
        return log

    def token(self) -> str:
        found = self.plane.get(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{FULLNAME}")
        variables = found["spec"]["template"]["spec"]["containers"][0]["env"]
        return str(next(it["value"] for it in variables if it["name"] == "ETCD_INITIAL_CLUSTER_TOKEN"))

    def host(self, ordinal):
        return f"{FULLNAME}-{ordinal}.{FULLNAME}-headless.{self.namespace}.svc.cluster.local"

    def pod(self, ordinal):
        return self.kubelet.pods.get((self.namespace, f"{FULLNAME}-{ordinal}"))

    def delete_pods(self, *ordinals):
        """Returns when the StatefulSet has made them again."""
        old = [self.pod(ordinal) for ordinal in ordinals]
        for pod in old:
            self.plane.call("DELETE", pod.path)
        until("new pods", lambda: all(self.pod(ordinal) not in old for ordinal in ordinals))

    def wipe(self, *ordinals):
        for ordinal in ordinals:
            status, text = self.plane.call("DELETE", f"{self.objects}/persistentvolumeclaims/data-{FULLNAME}-{ordinal}")
            assert status == 200, text
        self.delete_pods(*ordinals)

    def evict(self, ordinal):
        """The status with which the apiserver would answer a drain."""
        pod = self.pod(ordinal)
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
        return self.plane.call("POST", f"{pod.path}/eviction?dryRun=All", eviction)[0]

    def await_line(self, ordinal, text):
        until(f"{text!r} from pod {ordinal}", lambda: self.pod(ordinal) and text in self.pod(ordinal).log())

    def await_members(self, count):
        """Waits until so many pods are ready and up to date, and are the voters of one cluster. Returns their ids."""

        def is_rolled_out():
            assert not self.kubelet.incidents, self.kubelet.incidents
            found = self.plane.get(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{FULLNAME}")
            status = found["status"]
            counts = {status.get(field) for field in ("replicas", "readyReplicas", "updatedReplicas")}
            return status.get("observedGeneration") == found["metadata"]["generation"] and counts == {count}

        until(f"{count} ready pods", is_rolled_out)
        lists = [self.ask(ordinal, "cluster/member/list", {"linearizable": True}) for ordinal in range(count)]
        assert len({found["header"]["cluster_id"] for found in lists}) == 1, lists
        members = sorted(lists[0]["members"], key=lambda member: member.get("name", ""))
        assert [member.get("name") for member in members] == [f"{FULLNAME}-{nth}" for nth in range(count)], members
        assert not any(member.get("isLearner") for member in members), members
        return [member["ID"] for member in members]

    def post(self, ordinal, path, body, headers):
        """The status and the text of one call of the JSON gateway."""
        if self.tls:
            connection = http.client.HTTPSConnection(self.host(ordinal), 2379, timeout=10, context=self.tls)
        else:
            connection = http.client.HTTPConnection(self.host(ordinal), 2379, timeout=10)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def ask(self, ordinal, path, body):
        """Calls until it succeeds, as root if there is a password."""

        def succeed(path, body, headers):
            status, text = self.post(ordinal, path, body, headers)
            if status != 200:
                raise ConnectionError(text)
            return json.loads(text)

        def attempt():
            login = {"name": "root", "password": self.password}
            headers = {"Authorization": succeed("auth/authenticate", login, {})["token"]} if self.password else {}
            return succeed(path, body, headers)

        return until(f"{path} at pod {ordinal}", attempt)

    def put(self, ordinal, key):
        self.ask(ordinal, "kv/put", {"key": encode(key)})

    def has(self, ordinal, key):
        return "kvs" in self.ask(ordinal, "kv/range", {"key": encode(key)})

    def hashes(self, count):
        """The hashes that the members have of one revision."""
        revisions = [
            self.ask(ordinal, "kv/range", {"key": encode("a")})["header"]["revision"] for ordinal in range(count)
        ]
        return {self.ask(ordinal, "maintenance/hashkv", {"revision": revisions[0]})["hash"] for ordinal in range(count)}

    def uninstall(self):
        self.helm("uninstall")
        until("the end of all pods", lambda: not self.plane.get(f"{self.objects}/pods")["items"])
