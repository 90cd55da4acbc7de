# shellcheck shell=bash disable=SC2154 # benches/run sets $target and $load.
# `benches/run publish`: measures rows in steps that survive an interruption, and then replaces their published results.

published_rows=(members-1000 nodes-1000 slow-fsync slow-fsync-5k idle-streams idle-apiserver idle-members
    put-1 get-1 tls cas-10k watch-1000 watch-delay big large restore-pods members member-put-1)
# Just over two of Sternpost's flushes at the rate of 1,000 nodes.
steady_seconds=145

fail() {
    echo "publish: $*" >&2
    exit 1
}

# Each result names the commit that is checked out while it is measured.
check_commit() {
    [ "$(git rev-parse HEAD)" = "$commit" ] || fail "another commit was checked out meanwhile"
    git diff --quiet HEAD -- . ':!benches/results.*' ':!benches/latency.svg' ':!*.md' || fail "commit your changes first"
}

# Two profile-guided builds of one commit differ, so a resumed run must find the first.
build_packaged() {
    local built
    packaged=$target/publish/sternpost-$commit
    [ ! -x "$packaged" ] || return 0

    packaging/tools
    rm -f "$target/sternpost.profdata"
    built=$(packaging/program)
    [ -f "$target/sternpost.profdata" ] || fail "the program of the packages was built without a profile"
    cp "$built" "$packaged.part"
    mv "$packaged.part" "$packaged"
}

# build_programs ROW...
build_programs() {
    local packaged=${STERNPOST_BINARY-} others=etcd
    if [[ " $* " =~ \ (put-1|tls)\  ]]; then others=etcd,kine; fi
    # shellcheck disable=SC2034 # build_server reads it.
    local profile=release

    if [ "$BENCH_BUILD" = plain ]; then
        STERNPOST_BINARY=${PLAIN_BINARY:-${STERNPOST_BINARY-}}
        build_for "$@" --servers "$others"
        return
    fi

    [ -n "$packaged" ] || build_packaged
    STERNPOST_BINARY=${PLAIN_BINARY-}
    build_for "$@" --servers "$others"
    export PLAIN_BINARY=$STERNPOST_BINARY STERNPOST_BINARY=$packaged
}

# Prints a hash of the commit and of all programs.
fingerprint() {
    local variable
    {
        echo "$commit $BENCH_BUILD"
        for variable in load {STERNPOST,PLAIN,ETCD,ETCDUTL,KINE,KUBE_APISERVER}_BINARY; do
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
        # A failed verdict of the workload is a result too, if it has figures.
        if [ "$command" != cluster ] || [ ! -s "$part" ] || grep -q '"missing":' "$part"; then
            fail "$name is not finished; the same command resumes there"
        fi
    fi

    check_commit
    sync "$part"
    mv "$part" "$results"
}

# measure_workload ROW ETCD OPTIONS...: three rounds, each of which begins with the next server.
measure_workload() {
    local row=$1 servers=(sternpost "$2") round server
    shift 2
    [ "$BENCH_BUILD" = plain ] || servers+=(plain)

    for round in 1 2 3; do
        for server in "${servers[@]}"; do
            step "$row-$round-$server" cluster --loop-gib 14 --profile 5k --scale-size 0.2 --steady "$steady_seconds" \
                --row "$row" --servers "$server" --timeline "$steps/$row-$round-$server.csv" "$@"
        done
        servers=("${servers[@]:1}" "${servers[0]}")
    done
}

measure_row() {
    case $1 in
        members-1000) measure_workload "$1" etcd-apart --members --tls --acts list,snapshot,compaction,restart ;;
        nodes-1000) measure_workload "$1" etcd ;;
        slow-fsync*) step "$1" bench "$1" --seconds 30 ;;
        watch-delay) step "$1" bench "$1" --seconds 20 ;;
        idle-*) step "$1" bench "$1" ;;
        *) step "$1" bench "$1" --seconds 2 ;;
    esac
}

# Keeps the results of the rows that were not measured.
replace_results() {
    grep --only-matching --no-filename '"row":"[^"]*"' "${finished[@]}" >"$steps/rows"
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

# publish [--plain] [ROW...]
publish() {
    local place=$target/publish/place rows=() finished=() argument row commit steps
    export BENCH_BUILD=profile-guided BENCH_RUN
    for argument; do
        if [ "$argument" = --plain ]; then
            BENCH_BUILD=plain
        elif [[ " ${published_rows[*]} " != *" $argument "* ]]; then
            fail "$argument is neither --plain nor one of: ${published_rows[*]}"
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
