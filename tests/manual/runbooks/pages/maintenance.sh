# docs/operate/maintenance.md.
# shellcheck shell=bash

has_alarm() {
    block alarms >listed && grep NOSPACE listed
}

has_no_alarm() {
    block alarms >listed && [ ! -s listed ]
}

names_the_cause() {
    block find | grep 'the largest part is in /unwanted/'
}

make_certificates
connect "$CLIENT_URLS"
start_cluster sternpost --quota-backend-bytes 8MiB
start_writer

# Check the status

block status | grep 'ca.crt expires in'

# Clear NOSPACE

key=0
while head --bytes 500000 /dev/urandom | sternpost put /unwanted/$key >/dev/null 2>refusal; do key=$((key + 1)); done
grep 'etcdserver: mvcc: database space exceeded' refusal
await has_alarm
refused sternpost status

await names_the_cause
block free
await has_no_alarm
head --bytes 1000000 /dev/urandom | sternpost put /wanted
writer_goes_on

# Defragmentation

block shrink
block defrag >shrunk
same "$(grep --count 'Finished defragmenting' shrunk)" 3
writer_goes_on

# Stop the server, and check for corruption

stop c
block verify DIR=c.data
cp -r c.data corrupt.data
sed --in-place 's,/writer/,/WRITER/,' corrupt.data/base.redb
status=0
block verify DIR=corrupt.data || status=$?
same $status 1

start sternpost c --quota-backend-bytes 8MiB
healthy c
writer_goes_on
stop_writer
check_writes
