# docs/operate/upgrade.md. The cluster begins with 0.9.0, is upgraded, and goes back.
# shellcheck shell=bash

try_on_a_copy() {
    block trial REVISION="$(awk 'END { print $2 }' acknowledged)" >hashes 2>trial.log
    same "$(awk -F ', ' '/:1?2379, / { count[$2]++ } END { for (hash in count) print count[hash] }' hashes)" 2
    test -f before.db
    test ! -e copy
    rm before.db
}

upgrade_each_member() {
    local name
    for name in a b c; do
        connect "https://${ADDRESS[$name]}:2379"
        stop $name
        block upgrade FLAGS="$(flags $name)" 2>>$name.log
        echo $! >$name.pid
        runs new $name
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
upgrade_each_member

# Back to 0.9.0
for name in a b c; do
    stop $name
    start old $name
    healthy $name
    runs old $name
    writer_goes_on
done
check_writes

# Out of member/
stop c
start new c --adopt-etcd-data
healthy c
stop c
test -f c.data/member/identity
(block move-up DIR=c.data)
test -f c.data/identity
start old c
healthy c
writer_goes_on
stop_writer
check_writes

# If the old release refuses
for name in a b c; do stop $name; done
mv a.data new.data
block export DIR=new.data OLD=a.data
start old a
healthy a
check_writes
