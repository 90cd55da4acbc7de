# shellcheck shell=bash disable=SC2154 # benches/run sets $target, $load and $capacity_options.
# `benches/run publish`: measures rows in steps that survive an interruption, and then replaces their published results.

published_rows=(cluster-2500 cluster-5000 cluster-10000 capacity capacity-single members-1000 benchmark tls-cas put-1 watch-1000 slow-fsync
    members idle-members large)
# Just over two of Sternpost's flushes at the rate of 1,000 nodes.
steady_seconds=145

fail() {
    echo "publish: $*" >&2
    exit 1
}

# Each result names the commit that is checked out while it is measured.
check_commit() {
    [ "$(git rev-parse HEAD)" = "$commit" ] || fail "another commit was checked out meanwhile"
    git diff --quiet HEAD -- . ':!benches/results.*' ':!benches/calls.jsonl' ':!benches/latency.svg' ':!*.md' || fail "commit your changes first"
}

# build_programs ROW...
build_programs() {
    local others=etcd
    if [[ " $* " =~ \ (put-1|tls-cas)\  ]]; then others=etcd,kine; fi
    # shellcheck disable=SC2034 # build_server reads it.
    local profile=release

    if [ "$BENCH_BUILD" = packaged ] && [ -z "${STERNPOST_BINARY-}" ]; then
        packaging/tools
        STERNPOST_BINARY=$(packaging/program)
    fi
    build_for "$@" --servers "$others"
}

# Prints a hash of the commit and of all programs.
fingerprint() {
    local variable
    {
        echo "$commit $BENCH_BUILD"
        for variable in load {STERNPOST,ETCD,BENCHMARK,KINE}_BINARY; do
            [ -z "${!variable-}" ] || sha256sum <"$(command -v "${!variable}")"
        done
    } | sha256sum | cut -c 1-16
}

# step NAME COMMAND ARGUMENTS...: runs a command of `load`, unless an earlier run has finished it.
step() {
    local name=$1 command=$2 results=$steps/$1.jsonl part=$steps/$1.part
    shift 2
    finished+=("$results")
    if [ -f "$results" ]; then
        echo "publish: $name is already measured"
        return
    fi

    check_commit
    [ "$(fingerprint)" = "${steps##*/}" ] || fail "a program has changed meanwhile"
    rm -f "$part"
    if ! "$load" "$command" --place "$place" --keep-disk --results "$part" "$@"; then
        # A failed verdict of the workload is a result too, if it has figures. So is a cluster's size that a server does not hold.
        if [ "$command" != cluster ] || [ ! -s "$part" ] || { [[ $name != cluster-* ]] && grep -q '"missing":' "$part"; }; then
            fail "$name is not finished; the same command resumes there"
        fi
    fi

    check_commit
    sync "$part"
    mv "$part" "$results"
}

# measure_capacity ROW OPTIONS...
measure_capacity() {
    local server
    for server in sternpost etcd-apart; do
        step "$1-$server" cluster "${capacity_options[@]}" --servers "$server" --row "$@"
    done
}

# measure_cluster ROW
measure_cluster() {
    local options etcd_options
    cluster_options "${1#cluster-}"
    step "$1-sternpost" cluster "${options[@]}" --servers sternpost --row "$1"
    if [ "$with_etcd" = yes ]; then
        step "$1-etcd-apart" cluster "${options[@]}" "${etcd_options[@]}" --servers etcd-apart --row "$1"
    fi
}

# Three rounds, each of which begins with the other server. The disk has the size that `large` needs: writing a larger one
# just before that row would stall its first round.
measure_steady_phase() {
    local servers=(sternpost etcd-apart) round server name
    for round in 1 2 3; do
        for server in "${servers[@]}"; do
            name=members-1000-$round-$server
            step "$name" cluster --loop-gib 17 --profile 5k --scale-size 0.2 --kubernetes 1.38 --members --tls \
                --steady "$steady_seconds" --acts list,snapshot,compaction,restart \
                --row members-1000 --servers "$server" --timeline "$steps/$name.csv"
        done
        servers=("${servers[1]}" "${servers[0]}")
    done
}

measure_row() {
    case $1 in
        cluster-*) measure_cluster "$1" ;;
        capacity) measure_capacity "$1" --members ;;
        # A single server holds more, so its search begins with 20,000 nodes.
        capacity-single) measure_capacity "$1" --scale-rate 40 ;;
        members-1000) measure_steady_phase ;;
        # Long enough for several flushes.
        tls-cas) step "$1" bench "$1" --seconds 10 --servers sternpost,etcd-apart,kine ;;
        idle-members) step "$1" bench "$1" --seconds 10 ;;
        slow-fsync) step "$1" bench "$1" --seconds 15 ;;
        *) step "$1" bench "$1" --seconds 5 ;;
    esac
}

# Keeps the results of the rows that were not measured. The clusters make one headline, so those of other commits go together.
replace_results() {
    grep --only-matching --no-filename '"row":"[^"]*"' "${finished[@]}" >"$steps/rows"
    if grep --quiet '"cluster-' "$steps/rows"; then
        grep --invert-match "\"commit\":\"${commit:0:12}" benches/results.jsonl |
            grep --only-matching '"row":"cluster-[0-9]*"' >>"$steps/rows" || [ $? -eq 1 ]
    fi
    grep --invert-match --fixed-strings --file "$steps/rows" benches/results.jsonl >"$steps/merged" || [ $? -eq 1 ]
    cat "${finished[@]}" >>"$steps/merged"
    mv "$steps/merged" benches/results.jsonl
}

# The plot shows the second round, whatever its figures.
replace_plot() {
    sed 's/etcd-apart/etcd/' "$steps/members-1000-2-etcd-apart.csv" >"$steps/etcd.csv"
    benches/plot "$steps/members-1000-2-sternpost.csv" "$steps/etcd.csv" >"$steps/latency.svg"
    mv "$steps/latency.svg" benches/latency.svg
}

# publish [--packaged] [--without-etcd] [ROW...]
publish() {
    local place=$target/publish/place rows=() finished=() with_etcd=yes argument row commit steps
    export BENCH_BUILD=plain BENCH_RUN
    for argument; do
        if [ "$argument" = --packaged ]; then
            BENCH_BUILD=packaged
        elif [ "$argument" = --without-etcd ]; then
            with_etcd=no
        elif [[ " ${published_rows[*]} " != *" $argument "* && ! $argument =~ ^cluster-[1-9][0-9]*$ ]]; then
            fail "$argument is not --packaged, --without-etcd, cluster-NODES or one of: ${published_rows[*]}"
        elif [[ " ${rows[*]} " != *" $argument "* ]]; then
            rows+=("$argument")
        fi
    done
    [ "${#rows[@]}" -gt 0 ] || rows=("${published_rows[@]}")

    [ "$EUID" -eq 0 ] || fail "its loop device needs root"
    ! mountpoint --quiet "$place/data" || fail "another run is under way; if it was killed, run: umount -d $place/data"
    commit=$(git rev-parse HEAD)
    check_commit
    mkdir -p "$target/publish"
    build_programs "${rows[@]}"

    steps=$target/publish/$(fingerprint)
    mkdir -p "$steps"
    [ -s "$steps/run" ] || date --utc +%Y-%m-%dT%H:%M:%SZ >"$steps/run"
    BENCH_RUN=$(<"$steps/run")
    for row in "${rows[@]}"; do
        measure_row "$row"
    done

    replace_results
    if [[ " ${rows[*]} " == *" members-1000 "* ]]; then replace_plot; fi
    "$load" table
    rm -rf "${finished[@]}" "$place"
}
