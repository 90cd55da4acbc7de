# What the scripts in pages/ share: the blocks of their page, certificates, members, their links, an apiserver and a writer.
# shellcheck shell=bash

set -E
trap '[ "$BASH_SUBSHELL" -gt 0 ] || echo "FAILED: $BASH_COMMAND" >&2' ERR

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# await COMMAND...: repeats it until it succeeds, for a minute at most.
await() {
    local deadline=$((SECONDS + 60))
    until "$@" >../awaited 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "$* did not succeed: $(cat ../awaited)"
        sleep 0.1
    done
}

# refused COMMAND...: it must fail.
refused() {
    if "$@"; then fail "$* succeeded"; fi
}

# same ACTUAL EXPECTED
same() {
    [ "$1" = "$2" ] || fail "got '$1', expected '$2'"
}

# Blocks

# printed NAME [WORD=VALUE...]: the text of a block, with values for its placeholders.
printed() {
    local text pair
    text=$(awk -v name="$1" -f ../../blocks.awk ../page.md | tail --lines +2)
    [ -n "$text" ] || fail "the page has no block $1"
    for pair in "${@:2}"; do
        [[ $text == *"${pair%%=*}"* ]] || fail "the block $1 lacks ${pair%%=*}"
        text=${text//"${pair%%=*}"/"${pair#*=}"}
    done
    echo "$1" >>../ran
    echo "$text"
}

# block NAME [WORD=VALUE...]: runs a block in this shell. A command that fails ends the script.
block() {
    local block_text
    block_text=$(printed "$@")
    echo "== $1" >&2
    if [[ $block_text == '$ '* ]]; then transcript "$block_text"; else eval "$(strictly "$block_text")"; fi
}

# strictly TEXT: `set -e` overlooks a failure before an &&, so such a line gets a check of its own.
strictly() {
    sed -E 's/^[^#]* && [^#]*[^\&}]$/& || fail "a command before an \&\&"/' <<<"$1"
}

# transcript TEXT: runs the lines that begin with a prompt. Each other line must be in the output, and ^C interrupts.
transcript() {
    local line running=
    while IFS= read -r -u 3 line; do
        if [[ $line == '$ '* && $1 == *"$line"$'\n'*'^C'* ]]; then
            # A subshell keeps $! as it is.
            (eval "exec ${line:2}" >../output 2>&1 & echo $! >../running)
            running=$(cat ../running)
        elif [[ $line == '$ '* ]]; then
            eval "${line:2}" >../output 2>&1 || [[ $line == *'wait $!' ]] || fail "$line: $(cat ../output)"
        elif [ "$line" = '^C' ]; then
            kill "$running"
        else
            await has_printed "$line"
        fi
    done 3<<<"$1"
}

# has_printed LINE: in the last command's output. Numbers and ids may differ.
has_printed() {
    local numbers='s/\b[0-9a-f]*[0-9][0-9a-f.]*( [KMGT]?i?B)?\b/N/g'
    sed -E "$numbers" ../output | grep -qxF -- "$(sed -E "$numbers" <<<"$1")" || { cat ../output && false; }
}

all_blocks_ran() {
    local name
    while read -r name; do
        grep -qx "$name" ../ran || fail "the block $name has not run"
    done < <(awk -v list=names -f ../../blocks.awk ../page.md)
}

# Certificates

# make_certificates [PREFIX]: PREFIXca.crt, and from that CA the pairs PREFIXserver, PREFIXpeer and PREFIXclient.
make_certificates() {
    local role key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
    openssl req -x509 "${key[@]}" -subj "/CN=${1-}ca" -keyout "${1-}ca.key" -out "${1-}ca.crt" 2>/dev/null
    for role in server peer client; do
        openssl req -x509 "${key[@]}" -subj "/CN=$role" -keyout "${1-}$role.key" -out "${1-}$role.crt" \
            -CA "${1-}ca.crt" -CAkey "${1-}ca.key" -addext basicConstraints=CA:FALSE \
            -addext "subjectAltName=DNS:localhost,IP:127.0.0.1$(printf ',IP:10.0.0.%s' 1 2 3 4 5)" 2>/dev/null
    done
}

# connect URLS: sets etcdctl's variables, which sternpost's commands read too.
connect() {
    export ETCDCTL_ENDPOINTS=$1 ETCDCTL_CACERT=$PWD/ca.crt ETCDCTL_CERT=$PWD/client.crt ETCDCTL_KEY=$PWD/client.key
}

# Members a to e, at 10.0.0.1 to 10.0.0.5

declare -A ADDRESS=([a]=10.0.0.1 [b]=10.0.0.2 [c]=10.0.0.3 [d]=10.0.0.4 [e]=10.0.0.5)
# shellcheck disable=SC2034 # For the scripts.
PEER_URLS=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380
CLIENT_URLS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379

# flags NAME: those of etcd or Sternpost with mutual TLS, and the data directory NAME.data.
flags() {
    local client=https://${ADDRESS[$1]}:2379 peer=https://${ADDRESS[$1]}:2380
    echo --name "$1" --data-dir "$PWD/$1.data" --listen-client-urls "$client" --advertise-client-urls "$client" \
        --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
        --cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --client-cert-auth \
        --peer-cert-file peer.crt --peer-key-file peer.key --peer-trusted-ca-file ca.crt --peer-client-cert-auth
}

# start PROGRAM NAME [FLAG...]
start() {
    # shellcheck disable=SC2046 # The flags are words.
    "$1" $(flags "$2") "${@:3}" 2>>"$2.log" &
    echo $! >"$2.pid"
}

# stop NAME [SIGNAL]
stop() {
    kill "-${2-TERM}" "$(cat "$1.pid")"
    wait "$(cat "$1.pid")" || true
}

# at URLS ARGUMENT...: etcdctl, whatever its variables are. The files ca.crt, client.crt and client.key are read at each call.
at() {
    env -i PATH="$PATH" etcdctl --endpoints "$1" --cacert ca.crt --cert client.crt --key client.key "${@:2}"
}

# healthy NAME...
healthy() {
    local name
    for name in "$@"; do await at "https://${ADDRESS[$name]}:2379" endpoint health --command-timeout 1s; done
}

# start_cluster PROGRAM [FLAG...]: a, b and c.
start_cluster() {
    local name
    for name in a b c; do start "$1" "$name" --initial-cluster "$PEER_URLS" "${@:2}"; done
    healthy a b c
}

id_of() {
    sternpost member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }'
}

