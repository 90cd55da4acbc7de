# docs/operate/small-member.md.
# shellcheck shell=bash

# cut_link tells the members apart by their addresses.
export ETCD_SET_MEMBER_LOCALADDR=true

start_small() {
    block start "FLAGS=$(flags c) --initial-cluster $PEER_URLS" 2>>c.log
    echo $! >c.pid
}

leads() {
    has_metric "$1" etcd_server_is_leader 1
}

# Sets $leader and $follower to the large members. Fails if neither leads.
find_leader() {
    if leads a; then
        leader=a follower=b
    else
        leader=b follower=a
        leads b
    fi
}

# How often c has led.
small_terms() {
    grep -c 'a leader is elected.*here=true' c.log || true
}

is_level() {
    local applied=etcd_server_proposals_applied_total position
    position=$(metric a $applied)
    has_metric b $applied "$position" && has_metric c $applied "$position"
}

restart() {
    start sternpost "$1"
    healthy a b c
    await find_leader
}

# fails_over_directly SIGNAL: the other large member follows the leader, and c does not lead in between.
fails_over_directly() {
    local before
    before=$(small_terms)
    stop "$leader" "$1"
    await leads "$follower"
    same "$(small_terms)" "$before"
    restart "$leader"
}

make_certificates
connect "$CLIENT_URLS"
for name in a b; do start sternpost $name --initial-cluster "$PEER_URLS"; done
start_small
block clients
healthy c
await find_leader
same "$(block check)" 'etcd_server_is_leader 0'

# Without the flag, c would win about half of these rounds.
for _ in {1..6}; do
    await is_level
    fails_over_directly KILL
done
start_writer "$ETCDCTL_ENDPOINTS"
for _ in {1..6}; do
    fails_over_directly TERM
    writer_goes_on
done

# Only c has the newest acknowledged write when the leader dies.
before=$(small_terms)
cut_link "$follower" "$leader"
at "https://${ADDRESS[$leader]}:2379" put newest kept
same "$(at "https://${ADDRESS[$follower]}:2379" get newest --consistency s --count-only -w fields | grep Count)" '"Count" : 0'
stop "$leader" KILL
await leads "$follower"
test "$(small_terms)" -gt "$before"
grep 'hands the leadership on, because it has --avoid-leadership' c.log
same "$(etcdctl get newest --print-value-only)" kept
writer_goes_on
mend_links
restart "$leader"

# An operator makes c the leader.
before=$(small_terms)
etcdctl move-leader "$(id_of c)"
await find_leader
test "$(small_terms)" -gt "$before"

# The small machine fails, then a large one too. The small one alone restores the quorum.
stop c KILL
writer_goes_on
stop "$leader" KILL
refused etcdctl put no quorum --command-timeout 2s
start_small
await leads "$follower"
writer_goes_on
stop_writer
check_writes
