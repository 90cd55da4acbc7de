# shellcheck shell=sh
# Runs in the guest: a kubelet without an apiserver moves kubeadm's static pod from etcd to the drop-in image.

# shellcheck source=tests/ecosystem/kubelet/guest/node.sh
. /node.sh
manifest=/etc/kubernetes/manifests/etcd.yaml

keys() { ctl get --prefix /registry/ --write-out=json | jq -c '[.header.revision, .kvs]'; }

start_kubelet() {
    for phase in "certs etcd-ca" "certs etcd-server" "certs etcd-peer" "etcd local"; do
        # shellcheck disable=SC2086 # Two words.
        kubeadm init phase $phase --config /etc/kubeadm.yaml >>/var/log/kubeadm.log 2>&1
    done

    kubelet --config /etc/kubelet.yaml --node-ip 192.0.2.1 >/var/log/kubelet.log 2>&1 &
}

check_etcd() {
    await_pod "$(sed -n 's/^ *image: //p' $manifest)" 0
    { echo && seq 100 | sed 's|.*|put /registry/& value&|' && echo && echo; } | ctl txn >/dev/null
    ctl del /registry/1 >/dev/null
    keys >/tmp/keys
    [ "$(jq '.[1] | length' /tmp/keys)" = 99 ]
    ctl member list >/tmp/members
    passed "kubeadm's static pod runs etcd, which stores keys"
}

check_migration() {
    # The kubelet would take a temporary file in its folder for a manifest.
    sed "s|image: .*|image: $GUEST_IMAGE|" $manifest >/tmp/etcd.yaml
    mv /tmp/etcd.yaml $manifest
    await_pod "$GUEST_IMAGE" 0
    [ -f /var/lib/etcd/etcd-member/snap/db ]
    passed "only the image changes, and all three probes pass without a restart"

    keys | cmp - /tmp/keys
    ctl member list | cmp - /tmp/members
    passed "the keys, their revisions and the member are the same"

    ctl_in_pod put /registry/new value >/dev/null
    keys >/tmp/keys
    [ "$(jq '.[1] | length' /tmp/keys)" = 100 ]
    passed "the image's etcdctl writes from within the pod"
}

check_kill() {
    kill_store
    keys | cmp - /tmp/keys
    passed "the kubelet restarts a killed container, which has all keys"
}

start_containerd
start_kubelet
check_etcd
check_migration
check_kill
all_passed
