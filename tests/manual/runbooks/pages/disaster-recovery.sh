# docs/operate/disaster-recovery.md. A directory stands in for the bucket.
# shellcheck shell=bash

url=file://$PWD/bucket
bucket=s3://bucket/prod=$url
backup=(--backup-to "$url" --backup-recipients backup.pub)
survivor=https://10.0.0.1:2379

# remember FILE: the writes that a restore of this moment must have. Later ones follow.
remember() {
    writer_goes_on
    cp acknowledged "$1"
}

# lose NAME...: stops the writer and these members, once the backup has writes that the restore must drop.
lose() {
    local name
    writer_goes_on
    stop_writer
    check_writes
    sternpost backup now
    for name in "$@"; do stop "$name" KILL; done
    rm -rf ./*.data.old
}

# check_restored FILE: the store has these writes and lacks the last one. New revisions exceed all that the writer saw.
check_restored() {
    local last_key last_revision
    read -r last_key last_revision < <(tail --lines 1 acknowledged)
    cp "$1" acknowledged
    start_writer "$ETCDCTL_ENDPOINTS"
    check_writes
    same "$(etcdctl get "$last_key")" ''
    [ "$(grep -vxFf "$1" acknowledged | awk 'NR == 1 { print $2 }')" -gt "$last_revision" ] || fail "a revision is reused"
    etcdctl get /writer/ --rev "$last_revision" 2>&1 | grep 'has been compacted'
}

# check_directory DIR FILE: a server on DIR has the writes in FILE.
check_directory() {
    mv "$1" d.data
    start sternpost d
    writer_urls=https://10.0.0.4:2379 check_writes "$2"
    stop d
    rm -r d.data
}

make_certificates
printf '%s\n' 'cacert ca.crt' 'cert client.crt' 'key client.key' >~/.curlrc
age-keygen -o backup.key
age-keygen -y backup.key >backup.pub
connect "$CLIENT_URLS"
start_cluster sternpost "${backup[@]}"
sternpost backup now
start_writer
remember saved
sternpost snapshot save saved.db

# Point-in-time recovery of a cluster
remember moment
lose a b c
for name in a b c; do
    block recover-member "--name a=--name $name" "81234=$(awk 'END { print $2 }' moment)" DIR=$name.data "$bucket"
done
sternpost backup hand-over "$url" --new-store
start_cluster sternpost "${backup[@]}"
check_restored moment

# A second restore, of a snapshot from before the first.
lose a b c
for name in a b c; do
    block restore-member "--name a=--name $name" FILE=saved.db DIR=$name.data >>restored
done
same "$(grep -oP 'cluster=\w+' restored | uniq --count | awk '{ print $1 }')" 3
start_cluster sternpost
check_restored saved

# Quorum is lost. The survivor has every write that it has answered a read for.
remember replicated
at $survivor get /writer/
stop b KILL
stop c KILL
stop_writer
cp replicated acknowledged
block index SURVIVOR=$survivor
stop a
block force SURVIVOR=$survivor "FLAGS=$(flags a) --initial-cluster $PEER_URLS" >members 2>>a.log
echo $! >a.pid
same "$(grep -c ', started, ' members)" 1
start_writer $survivor
check_writes
etcdctl get /writer/ --rev "$(awk 'END { print $2 }' replicated)" 2>&1 | grep 'has been compacted'

# Export a majority of the killed members' files. The newest has every acknowledged write.
for name in b c; do
    block export FILE=$name.db DIR=$name.data | sed -E "s/.*raft_term=([0-9]+).*raft_index=([0-9]+).*/\1 \2 $name.db/" >>exported
done
read -r _ _ newest < <(sort --key 1,1nr --key 2,2nr exported)
sternpost snapshot restore "$newest" --data-dir from-export
check_directory from-export replicated

# Diverged files. A killed member's directory stands in for them: its last writes are only in the WAL.
mkdir a.data/diverged
cp -a "${newest%.db}.data" a.data/diverged/kept
block salvage-member DIR=a.data NAME=kept OUT=from-diverged
check_directory from-diverged replicated
rm -r a.data/diverged

# A single node: a snapshot, then a point in time.
remember saved
sternpost snapshot save saved.db
writer_goes_on
stop_writer
stop a
single="FLAGS=$(flags a) --compress-values=false --backup-to $url --backup-recipients backup.pub"
rm -r a.data.old
block restore FILE=saved.db DIR=a.data "$single" "$bucket" 2>>a.log
echo $! >a.pid
check_restored saved

sternpost backup now
remember moment
second=$((EPOCHSECONDS + 2))
await grep "^/writer/$((second + 1))" acknowledged
lose a
block recover "10:05+01:00=$(date --utc --date @$second +%FT%TZ)" DIR=a.data "$single" "$bucket" >recovered 2>>a.log
echo $! >a.pid
grep restorable recovered
check_restored moment
sternpost backup now

# Salvage, after a value in the database file is overwritten.
etcdctl put /registry/pods/default/a "to be corrupted$(openssl rand -hex 744)"
writer_goes_on
stop_writer
stop a
sed --in-place 's/to be corrupted/is now corrupt!/g' a.data/base.redb
(
    # shellcheck disable=SC2329 # The block calls it. A loss makes the exit code 1.
    sternpost() { refused command sternpost "$@"; }
    block salvage DIR=a.data OUT=salvaged
)
check_directory salvaged acknowledged
