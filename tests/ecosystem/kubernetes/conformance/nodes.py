"""Stands in for two kubelets: nodes.py PORT CERTIFICATES. It only writes status; no node or pod gets an address."""

import sys
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path

from api import Api, Object, RefusedError

# The test of a DaemonSet's rollback needs two.
NODES = ("node-1", "node-2")
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
HEARTBEAT_SECONDS = 10
RETRY_SECONDS = 0.2
# The tests stall a rollout with an image that does not exist. All their real images come from this registry.
REGISTRY = "registry.k8s.io/"


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="microseconds")


def conditions(status: str, *kinds: str) -> list[Object]:
    return [{"type": kind, "status": status, "lastTransitionTime": now()} for kind in kinds]


def register(api: Api, node: str) -> None:
    labels = {"kubernetes.io/hostname": node, "kubernetes.io/os": "linux"}
    capacity = {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "1Ti", "pods": "110"}
    status = {"capacity": capacity, "conditions": conditions("True", "Ready")}
    api.call("POST", "/api/v1/nodes", {"metadata": {"name": node, "labels": labels}, "status": status})
    api.call("POST", LEASES, {"metadata": {"name": node}, "spec": {"holderIdentity": node}})


def renew_leases(api: Api) -> None:
    for node in NODES:
        api.call("PATCH", f"{LEASES}/{node}", {"spec": {"renewTime": now()}})
    time.sleep(HEARTBEAT_SECONDS)


def running(containers: list[Object]) -> Object:
    started = {"ready": True, "started": True, "state": {"running": {"startedAt": now()}}}
    return {
        "phase": "Running",
        "startTime": now(),
        "conditions": conditions("True", "Initialized", "ContainersReady", "Ready"),
        "containerStatuses": [{"name": each["name"], "image": each["image"], **started} for each in containers],
    }


def advance(api: Api, pod: Object) -> None:
    """Makes the pod's next step: it starts, it is killed, or it is removed."""
    metadata = pod["metadata"]
    containers = pod["spec"]["containers"]
    phase = pod["status"]["phase"]
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
    version = {"resourceVersion": metadata["resourceVersion"]}

    if "deletionTimestamp" not in metadata:
        if phase == "Pending" and all(each["image"].startswith(REGISTRY) for each in containers):
            api.call("PATCH", f"{path}/status", {"metadata": version, "status": running(containers)})
    elif phase in ("Pending", "Running"):
        killed = {"phase": "Failed", "conditions": conditions("False", "ContainersReady", "Ready")}
        api.call("PATCH", f"{path}/status", {"metadata": version, "status": killed})
    else:
        api.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})


def serve_pods(watcher: Api, writer: Api) -> None:
    for pod in watcher.watch("/api/v1/pods"):
        if pod["spec"].get("nodeName") not in NODES:
            continue

        try:
            advance(writer, pod)
        except RefusedError as error:
            # After a conflict, the watch delivers the newer version.
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise


def repeat(work: Callable[..., None], *clients: Api) -> None:
    """Retries after an error, as a kubelet does. The apiserver closes idle connections, for example."""
    while True:
        try:
            work(*clients)
        except OSError as error:
            print(now(), work.__name__, error, flush=True)
            time.sleep(RETRY_SECONDS)


def main() -> None:
    heartbeats, watcher, writer = (Api(int(sys.argv[1]), Path(sys.argv[2])) for _ in range(3))
    for node in NODES:
        register(writer, node)

    threading.Thread(target=repeat, args=(renew_leases, heartbeats), daemon=True).start()
    repeat(serve_pods, watcher, writer)


main()