# metric NAME METRIC
metric() {
    curl --silent --max-time 5 --cacert ca.crt --cert client.crt --key client.key "https://${ADDRESS[$1]}:2379/metrics" |
        awk -v metric="$2" '$1 == metric { print $2 }'
}

# has_metric NAME METRIC VALUE
has_metric() {
    [ "$(metric "$1" "$2")" = "$3" ]
}

# Migrations

# keep_watches_open NAME...: etcd's graceful stop then takes as long as under an apiserver.
keep_watches_open() {
    local name
    for name in "$@"; do
        (at "https://${ADDRESS[$name]}:2379" watch watched >"$name.watched" 2>/dev/null &)
        await eval "at $CLIENT_URLS put watched yes && test -s $name.watched"
    done
}

# shows_migration FILE: the output of a runbook's last step has three members with our version, and etcd's hash.
shows_migration() {
    same "$(grep -cE "^[abc] .* up +$(sternpost --version | grep -m1 -oE '[0-9]+\.[0-9]+\.[0-9]+') " "$1")" 3
    grep -x "every member has etcd's hash" "$1"
}

# Links. Only a script that calls mend_links gets the right to change its network.

# drop_packets MATCH...: in the words of nft.
drop_packets() {
    nft "add table ip links; add chain ip links input { type filter hook input priority 0; }; add rule ip links input $* drop"
}

