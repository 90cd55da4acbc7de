# docs/operate/many-clusters.md. The store is a, the new one b, and c is an etcd. All have mutual TLS.
# shellcheck shell=bash

url=file://$PWD/bucket
new=https://10.0.0.2:2379 etcd=https://10.0.0.3:2379

# put_object KEY KIND VALUE: prints the revision.
put_object() {
    local namespace=
    [ "$2" = Namespace ] || namespace=default
    sternpost put "$1" --print-revision \
        '{"apiVersion":"v1","kind":"'"$2"'","metadata":{"name":"'"${1##*/}"'","namespace":"'$namespace'","uid":"'"$1"'"},"data":{"a":"'"$3"'"}}'
}

# keys_of ARGUMENT...: a dump without its revision.
keys_of() {
    sternpost dump "$@" | grep -v '"revision"'
}

as_shop() {
    ETCDCTL_CERT=shop.crt ETCDCTL_KEY=shop.key "$@"
}

make_certificates
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=shop -keyout shop.key -out shop.crt \
    -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE 2>/dev/null
connect https://10.0.0.1:2379
start sternpost a --auto-compaction-retention=5m --backup-to "$url" --backup-unencrypted
start sternpost b
start etcd c --initial-cluster c=https://10.0.0.3:2380
healthy a b c
sternpost backup now
for user in root client; do
    etcdctl user add $user --no-password
    etcdctl role add $user
    etcdctl user grant-role $user root
done
etcdctl auth enable

# Add a tenant

block tenant
for tenant in blog shop; do
    for name in default kube-system; do put_object /$tenant/namespaces/$name Namespace ''; done
    good=$(put_object /$tenant/configmaps/default/conf ConfigMap good)
done
as_shop sternpost get /shop/configmaps/default/conf
refused as_shop sternpost get /blog/configmaps/default/conf
block sizes | grep /shop/
keys_of /shop/ >good.keys

# Roll back

put_object /shop/configmaps/default/conf ConfigMap bad
put_object /shop/configmaps/default/new ConfigMap bad
put_object /blog/configmaps/default/conf ConfigMap edited
neighbour=$(sternpost get /blog/ --prefix -o json)
refused as_shop sternpost history -A 2>refusal
grep -e --etcd-prefix refusal
as_shop block rollback "WHEN=$good"
sternpost get /shop/configmaps/default/conf | grep good
same "$(sternpost ls /shop/configmaps/default/)" /shop/configmaps/default/conf

# Restore

put_object /shop/configmaps/default/conf ConfigMap bad
put_object /shop/configmaps/default/new ConfigMap bad
sternpost backup now
keys_of /shop/ >bad.keys
refused block restore "URL=$url-mistyped" "WHEN=$good"
refused block restore "URL=$url" WHEN=2
keys_of /shop/ | diff - bad.keys
block restore "URL=$url" "WHEN=$good"
keys_of /shop/ | diff - good.keys
same "$(sternpost get /blog/ --prefix -o json)" "$neighbour"

# Clone

block clone
same "$(sternpost ls /staging/configmaps/default/)" /staging/configmaps/default/conf

# Move

seen=$(sternpost put /shop/masterleases/10.0.0.1 alive --ttl 1h --print-revision)
block move "NEW=$new"
keys_of /shop/ --endpoints $new | diff - good.keys
[ "$(sternpost put /clock 1 --print-revision --endpoints $new)" -gt "$seen" ]

# The same commands against etcd

export ETCDCTL_ENDPOINTS=$etcd
refused sternpost load shop.json 2>refusal
grep -e --bump-revision refusal
sternpost dump '' 2>&1 | grep 'dumped 0 keys'
sternpost load shop.json --no-bump
keys_of /shop/ | diff - good.keys
etcdctl snapshot save etcd.db
keys_of /shop/ --snapshot etcd.db | diff - good.keys
refused sternpost dump /shop/ --snapshot etcd.db --at 1s 2>refusal
grep 'has no times' refusal

seq --format '{"key": "/many/%06g", "value": ""}' 100000 | paste --serial --delimiters , | sed 's/.*/{"keys": [&]}/' >many.json
sternpost load many.json | tail --lines 1
sternpost dump /many/ >dumped.json &
dump=$!
while kill -0 $dump 2>/dev/null; do
    etcdctl compact "$(sternpost put /clock 1 --print-revision)" >/dev/null
done
wait $dump
same "$(grep --count '"key"' dumped.json)" 100000
