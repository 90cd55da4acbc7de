# README.md: an apiserver starts on a new server, and Sternpost takes the place of an etcd.
# shellcheck shell=bash

sternpost 2>first.log &
server=$!
await sternpost health
block apiserver >shown
grep -qx 'kind: Namespace' shown
kill -KILL $! "$server"

make_certificates
start etcd a --initial-cluster a=https://10.0.0.1:2380
connect https://10.0.0.1:2379
start_writer https://10.0.0.1:2379
block check "FLAGS=$(flags a)"
etcdutl snapshot status before.db

stop a
block adopt "FLAGS=$(flags a)" 2>>a.log
await grep -q 'migrated the data directory of etcd' a.log
writer_goes_on
stop_writer
check_writes