# cut_link NAME OTHER...: in both directions. The members need --set-member-localaddr. Clients still reach them.
cut_link() {
    local other pair
    for other in "${@:2}"; do
        pair="{ ${ADDRESS[$1]}, ${ADDRESS[$other]} }"
        drop_packets ip saddr "$pair" ip daddr "$pair" tcp dport 2380
        drop_packets ip saddr "$pair" ip daddr "$pair" tcp sport 2380
    done
}

mend_links() {
    nft delete table ip links
}

# An apiserver

api() {
    curl --silent --fail --max-time 10 --cacert ca.crt --cert client.crt --key client.key "https://127.0.0.1:6443$1" "${@:2}"
}

# create RESOURCE NAME
create() {
    api "/api/v1/namespaces/default/$1" --json '{"metadata": {"name": "'"$2"'"}}' >/dev/null
}

# restart_apiserver URLS [FLAG...]
restart_apiserver() {
    [ -e accounts.key ] || openssl genrsa -out accounts.key 2048
    [ ! -e apiserver.pid ] || stop apiserver KILL
    kube-apiserver --etcd-servers "$1" --etcd-cafile ca.crt --etcd-certfile client.crt --etcd-keyfile client.key \
        --tls-cert-file server.crt --tls-private-key-file server.key --client-ca-file ca.crt --advertise-address 10.0.0.1 \
        --service-account-issuer https://runbook --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
        --service-cluster-ip-range 10.96.0.0/24 "${@:2}" 2>>apiserver.log &
    echo $! >apiserver.pid
    await api /readyz
}

# Two releases

# link_releases RELEASE: puts the programs `old`, which is that release, and `new` on the PATH.
link_releases() {
    mkdir --parents programs
    ln -sf "$(command -v "sternpost-$1")" programs/old
    ln -sf "$(command -v sternpost)" programs/new
    PATH=$PWD/programs:$PATH
}

# runs PROGRAM NAME: that member is this program, and serves.
runs() {
    at "https://${ADDRESS[$2]}:2379" endpoint health
    same "$(readlink "/proc/$(cat "$2.pid")/exe")" "$(realpath "programs/$1")"
}

# The writer

# start_writer [URLS [FLAG...]]: puts new keys below /writer/. The file `acknowledged` gets the key and revision of each.
start_writer() {
    writer_urls=${1-$CLIENT_URLS}
    writer_flags=("${@:2}")
    touch writing acknowledged
    (write_keys &)
    writer_goes_on
}

write_keys() {
    local key answer
    while [ -e writing ]; do
        key=/writer/$(date +%s%N)
        if answer=$(as_writer put "$key" "$key" --command-timeout 1s -w fields 2>/dev/null); then
            awk -v key="$key" '/"Revision"/ { print key, $3 }' <<<"$answer" >>acknowledged
        fi
        sleep 0.05
    done
    touch written
}

as_writer() {
    at "$writer_urls" "${writer_flags[@]}" "$@"
}

stop_writer() {
    rm writing
    await rm written
}

# Waits for three more acknowledged writes.
writer_goes_on() {
    local enough=$(($(wc -l <acknowledged) + 3))
    await awk -v enough="$enough" 'END { exit NR < enough }' acknowledged
}

# check_writes [FILE]: each write in this file, by default each acknowledged one, has its value and revision. No revision fell.
check_writes() {
    cp "${1-acknowledged}" ../expected
    [ -s ../expected ] || fail "no write was acknowledged"
    sort --check --unique --numeric-sort --key 2 ../expected || fail "a revision fell, or came twice"

    await as_writer get --prefix /writer/ -w fields
    awk -F '"' '/^"Key"/ { key = $4 } /^"ModRevision"/ { revision = substr($3, 4) } /^"Value"/ && $4 == key { print key, revision }' \
        ../awaited >../stored
    if grep -vxFf ../stored ../expected; then fail "these acknowledged writes are lost"; fi
    echo "$(wc -l <../expected) acknowledged writes are there" >&2
}
