# docs/migrate/from-etcd.md: three etcds migrate in place under a writer, and one moves by a snapshot.
# shellcheck shell=bash

# A stand-in for systemd, with the member $MEMBER as the unit. It is a program, because `timeout` calls it.
mkdir programs
cat >programs/systemctl <<'SCRIPT'
#!/usr/bin/env bash
await_end() { while grep -qs '^State:.[^Z]' "/proc/$(cat "$MEMBER.pid")/status"; do sleep 0.02; done; }
case $* in
    daemon-reload) grep -qx ExecStart= "$MEMBER.unit" ;;
    'stop etcd') kill "$(cat "$MEMBER.pid")" && await_end ;;
    'kill --signal=KILL etcd') kill -KILL "$(cat "$MEMBER.pid")" && touch "$MEMBER.killed" ;;
    'start --no-block etcd')
        await_end
        env $(sed -n 's/^Environment=//p' "$MEMBER.unit") $(sed -n 's/^ExecStart=//p' "$MEMBER.unit") >>"$MEMBER.log" 2>&1 &
        echo $! >"$MEMBER.pid"
        ;;
    *) exit 2 ;;
esac
SCRIPT
chmod +x programs/systemctl
PATH=$PWD/programs:$PATH

# as_the_unit NAME...: restarts these members at the same time, with the drop-in.
as_the_unit() {
    local name restarts=()
    for name in "$@"; do
        printed unit "FLAGS=$(flags "$name")" /usr/local/bin/= >"$name.unit"
        MEMBER=$name block restart &
        restarts+=($!)
    done
    for name in "${restarts[@]}"; do wait "$name"; done
}

make_certificates
start_cluster etcd
start_writer
connect "$CLIENT_URLS"

await grep -q 'cluster version is updated\|set initial cluster version' a.log
block check "FLAGS=$(flags a)"
block snapshot
etcdutl snapshot status before.db
block hash
same "$(wc -l <hashes.etcd)" 3

keep_watches_open a b c
as_the_unit a
await grep -q 'it runs etcd' a.log
await curl --fail --cacert ca.crt --cert client.crt --key client.key https://10.0.0.1:2379/livez
writer_goes_on
as_the_unit b c
ls a.killed b.killed c.killed
healthy a b c
same "$(grep -l '"migrated the data directory of etcd' ./?.log | wc -l)" 3
block verify >verified
shows_migration verified
writer_goes_on
stop_writer
check_writes
for name in a b c; do MEMBER=$name systemctl stop etcd; done

# From a snapshot
rm acknowledged
start etcd d --initial-cluster d=https://10.0.0.4:2380
connect https://10.0.0.4:2379
start_writer https://10.0.0.4:2379
stop_writer
block last-snapshot >noted
hash=$(grep ^https:// noted)
stop d
mv d.data d.etcd
block import DIR=d.data
start sternpost d
healthy d
same "$(etcdctl endpoint hashkv)" "$hash"
check_writes
stop d
