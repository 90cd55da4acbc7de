# docs/operate/clustering.md.
# shellcheck shell=bash disable=SC2154 # The page sets $members.

# The members share a machine, and each must call from the address in its certificate.
export ETCD_SET_MEMBER_LOCALADDR=true

# flags NAME: those of the page, without --initial-cluster. This replaces the function of the stage.
flags() {
    printed bootstrap NAME="$1" ADDRESS="${ADDRESS[$1]}" | sed 's/^sternpost//; s/\\$//; /--initial-cluster /d' | tr -d '\n'
}

# as_member NAME block BLOCK: starts that member with a block of the page.
as_member() {
    "${@:2}" FLAGS="$(flags "$1") --initial-cluster $PEER_URLS" 2>>"$1.log"
    echo $! >"$1.pid"
}

certify() {
    issue "$1" -subj /CN=member -addext "subjectAltName=IP:${ADDRESS[$1]}"
}

# has_voters N: the cluster has N members, and all have started and vote.
has_voters() {
    sternpost member list | awk -F ', ' -v n="$1" '$2 == "started" && $NF == "false" { voters++ } END { exit NR != n || voters != n }'
}

block certificates
for name in a b c; do
    block bootstrap NAME=$name ADDRESS="${ADDRESS[$name]}" 2>>$name.log
    echo $! >$name.pid
done
block check
await has_voters 3
start_writer

# The peer port accepts a member's certificate, and no client's.
curl --silent --cacert ca.crt --cert a.crt --key a.key --output /dev/null https://10.0.0.1:2380/version
refused curl --silent --cacert ca.crt --cert client.crt --key client.key https://10.0.0.1:2380/version

stop b
as_member b block restart
at https://10.0.0.2:2379 endpoint health

before=$(id_of c)
stop c KILL
rm -r c.sternpost
block replace OLD_ID="$before" >added
as_member c block join
block promote NEW_ID="$(awk '/ added / { print $2 }' added)"
await has_voters 3
refused test "$(id_of c)" = "$before"

# Moves b, and moves it back.
for address in 10.0.0.4 10.0.0.2; do
    sternpost member update "$(id_of b)" --peer-urls https://$address:2380
    stop b
    ADDRESS["b"]=$address
    certify b
    start sternpost b
    healthy b
done
writer_goes_on

for name in c b; do
    sternpost member remove "$(id_of $name)"
    wait "$(cat $name.pid)"
done
stop a
as_member a block convert
healthy a
grep 'this member is a single node from now on' a.log
stop a
start sternpost a --initial-cluster "$PEER_URLS" --initial-cluster-state existing
if wait $!; then exit 1; fi
grep 'to serve this data, list only this server there' a.log
start sternpost a --initial-cluster a=https://10.0.0.1:2380 --initial-cluster-state existing
healthy a
stop a
start sternpost a --replicated
healthy a
stop a
test -d a.sternpost/raft
start sternpost a --replicated=false
healthy a
stop a

# A running single node grows, by a voter and then by a learner.
rm -r b.sternpost c.sternpost
start sternpost a
healthy a
sternpost member add b --peer-urls https://10.0.0.2:2380
start sternpost b --initial-cluster "${PEER_URLS%,c=*}" --initial-cluster-state existing
await has_voters 2
sternpost member add c --learner --peer-urls https://10.0.0.3:2380 >added
start sternpost c --initial-cluster "$(awk -F '"' '/^ETCD_INITIAL_CLUSTER=/ { print $2 }' added)" --initial-cluster-state existing
block promote NEW_ID="$(awk '/ added / { print $2 }' added)"
await has_voters 3
writer_goes_on
stop_writer
check_writes
for name in c b a; do stop $name; done

rm -r {a,b,c}.sternpost acknowledged
for name in a b c; do as_member $name block rejoin; done
healthy a b c
start_writer
stop c
rm -r c.sternpost
as_member c block rejoin
healthy c
await has_voters 3

block resize
for name in d e; do
    certify $name
    start sternpost $name --rejoin --initial-cluster "$members"
done
await has_voters 5
writer_goes_on
stop_writer
check_writes

unset "${!ETCD@}"
block local
await has_voters 3
