# shellcheck shell=sh
# Sourced by the checks in the guest: starts containerd, and watches the store's pod at the kubelet's read-only port.
pki=/etc/kubernetes/pki/etcd
tls="--cacert=$pki/ca.crt --cert=$pki/server.crt --key=$pki/server.key --dial-timeout=60s --command-timeout=60s"
patience_seconds=300
count=0
trap 'tail -n 30 /var/log/*.log /var/log/pods/*/*/*.log || true; status . || true' EXIT

seconds() { cut -d . -f 1 /proc/uptime; }
page() { wget -q -O - "http://127.0.0.1:10255/$1"; }
pod() { page pods | jq -r ".items[] | select(.metadata.name == \"etcd-guest\") | $1"; }
# status FILTER: fails unless the filter yields something from the status of the pod's container.
status() { pod ".status.containerStatuses[0] | $1 // empty" | grep .; }
container() { status '.containerID | ltrimstr("containerd://")'; }
# shellcheck disable=SC2086 # Several flags.
ctl() { etcdctl $tls "$@"; }
# shellcheck disable=SC2086 # Several flags.
ctl_in_pod() { ctr tasks exec --exec-id "ctl$count" "$(container)" etcdctl $tls "$@" </dev/null; }

passed() {
    count=$((count + 1))
    printf 'ok %4d s  %s\n' "$(seconds)" "$1"
}

all_passed() {
    trap - EXIT
    echo "test result: ok. $count passed; 0 failed;"
}

await() {
    deadline=$(($(seconds) + patience_seconds))
    until "$@" >/var/log/await.log 2>&1; do
        [ "$(seconds)" -lt $deadline ] || { echo "waited in vain for: $*" && exit 1; }
        sleep 5
    done
}

# has_passed KIND: the kubelet has counted a success of this probe for the present pod.
has_passed() {
    page metrics/probes | grep "pod_uid=\"$(pod .metadata.uid)\",probe_type=\"$1\",result=\"successful\""
}

# await_pod IMAGE RESTARTS
await_pod() {
    await status "(.image == \"$1\" and .ready and .restartCount == $2)"
    for probe in Startup Readiness Liveness; do await has_passed $probe; done
}

start_containerd() {
    kubelet --version
    containerd --version
    containerd --config /etc/containerd.toml >/var/log/containerd.log 2>&1 &
    await ctr version
    for archive in /images/*; do ctr images import "$archive" >/dev/null; done
}

# Returns when the kubelet has restarted the container.
kill_store() {
    ctr tasks kill --signal SIGKILL "$(container)"
    await_pod "$GUEST_IMAGE" 1
}
