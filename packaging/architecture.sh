# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.
# Chooses the architecture of the packages, and the tools for it.

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Debian's musl-dev for arm64, which packaging/tools unpacks for its headers.
arm64_musl=$target/musl-arm64

# choose_architecture NAME: Debian's name of this machine's architecture, or arm64. An empty name is this machine's.
choose_architecture() {
    if [ -z "$1" ] || [ "$1" = "$(dpkg --print-architecture)" ]; then
        is_cross=false
        triple=$(uname -m)-unknown-linux-musl
        compiler=musl-gcc
        strip="strip"
        emulator=()
    elif [ "$1" = arm64 ]; then
        is_cross=true
        triple=aarch64-unknown-linux-musl
        compiler=aarch64-linux-gnu-gcc
        strip=aarch64-linux-gnu-strip
        emulator=(qemu-aarch64)
    else
        echo "cannot cross-compile for $1, only for arm64" >&2
        exit 2
    fi
}

# Rust's target brings musl itself. The C sources of AWS-LC, BLAKE3 and mimalloc need its headers in place of glibc's.
use_cross_compiler() {
    local headers=$arm64_musl/usr/include/aarch64-linux-musl
    [ -d "$headers" ] || { echo "musl's headers are missing: run packaging/tools dist arm64" >&2 && exit 1; }

    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER=$compiler
    export CC_aarch64_unknown_linux_musl=$compiler AR_aarch64_unknown_linux_musl=aarch64-linux-gnu-ar
    export CC_SHELL_ESCAPED_FLAGS=1
    export CFLAGS_aarch64_unknown_linux_musl="-nostdinc -isystem ${headers@Q} -iwithprefix include"
}
