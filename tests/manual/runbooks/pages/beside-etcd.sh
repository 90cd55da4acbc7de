# docs/migrate/beside-etcd.md: replicas follow three etcds under an apiserver and a controller manager.
# A deleted namespace returns, and etcd is restored to a chosen second. A directory stands in for the bucket.
# shellcheck shell=bash

REPLICA=https://10.0.0.1:12379
BUMP=1000000000

start_control_plane() {
    restart_apiserver "$CLIENT_URLS"
    kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file ca.crt \
        --service-account-private-key-file accounts.key --flex-volume-plugin-dir plugins 2>>controllers.log &
    echo $! >controllers.pid
}

stop_control_plane() {
    stop controllers KILL
    stop apiserver KILL
    rm apiserver.pid
}

# start_replica PREFIX: by the page's block, with the web UI and a backup.
start_replica() {
    local more="--listen-ui-urls https://10.0.0.1:12378 --history-plaintext-secrets"
    block start "2>replica.log=$more --backup-to file://$PWD/$1 --backup-recipients backup.pub 2>>replica.log"
    echo $! >replica.pid
}

# needs_certificates NAME COUNT: that process listens on so many addresses. Each serves only clients with a certificate.
needs_certificates() {
    local socket sockets
    mapfile -t sockets < <(ss --listening --tcp --numeric --processes | awk "/pid=$(cat "$1.pid"),/ { print \$4 }")
    same "${#sockets[@]}" "$2"
    for socket in "${sockets[@]}"; do
        curl --silent --cacert ca.crt --cert client.crt --key client.key "https://$socket/" >/dev/null
        refused curl --silent --cacert ca.crt "https://$socket/"
        refused curl --silent --fail "http://$socket/"
    done
}

# status_has TEXT: whether or not `status` fails.
status_has() {
    sternpost status 2>&1 | grep -F -- "$1"
}

revision() {
    at "$CLIENT_URLS" get any -w fields | awk '/"Revision"/ { print $3 }'
}

# compact_etcd: compacts all revisions, and sets `compacted`.
compact_etcd() {
    compacted=$(revision)
    at "$CLIENT_URLS" compact "$compacted" --physical
}

# keys_at REVISION: a digest of etcd's keys, with their values, revisions and leases.
keys_at() {
    at "$CLIENT_URLS" get '' --prefix --rev "$1" -w fields >../keys
    sed -n '/^"Key"/,$p' ../keys | sha256sum
}

# The identity and content of the objects that a user made.
shop() {
    kubectl get --namespace shop namespace/shop deployment/web service/web configmap/conf secret/db --output \
        jsonpath='{range .items[*]}{.kind} {.metadata.uid} {.metadata.deletionTimestamp} {.data} {.spec}{"\n"}{end}'
}

shop_has_pods() {
    [ "$(kubectl get --namespace shop pods --output name | wc -l)" = 2 ]
}

# clock_passes SECOND
clock_passes() {
    await eval "[ \$EPOCHSECONDS -gt $1 ]"
}

# restore_etcd [WORD=VALUE...]: makes the directories of a, b and c by the page's block, and starts them.
restore_etcd() {
    local name
    for name in a b c; do
        block restore "$@" DIR=$name.data NAME=$name "MEMBERS=$PEER_URLS" \
            "PEER_URL=https://${ADDRESS[$name]}:2380" 2>>$name.log
    done
    start_cluster etcd
}

make_certificates
age-keygen -o backup.key
age-keygen -y backup.key >backup.pub
export KUBECONFIG=$PWD/kubeconfig
cat >"$KUBECONFIG" <<YAML
clusters: [{name: stage, cluster: {server: "https://127.0.0.1:6443", certificate-authority: ca.crt}}]
users: [{name: stage, user: {client-certificate: client.crt, client-key: client.key}}]
contexts: [{name: stage, context: {cluster: stage, user: stage}}]
current-context: stage
YAML
start_cluster etcd
start_control_plane

# The namespace is older than every replica, so its objects arrive in a snapshot.
kubectl create namespace shop
kubectl create --namespace shop deployment web --image web --replicas 2
kubectl expose --namespace shop deployment web --port 80
kubectl create --namespace shop configmap conf --from-literal colour=blue
kubectl create --namespace shop secret generic db --from-literal password=swordfish
await shop_has_pods
shop >shop.before
same "$(wc -l <shop.before)" 5
compact_etcd

# Under systemd: the server has only the variables of its unit.
mapfile -t variables < <(printed unit "/etc/sternpost/=$PWD/")
env -i ETCD_DATA_DIR=unit.data "${variables[@]}" "$(command -v sternpost)" 2>unit.log &
echo $! >unit.pid
connect $REPLICA
await sternpost health
status_has 'replica of etcd'
needs_certificates unit 1
stop unit

refused timeout 30 env -i ETCD_DATA_DIR=open.data "${variables[@]}" ETCD_LISTEN_UI_URLS=http://127.0.0.1:12378 \
    "$(command -v sternpost)" 2>refusal
