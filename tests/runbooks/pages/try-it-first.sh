# docs/migrate/try-it-first.md, beside an etcd with a real apiserver and a writer.
# shellcheck shell=bash

api() {
    curl --silent --fail --max-time 10 --cacert ca.crt --cert client.crt --key client.key "https://127.0.0.1:6443$1" "${@:2}"
}

# create RESOURCE NAME
create() {
    api "/api/v1/namespaces/default/$1" --json '{"metadata": {"name": "'"$2"'"}, "involvedObject": {"namespace": "default"}}' >/dev/null
}

restart_apiserver() {
    [ ! -e apiserver.pid ] || stop apiserver KILL
    kube-apiserver --etcd-servers https://10.0.0.1:2379 --etcd-cafile ca.crt --etcd-certfile client.crt --etcd-keyfile client.key \
        --tls-cert-file server.crt --tls-private-key-file server.key --client-ca-file ca.crt --advertise-address 10.0.0.1 \
        --service-account-issuer https://runbook --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
        --service-cluster-ip-range 10.96.0.0/24 "$@" 2>>apiserver.log &
    echo $! >apiserver.pid
    await api /readyz
}

make_certificates
openssl genrsa -out accounts.key 2048
start etcd a --initial-cluster a=https://10.0.0.1:2380
connect https://10.0.0.1:2379
healthy a
for user in root client; do
    etcdctl user add $user --no-password
    etcdctl user grant-role $user root
done
etcdctl auth enable
start_writer https://10.0.0.1:2379
restart_apiserver
await create configmaps before

block copy >shown
grep clusterroles shown || grep apiservices shown
curl --silent --fail http://127.0.0.1:12378 | grep -qi '<html'
block delete-copy
refused curl --silent http://127.0.0.1:12379/livez
same "$(ls -d copy ./*.db 2>/dev/null)" ""

block events-store
echo $! >events.pid
await at https://10.0.0.1:12379 endpoint health
refused curl --silent --cacert ca.crt https://10.0.0.1:12379/livez
printed manifest >apiserver.yaml
restart_apiserver "$(sed -n 's/^ *- //p' apiserver.yaml)"
create events moved
same "$(at https://10.0.0.1:12379 get /registry/events/default/moved --keys-only)" /registry/events/default/moved

# The probes hold while Sternpost is down.
stop events
await eval '! api /livez && ! api /readyz'
for probe in startup liveness readiness; do
    path=$(sed -n "/^${probe}Probe:/{n;s/.*path: \"\(.*\)\".*/\1/p}" apiserver.yaml)
    same "$(api "$path")" ok
done
create configmaps meanwhile

restart_apiserver
create events back
api /api/v1/namespaces/default/configmaps/meanwhile >/dev/null
same "$(etcdctl get --prefix /registry/events/default/back --keys-only)" /registry/events/default/back
writer_goes_on
check_writes
