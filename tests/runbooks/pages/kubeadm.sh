# docs/migrate/kubeadm.md: the commands that need no kubelet. tests/kubeadm/run has kubeadm itself.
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

for name in a b c; do
    stop $name
    ETCD_ADOPT_ETCD_DATA=true start sternpost $name
done
await eval 'block health 2>&1 | grep -c "is healthy" | grep -x 3'
writer_goes_on
check_writes
