# shellcheck shell=bash disable=SC2154 # `run` sets the variables.
# Scripts that behave like the arm64 program, each on another emulated machine.

# wrap FILE QEMU [OPTION...]: the process keeps its id, so a test's signals reach the server.
wrap() {
    local command=("${@:2}" -U LD_PRELOAD)
    install -D /dev/stdin "$1" <<END
#!/bin/sh
LD_PRELOAD=${work@Q}/exec_fd.so EMULATED_PROGRAM=${program@Q} exec ${command[*]@Q} ${1@Q} "\$@"
END
}

# A Raspberry Pi 4 lacks AES, PMULL and SHA. Every CPU of qemu has them, and no option turns them off. So a copy of qemu gets
# the Pi's ID_AA64ISAR0_EL1, 0x10000, in the `movq` instructions that store 0x11120. `check_emulator` tests the result.
copy_qemu_without_crypto() {
    perl -0777 -pe 's/(\x48\xc7[\x80-\x87]....)\x20\x11\x01\x00/$1\x00\x00\x01\x00/gs' "$(command -v qemu-aarch64)" |
        install /dev/stdin "$1"
}

make_emulators() {
    cc -std=gnu23 -shared -fPIC -o "$work/exec_fd.so" tests/ecosystem/arm64/exec_fd.c
    copy_qemu_without_crypto "$work/qemu-aarch64"
    pi4=("$work/qemu-aarch64" -cpu cortex-a72)

    wrap "$work/pi4/sternpost" "${pi4[@]}"
    wrap "$work/16k/sternpost" qemu-aarch64 -cpu cortex-a76 -p 16384
    wrap "$work/64k/sternpost" qemu-aarch64 -cpu neoverse-n1 -p 65536
}

# pi4_ends_with STATUS INSTRUCTION: runs a program that has only this instruction and an exit.
pi4_ends_with() {
    local status=0
    printf '.globl _start\n_start: %s\nmov x0, 0\nmov x8, 93\nsvc 0\n' "$2" |
        aarch64-linux-gnu-gcc -march=armv8.1-a+crypto -nostdlib -static -x assembler -o "$work/probe" -
    (ulimit -c 0 && "${pi4[@]}" "$work/probe") || status=$?
    [ "$status" -eq "$1" ]
}

check_emulator() {
    local instruction illegal=$((128 + $(kill -l ILL)))
    pi4_ends_with 0 'crc32x w0, w0, x0'
    for instruction in 'aese v0.16b, v1.16b' 'pmull v0.1q, v1.1d, v2.1d' 'sha256h q0, q1, v2.4s' 'ldadd x0, x1, [sp]'; do
        pi4_ends_with "$illegal" "$instruction"
    done
}
