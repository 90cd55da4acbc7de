# docs/operate/standby.md, with a real apiserver.
# shellcheck shell=bash

# cut_link tells the members apart by their addresses.
export ETCD_SET_MEMBER_LOCALADDR=true
standby_url=https://10.0.0.4:2379
url=file://$PWD/bucket
backup=(--backup-to "$url" --backup-unencrypted)
configmaps=/api/v1/namespaces/default/configmaps

has_lag() {
    [ "$(block lag)" = "$1" ]
}

# has_value URLS KEY VALUE: an empty value stands for a missing key.
has_value() {
    local value
    value=$(at "$1" get "$2" --print-value-only)
    same "$value" "$3"
}

make_certificates
connect "$CLIENT_URLS"
start_cluster sternpost "${backup[@]}"
await sternpost backup now
block add "FLAGS=$(flags d)" 2>>d.log
echo $! >d.pid
await has_lag 0

# The link fails. The first site goes on, and the standby's own count of its lag stands still.
await has_metric d sternpost_member_behind_frames 0
cut_link d a b c
for n in {1..5}; do etcdctl put delayed "$n"; done
await has_lag 5
await has_metric d etcd_server_has_leader 0
has_metric d sternpost_member_behind_frames 0
mend_links
await has_lag 0
await has_metric d etcd_server_has_leader 1

# The link carries probes and heartbeats, but no large entry. Now that count grows.
drop_packets ip daddr 10.0.0.4 tcp dport 2380 meta length gt 8000
etcdctl put large "$(openssl rand -hex 20000)"
await has_metric d sternpost_member_behind_frames 1
has_lag 1
mend_links
await has_lag 0
has_metric d etcd_server_is_learner 1

# The first site is lost while the standby lags.
restart_apiserver "$CLIENT_URLS"
await create configmaps deleted
start_writer
stop_writer
healthy d
cut_link d a b c
etcdctl put lost acknowledged
create configmaps lost
api $configmaps/deleted --request DELETE >/dev/null
seen=$(api $configmaps/lost | grep -oP '"resourceVersion": *"\K\d+')
learner=$(id_of d)
for name in apiserver a b c; do stop $name KILL; done
rm apiserver.pid
refused at $standby_url member promote "$learner" --command-timeout 2s
stop d

block promote DIR=d.data "s3://bucket/prod=$url" "FLAGS=$(flags d) ${backup[*]}" 2>>d.log
echo $! >d.pid
sternpost backup now
start_writer $standby_url
check_writes
has_value $standby_url lost ''
etcdctl get lost --rev "$seen" 2>&1 | grep 'has been compacted'

restart_apiserver $standby_url
api $configmaps/deleted >/dev/null
same "$(api $configmaps/lost --write-out '%{http_code}')" 404
api "$configmaps?watch=true&resourceVersion=$seen" | grep '"code":410'
create configmaps afterwards
stop apiserver KILL

# The first site returns without a fence. Both stores accept writes, and d survives a restart beside the old members.
mend_links
for name in a b; do start sternpost $name; done
healthy a b
at "$CLIENT_URLS" put site first
etcdctl put site second
stop d
start sternpost d
healthy d
has_value "$CLIENT_URLS" site first
has_value "$CLIENT_URLS" lost acknowledged
has_value $standby_url site second
has_value $standby_url lost ''
for name in a b; do stop $name; done

block return DIR=a.data "FLAGS=$(flags a)" 2>>a.log
has_value https://10.0.0.1:2379 site second
has_value https://10.0.0.1:2379 lost ''

# The store moves back.
sternpost member promote "$(id_of a)"
stop_writer
connect https://10.0.0.1:2379
start_writer "$ETCDCTL_ENDPOINTS"
sternpost member remove "$(id_of d)"
writer_goes_on
stop_writer
check_writes
