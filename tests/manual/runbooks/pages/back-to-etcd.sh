# docs/migrate/back-to-etcd.md: three migrated members go back, although they stopped with different writes.
# shellcheck shell=bash

migrate() {
    local name
    for name in a b c; do
        stop $name
        ETCD_ADOPT_ETCD_DATA=true start sternpost $name
    done
    healthy a b c
    writer_goes_on
}

make_certificates
start_cluster etcd
connect https://10.0.0.2:2379
start_writer
cp acknowledged before-migration
etcdctl snapshot save before.db
migrate

# The writer is a client that the operator has forgotten.
stop a
writer_goes_on
stop b KILL
stop c
for name in a b c; do block export NAME=$name DIR=$name.data; done
refused sternpost export etcd other.db --data-dir a.data --report a.db
refused sternpost export etcd same.db --data-dir a.data --report ./same.db
cp a.json stale.json
refused sternpost export etcd other.db --data-dir missing.data --report stale.json
refused test -e stale.json
refused sternpost hand-back --compare a.json 2>refusal
grep 'only 1 of 3 voters' refusal
refused sternpost hand-back --compare a.db b.db 2>refusal
grep 'a.db is no file of' refusal
newest=$(sternpost hand-back --compare c.json a.json b.json | sed -n 's/^take \([bc]\)\.db of member .*/\1/p')
block compare "c.db of member c=$newest.db of member $newest"
cp "$newest.db" newest.db
for name in a b c; do block hand-back DIR=$name.data; done >handed
same "$(grep -o ' cluster=[0-9a-f]*' handed | uniq -c | awk '{ print $1 }')" 3

start_cluster etcd
await eval 'block health 2>&1 | grep -c "is healthy" | grep -x 3'
writer_goes_on
check_writes

# To the data before the migration: the revision must not fall.
migrate
stop_writer
reached=$(awk 'END { print $2 }' acknowledged)
for name in a b c; do stop $name; done
for name in a b c; do
    mv $name.data $name.lost
    block restore DIR=$name.data NAME=$name "PEER_URL=https://${ADDRESS[$name]}:2380" "MEMBERS=$PEER_URLS" 2>>restore.log
done
start_cluster etcd
check_writes before-migration
refused etcdctl get colour --rev "$reached" 2>refusal
grep 'has been compacted' refusal
