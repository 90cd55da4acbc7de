# docs/operate/clustering.md. Variables add mutual TLS, and the members move from 127.0.0.1N to 10.0.0.N.
# The page's functions member, stop, healthy and ctl replace those of the stage.
# shellcheck shell=bash disable=SC2154 # The page sets $all.

make_certificates
export ETCD_CERT_FILE=server.crt ETCD_KEY_FILE=server.key ETCD_TRUSTED_CA_FILE=ca.crt
export ETCD_PEER_CERT_FILE=peer.crt ETCD_PEER_KEY_FILE=peer.key ETCD_PEER_TRUSTED_CA_FILE=ca.crt
export ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=client.crt ETCDCTL_KEY=client.key
hosts=127.0.0.1=10.0.0.
tls=http://=https://

# has_voters N: the cluster has N members, and all have started and vote.
has_voters() {
    ctl member list | awk -F ', ' -v n="$1" '$2 == "started" && $NF == "false" { voters++ } END { exit NR != n || voters != n }'
}

block bootstrap $hosts $tls >table
same "$(grep -c https:// table)" 3
has_voters 3
start_writer

before=$(cat b.pid)
block restart $hosts
refused kill -0 "$before"
etcdctl --endpoints 10.0.0.2:2379 endpoint health

before=$(ctl member list | grep 10.0.0.3)
block replace $hosts $tls
has_voters 3
refused test "$(ctl member list | grep 10.0.0.3)" = "$before"

# Moves b, and moves it back.
id=$(id_at 10.0.0.2)
for address in 10.0.0.4 10.0.0.2; do
    ctl member update "$id" --peer-urls https://$address:2380
    stop b
    member b $address
    healthy $address
done
writer_goes_on

block convert $hosts
grep 'this member is a single node from now on' a.log
test -d a.sternpost/raft
member a 10.0.0.1 --replicated=false
healthy 10.0.0.1
stop a

# A running single node grows.
member a 10.0.0.1
healthy 10.0.0.1
ctl member add b --peer-urls https://10.0.0.2:2380
rm -r b.sternpost
member b 10.0.0.2 --initial-cluster "${all%,c=*}" --initial-cluster-state existing
await has_voters 2
writer_goes_on
stop_writer
check_writes
stop b
stop a

block rejoin $hosts
rm acknowledged
start_writer
stop c
rm -r c.sternpost
member c 10.0.0.3 --rejoin --initial-cluster "$all"
healthy 10.0.0.3 2>/dev/null
await has_voters 3

block resize $hosts $tls resize='resize --peer-trusted-ca-file ca.crt --peer-cert-file peer.crt --peer-key-file peer.key'
all+=,d=https://10.0.0.4:2380,e=https://10.0.0.5:2380
member d 10.0.0.4 --rejoin --initial-cluster "$all"
member e 10.0.0.5 --rejoin --initial-cluster "$all"
await has_voters 5
writer_goes_on
stop_writer
check_writes
