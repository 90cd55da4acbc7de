# shellcheck shell=bash disable=SC2154 # `run` sets the variables.
# Moves a data directory and a snapshot from one program to another.

# start PROGRAM DIRECTORY: starts a server on a free port, and sets `server` and `url`.
start() {
    local deadline=$((SECONDS + 60))
    : >log
    "$1" --data-dir "$2" --listen-client-urls=http://127.0.0.1:0 --listen-peer-urls=http://127.0.0.1:0 >>log 2>&1 &
    server=$!
    trap 'kill -KILL "$server"; cat log' EXIT

    until url=$(grep -m 1 ' listening ' log | grep -oE 'http://127.0.0.1:[0-9]+') && client health; do
        kill -0 "$server"
        [ $SECONDS -lt $deadline ]
        sleep 0.05
    done
}

# stop SIGNAL
stop() {
    kill "-$1" "$server"
    wait "$server" || [ "$1" = KILL ]
    trap - EXIT
}

client() { "$release" "$@" --endpoints "$url"; }

# put_values FOLDER: each key is the name of a file with its value. Checksums choose their code by the length.
put_values() {
    local length file
    mkdir -p "$1"
    for length in 1 7 16 63 129 241 1025 4096 16385 65537 1000000; do
        head -c $length /dev/urandom >"$1/random-$length"
        head -c $length <(yes "compressible $length") >"$1/text-$length"
    done
    # shellcheck disable=SC2094 # The argument is a key.
    for file in "$1"/*; do client put "$file" <"$file"; done
}

# expect_values PROGRAM DIRECTORY
expect_values() {
    local file
    "$1" verify "$2"
    start "$1" "$2"
    for file in values/*/*; do client get "$file" --output raw | cmp - "$file"; done
    client get values --prefix --output json | cmp - listed
    stop TERM
}

# exchange WRITER READER: an orderly stop flushes half of the keys to the database file, and a kill leaves the rest in the WAL.
exchange() {
    cd "$(mktemp --directory --tmpdir="$work")" || return
    start "$1" data
    put_values values/flushed
    stop TERM

    start "$1" data
    put_values values/logged
    client get values --prefix --output json >listed
    stop KILL
    "$2" verify data | grep -E 'frames_ahead=[1-9]'
    "$1" export etcd snapshot --data-dir data

    expect_values "$2" data
    expect_values "$1" data

    "$2" snapshot restore snapshot --no-bump --data-dir restored
    expect_values "$2" restored
}

# uses_instructions MACHINE MNEMONIC...: qemu logs each block of code when the server first runs it.
uses_instructions() {
    local mnemonic
    cd "$(mktemp --directory --tmpdir="$work")" || return
    QEMU_LOG=in_asm QEMU_LOG_FILENAME=instructions start "$work/$1/sternpost" data
    put_values values
    client snapshot save snapshot
    curl -fsS --noproxy '*' "$url/v3/maintenance/hashkv" -d '{}'
    stop TERM

    for mnemonic in "${@:2}"; do grep -m 1 -w "$mnemonic" instructions; done
}