grep 'would serve all of its keys' refusal

# Under kubeadm: it signs its certificates with the CA that it finds, as on a control plane that joins.
mkdir --parents pki/etcd
cp ca.crt ca.key pki/etcd/
cat >kubeadm.yaml <<YAML
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
nodeRegistration: {name: a, criSocket: "unix://$PWD/absent.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version --output short | grep -oE '^v[0-9.]+')
certificatesDir: $PWD/pki
YAML
kubeadm init phase certs etcd-server --config kubeadm.yaml
kubeadm init phase certs etcd-healthcheck-client --config kubeadm.yaml

printed pod IMAGE=sternpost:test "ETCD_URLS=$CLIENT_URLS" >pod.yaml
await kubectl get --namespace kube-system serviceaccount default
pod() { kubectl create --filename pod.yaml --dry-run=server --validate=strict --output "jsonpath=$1"; }
mapfile -t words < <(pod '{range .spec.containers[0].command[*]}{@}{"\n"}{end}' | sed "s|=/etc/kubernetes/|=|; s|=/var/lib/|=|")
env -i PATH="$PATH" "${words[@]}" 2>pod.log &
echo $! >pod.pid
probe=$(pod '{range .spec.containers[0].livenessProbe.httpGet}http://{.host}:{.port}{.path}{end}')
await curl --fail "$probe"

# at_pod COMMAND...: with the page's variables.
at_pod() (
    block pod-variables "/etc/kubernetes/=$PWD/" 2>/dev/null
    "$@"
)
await at_pod sternpost health
refused curl --silent --cacert ca.crt https://127.0.0.1:12379/livez
refused curl --silent --fail "${probe%/*}/v3/kv/range" --json '{"key": "AA==", "range_end": "AA=="}'

# Start a replica
start_replica bucket
needs_certificates replica 2
refused etcdctl put key value 2>refusal
grep -F 10.0.0.2:2379 refusal
block status

# Read and undo. The deletion is compacted, so only the replicas' history has the objects.
kubectl delete namespace shop --timeout 90s
compact_etcd
await status_has "compacted at $compacted"
await at_pod status_has "compacted at $compacted"

# The pod lacks --history-plaintext-secrets.
refused at_pod sternpost undo ns/shop --dry-run >plan 2>&1
grep 'lost .*secrets/shop/db' plan

block undo >undone
grep 'sternpost undo' undone
# Pods show that the controllers have seen the objects, and have left them alone.
await shop_has_pods
shop | diff shop.before -

kubectl delete --namespace shop configmap conf
at_pod sternpost undo --namespace shop configmap/conf --yes
shop | diff shop.before -
stop pod

# Restore etcd to any second. etcd compacts after the backup's full snapshot, so their compacted revisions differ.
kubectl create configmap kept
etcdctl get any
moment=$((EPOCHSECONDS + 1))
clock_passes $moment
kubectl create configmap lost --from-literal order=42
etcdctl get any
sternpost backup now

block snapshot "URL=file://$PWD/bucket" "WHEN=$(date --date @$moment --iso-8601=seconds)" >made
chosen=$(sed -nE 's/^restored revision=([0-9]+) .*/\1/p' made)
refused grep " compacted=$compacted " made
hash=$(at https://10.0.0.1:2379 endpoint hashkv --rev "$chosen" | cut -d, -f2)
keys=$(keys_at "$chosen")

stop_control_plane
last=$(revision)
etcdctl get any
for name in a b c; do
    stop $name KILL
    mv $name.data $name.old
done
restore_etcd
same "$(keys_at $((chosen + BUMP)))" "$keys"
start_control_plane
kubectl get configmap kept
refused kubectl get configmap lost
shop | diff shop.before -

# When something fails: the replica has the only copy of the lost write.
await status_has 'has stopped following etcd'
sternpost history --since 10m | grep configmaps/default/lost
sternpost snapshot save --consistency=s all.db | grep "revision=$last "
sternpost dump /registry/configmaps/default/lost --at "$last" >lost.json
ETCDCTL_ENDPOINTS=$CLIENT_URLS sternpost load lost.json
await kubectl get configmap lost
same "$(kubectl get configmap lost --output 'jsonpath={.data.order}')" 42

stop replica
mv replica replica.old
start_replica new-bucket
block status
sternpost backup now
sternpost backup check "file://$PWD/new-bucket" --identity backup.key
stop replica
stop_control_plane

# Without the bump, three members have the hash that the original etcd had.
for name in a b c; do
    stop $name KILL
    rm -r $name.data
done
restore_etcd "--bump-revision $BUMP --mark-compacted="
connect "$CLIENT_URLS"
block hash "REVISION=$chosen" OLD_DIR=a.old "COMPACTED=$compacted" >hashes
cat hashes
same "$(head --lines 1 hashes)" "${hash# }, $chosen, $compacted"
same "$(grep -c "^https://.*,$hash, $chosen$" hashes)" 3
