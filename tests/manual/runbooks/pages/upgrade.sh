# docs/operate/upgrade.md. The cluster begins with 0.9.0. Two members go back once, and the upgraded cluster by an export.
# shellcheck shell=bash

try_on_a_copy() {
    block trial REVISION="$(awk 'END { print $2 }' acknowledged)" >hashes 2>trial.log
    same "$(awk -F ', ' '/:1?2379, / { count[$2]++ } END { for (hash in count) print count[hash] }' hashes)" 2
    test -f before.db
    test ! -e copy
    rm before.db
}

upgrade_members() {
    local name
    for name in "$@"; do
        connect "https://${ADDRESS[$name]}:2379"
        stop "$name"
        block upgrade FLAGS="$(flags "$name")" 2>>"$name.log"
        echo $! >"$name.pid"
        runs new "$name"
        writer_goes_on
    done
    check_writes
}

link_releases 0.9.0
make_certificates
connect https://10.0.0.1:2379
start_cluster old
start_writer
try_on_a_copy

# Back to 0.9.0, while a member still runs it
upgrade_members a b
for name in a b; do
    stop $name
    start old $name
    healthy $name
    runs old $name
    writer_goes_on
done
upgrade_members a b c

# Out of member/
stop c
start new c --adopt-etcd-data
healthy c
stop c
test -f c.data/member/identity
(block move-up DIR=c.data)
test -f c.data/identity
start new c
healthy c
writer_goes_on
stop_writer
check_writes

# If the old release refuses
for name in a b c; do stop $name; done
if old --data-dir a.data 2>refusal.log; then exit 1; fi
grep --quiet 'log version 2' refusal.log
mv a.data new.data
block export DIR=new.data OLD=a.data
start old a
healthy a
check_writes

# The same for the whole cluster
stop a
for name in a b c; do
    rm -r $name.data
    block export-member "--name a=--name $name" OLD=$name.data
done
start_cluster old
check_writes
