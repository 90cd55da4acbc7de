# docs/migrate/kubeadm.md: the commands that need no kubelet. tests/ecosystem/kubeadm/run has kubeadm itself.
# shellcheck shell=bash

ctl() { at https://10.0.0.1:2379 "$@"; }

make_certificates
start_cluster etcd
start_writer
{
    printf 'spec:\n  containers:\n  - command:\n    - etcd\n'
    flags a | sed -E 's/ ([^- ])/=\1/g' | xargs printf '    - %s\n'
} >etcd.yaml

block check /etc/kubernetes/manifests/= >checked
same "$(grep -c '^ok .* accepts connections' checked)" 2

connect https://10.0.0.1:2379
block before /root/=
etcdutl snapshot status before.db
same "$(wc -l <hashes.etcd)" 3

# What `crictl stop --timeout 1` does on each control plane.
keep_watches_open a b c
for name in a b c; do kill "$(cat $name.pid)"; done
sleep 1
for name in a b c; do
    stop $name KILL
    ETCD_ADOPT_ETCD_DATA=true start sternpost $name
done
block verify >verified
shows_migration verified
writer_goes_on
check_writes
