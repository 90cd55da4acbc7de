# shellcheck shell=bash disable=SC2154 # `run` sets the variables.
# Checks that each package is marked arm64, and has the program that the other parts test.

check_elf() {
    readelf --program-headers --wide "$program" | tee "$work/headers"
    [ "$(awk '$1 == "LOAD" { print $NF }' "$work/headers" | sort -u)" = 0x10000 ]
    ! grep INTERP "$work/headers"
}

check_deb() {
    [ "$(dpkg-deb --field "$packages"/*_arm64.deb Architecture)" = arm64 ]
    dpkg-deb --fsys-tarfile "$packages"/*_arm64.deb | tar -xO ./usr/bin/sternpost | cmp - "$program"
    lintian --fail-on error,warning "$packages"/*_arm64.deb
}

# check_image ARCHIVE SERVER [TOOL...]: the paths are those in the image.
check_image() {
    local root layer tool
    root=$(mktemp --directory --tmpdir="$work")
    tar -C "$root" -xf "$1"
    cd "$root" || return
    jq --exit-status '.architecture == "arm64" and .os == "linux"' "$(jq -r '.[0].Config' manifest.json)"

    for layer in $(jq -r '.[0].Layers[]' manifest.json); do tar -xf "$layer"; done
    cmp "$2" "$program"
    for tool in "${@:3}"; do "${pi4[@]}" "$tool" version; done
}
