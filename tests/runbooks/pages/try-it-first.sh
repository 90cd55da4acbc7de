# docs/migrate/try-it-first.md, beside an etcd with a real apiserver and a writer.
# shellcheck shell=bash

make_certificates
start etcd a --initial-cluster a=https://10.0.0.1:2380
connect https://10.0.0.1:2379
healthy a
for user in root client; do
    etcdctl user add $user --no-password
    etcdctl user grant-role $user root
done
etcdctl auth enable
start_writer https://10.0.0.1:2379
restart_apiserver https://10.0.0.1:2379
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
restart_apiserver https://10.0.0.1:2379 "$(sed -n 's/^ *- //p' apiserver.yaml)"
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

restart_apiserver https://10.0.0.1:2379
create events back
api /api/v1/namespaces/default/configmaps/meanwhile >/dev/null
same "$(etcdctl get --prefix /registry/events/default/back --keys-only)" /registry/events/default/back
writer_goes_on
check_writes
