# docs/operate/backup.md. A directory stands in for the bucket.
# shellcheck shell=bash

url=file://$PWD/bucket
bucket=s3://bucket/prod=$url

# check_restored FILE ARGUMENT...: `sternpost ARGUMENT...` makes a directory with the writes in FILE.
check_restored() {
    sternpost "${@:2}" --data-dir d.data
    start sternpost d
    writer_urls=https://10.0.0.4:2379 check_writes "$1"
    stop d
    rm -r d.data
}

make_certificates
connect "$CLIENT_URLS"

# Continuous backup
block keys
for name in a b c; do
    block start "$bucket" "FLAGS=$(flags $name) --initial-cluster $PEER_URLS" 2>>$name.log
    echo $! >$name.pid
done
healthy a b c
start_writer
cp acknowledged uploaded
block check "$bucket" >checked
grep restorable checked
grep 'the backup is sound' checked
check_restored uploaded backup restore "$url" --identity backup.key

# Pruning: a value that was overwritten and forgotten leaves the bucket.
leaked=$(etcdctl put /secret leaked -w fields | awk '/"Revision"/ { print $3 }')
etcdctl put /secret replaced
sternpost backup now
sternpost backup restore "$url" --identity backup.key --at "$leaked" --data-dir before-pruning
cp acknowledged uploaded
block prune "$bucket"
refused sternpost backup restore "$url" --identity backup.key --at "$leaked" --data-dir after-pruning
check_restored uploaded backup restore "$url" --identity backup.key

# Snapshots
writer_goes_on
cp acknowledged saved
block snapshot FILE=saved.db >summaries
same "$(grep -c revision= summaries)" 2
writer_goes_on
stop_writer
check_writes

# Hand-over: a store from the snapshot does not start until it gets the prefix.
for name in a b c; do stop $name; done
cp saved acknowledged
sternpost snapshot restore saved.db --data-dir e.data
read -ra restored <<<"$(flags e) --backup-to $url --backup-recipients backup.pub"
refused sternpost "${restored[@]}" 2>refusal
grep 'hand-over.*--no-backup' refusal
connect https://10.0.0.5:2379
block hand-over "$bucket" "FLAGS=${restored[*]}" 2>>e.log
echo $! >e.pid
start_writer "$ETCDCTL_ENDPOINTS"
cp acknowledged uploaded
sternpost backup now
stop e KILL
stop_writer
sternpost backup check "$url" --identity backup.key
check_restored uploaded backup restore "$url" --identity backup.key
