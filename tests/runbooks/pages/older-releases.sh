# docs/operate/older-releases.md. Release 0.4.0 stands in for 0.2.0, so a check looks at the format of the file.
# shellcheck shell=bash

link_releases 0.4.0
make_certificates
connect https://10.0.0.3:2379
start_cluster old
start_writer

head --bytes 100000 /dev/zero | tr '\0' x | etcdctl put compressible
stop c
block decompress DIR=c.data FLAGS="$(flags c)" 2>back.log
echo $! >c.pid
healthy c
runs old c
# Only a file without compressed values has a format to raise.
grep 'this start raises a format.*database file' back.log
writer_goes_on
stop_writer
check_writes
