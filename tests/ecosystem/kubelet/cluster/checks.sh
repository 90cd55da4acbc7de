# shellcheck shell=sh
# Runs in the guest: `kubeadm init`, and a Deployment that survives a kill of the store and the deletion of its namespace.

# shellcheck source=tests/ecosystem/kubelet/guest/node.sh
. /node.sh
export KUBECONFIG=/etc/kubernetes/admin.conf
timeout=--timeout=${patience_seconds}s

shop() { kubectl --namespace shop "$@"; }
uids() { shop get namespace/shop configmap/conf secret/stock service/web deployment/web --output 'jsonpath={..metadata.uid}'; }
stored_conf() { ctl get /registry/configmaps/shop/conf --write-out=json | jq -ce .kvs; }
answer() { timeout 5 wget -q -O - "http://$cluster_ip/"; }
is_silent() { ! answer; }
answers_anew() { answer | grep "^$1 from " | grep -vxF "$last_answer"; }

# await_new_pod TEXT: the Service answers with the text, from a pod that has not answered before and is the only one.
await_new_pod() {
    await answers_anew "$1"
    shop rollout status deployment/web "$timeout"
    last_answer=$(answer)
    echo "$cluster_ip answers: $last_answer"
    [ "$last_answer" = "$1 from $(shop get pods --output name)" ]
}

# Does the work of the kubelet's systemd unit.
run_kubelet() {
    await test -s /var/lib/kubelet/config.yaml
    # shellcheck source=/dev/null
    . /var/lib/kubelet/kubeadm-flags.env
    # shellcheck disable=SC2086 # Several flags.
    exec kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf $KUBELET_KUBEADM_ARGS
}

check_init() {
    echo 1 >/proc/sys/net/ipv4/ip_forward
    modprobe nf_conntrack
    run_kubelet >/var/log/kubelet.log 2>&1 &
    kubeadm init --config /etc/kubeadm.yaml >/var/log/kubeadm.log 2>&1

    kubectl wait node/guest --for condition=Ready "$timeout"
    await_pod "$GUEST_IMAGE" 0
    passed "kubeadm init succeeds on $GUEST_IMAGE, and the node is ready"
}

check_service() {
    shop create --validate=false --filename /etc/shop.yaml
    cluster_ip=$(shop get service/web --output 'jsonpath={.spec.clusterIP}')
    last_answer=none
    await_new_pod "red apples"
    passed "a Deployment answers behind a Service"
}

check_kill() {
    shop patch configmap/conf --patch '{"data": {"COLOUR": "green"}}'
    stored_conf >/tmp/conf
    kill_store
    stored_conf | cmp - /tmp/conf
    [ "$(answer)" = "$last_answer" ]
    passed "the kubelet restarts the killed store, which has the last edit, and the same pod answers"

    # A running pod needs no store. Its replacement needs the watches of every component.
    await kubectl get --raw /readyz
    shop delete pods --all "$timeout"
    await_new_pod "green apples"
    passed "the cluster then replaces a pod, which answers with that edit"
}

check_deletion() {
    uids >/tmp/uids
    kubectl delete namespace shop "$timeout"
    await is_silent
    passed "the namespace is deleted, and the Service stops answering"
}

# The manual's block defines `sternpost` and lists the history. The deletion is the newest batch, and its undo asks first.
check_undo() {
    # shellcheck source=/dev/null
    . /runbook.sh >/tmp/history
    cat /tmp/history
    echo y | eval "$(tail -n 1 /tmp/history)"

    await_new_pod "green apples"
    uids | cmp - /tmp/uids
    passed "the manual's commands restore the same objects, and a new pod answers at the same cluster IP"
}

start_containerd
check_init
check_service
check_kill
check_deletion
case $GUEST_IMAGE in
    *-sternpost.*) check_undo ;;
esac
kubectl get pods --all-namespaces
all_passed
