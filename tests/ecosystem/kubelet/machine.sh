# shellcheck shell=bash
# Sourced from the checkout's root: builds and boots a guest with one emulated processor and no network device.
#
# Needs root on Debian 12 for x86-64, micromamba and Go. STERNPOST_BINARY names a server that is already built, static
# or not, and ETCD_PROGRAMS a folder with etcd, etcdctl and etcdutl.
# GUEST_SHELL=1 opens a shell in the guest beside the checks. The guest then runs until that shell exits.

# shellcheck source=tests/ecosystem/kubeadm/programs.sh
. tests/ecosystem/kubeadm/programs.sh
.ci/apt qemu-system-x86_64:qemu-system-x86 buildah:buildah mkfs.ext4:e2fsprogs jq:jq strip:binutils depmod:kmod
packages=$target/kubelet/debian
etcd_tag=$(etcd --version | sed -n 's/^etcd Version: //p')-0
sternpost_tag=$("$STERNPOST_BINARY" --version | awk '/^sternpost / { own = $2 } /^etcd API:/ { print $3 "-sternpost." own }')
work=$(mktemp -d)
root=$work/root
trap 'rm -rf "$work"' EXIT

# They are not installed, so that no container runtime starts on this machine.
unpack_packages() {
    local kernel package
    apt-get -qq update
    kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2 }')
    env -C "$work" apt-get -qq download "$kernel" busybox-static catatonit containerd runc containernetworking-plugins

    rm -rf "$packages.new"
    mkdir -p "$packages.new"
    for package in "$work"/*.deb; do dpkg-deb --extract "$package" "$packages.new"; done
    depmod --basedir "$packages.new" "${kernel#linux-image-}"
    mv "$packages.new" "$packages"
}

# add_libraries ROOT PROGRAM...: those that the programs load. A static program has none.
add_libraries() {
    local program library
    for program in "${@:2}"; do
        while read -r library; do
            install -D "$library" "$1$library"
        done < <(ldd "$program" 2>/dev/null | grep -oE '/[^ ]+')
    done
}

# add_programs ROOT PROGRAM...
add_programs() {
    install -D -t "$1/usr/local/bin" "${@:2}"
    add_libraries "$@"
}

# image CONTAINERFILE CONTEXT NAME
image() {
    local name=registry.example/$3
    local buildah=(buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs)
    "${buildah[@]}" build --quiet --format docker --isolation chroot --file "$1" --tag "$name" "$2" >/dev/null
    "${buildah[@]}" push --quiet "$name" "docker-archive:$root/images/${2##*/}.tar:$name"
}

# plain_image NAME:TAG [INSTRUCTION]: an image of the folder $work/NAME. No registry is asked for any image.
plain_image() {
    printf 'FROM scratch\nCOPY . /\nENV PATH=/usr/local/bin\n%s\n' "${2-}" >"$work/Containerfile"
    image "$work/Containerfile" "$work/${1%:*}" "$1"
}

add_etcd_image() {
    add_programs "$work/etcd" "$(command -v etcd)"
    plain_image "etcd:$etcd_tag"
}

# The context is the one that packaging/build makes, without root certificates and the texts of other licences.
add_drop_in_image() {
    local context=$work/sternpost
    install -D --strip "$STERNPOST_BINARY" "$context/bin/sternpost"
    install --strip -t "$context/bin" "$(command -v etcdctl)" "$(command -v etcdutl)"
    ln -s sternpost "$context/bin/etcd"
    install -d -m 1777 "$context/system/tmp"
    add_libraries "$context/system" "$context"/bin/*
    cp LICENSE "$context"
    touch "$context"/THIRD-PARTY{,-ETCD}
    image packaging/Containerfile.etcd "$context" "etcd:$sternpost_tag"
}

# add_node CHECKS: what every guest has, and the script that its init runs.
add_node() {
    [ -d "$packages" ] || unpack_packages
    mkdir -p "$root"/{dev,proc,sys,run,tmp,etc,lib,sbin,images,var/log}
    install -D -t "$root/bin" "$packages/bin/busybox"
    ln -s busybox "$root/bin/sh"
    ln -s ../bin/busybox "$root/sbin/modprobe"
    cp -r "$packages/lib/modules" "$root/lib"

    add_programs "$root" "$packages"/usr/bin/{containerd,containerd-shim-runc-v2,ctr} "$packages/usr/sbin/runc" \
        "$kubernetes"/bin/{kubeadm,kubelet} "$(command -v etcdctl)" "$(command -v jq)"
    cp tests/ecosystem/kubelet/guest/{init,node.sh} "$root"
    cp tests/ecosystem/kubelet/guest/containerd.toml "$root/etc"
    cp "$1" "$root/checks.sh"

    add_programs "$work/pause" "$packages/usr/bin/catatonit"
    plain_image pause:1 'ENTRYPOINT ["catatonit", "-P"]'
}

# boot SECONDS IMAGE_TAG: fails unless the checks pass within that time. They get the store's image as GUEST_IMAGE.
#
# With -icount, a busy guest's clock advances one nanosecond for each instruction. So a slow or busy host makes the run
# longer, but does not use up Kubernetes' timeouts.
# The kernel has NVMe and ext4 built in, so it needs no initrd. It passes unknown parameters to init as variables.
boot() {
    local parameters="root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet panic=-1 mitigations=off norandmaps"
    local seconds=$1
    if [ -n "${GUEST_SHELL-}" ]; then
        parameters+=" GUEST_SHELL=1"
        seconds=0
    else
        exec </dev/null
    fi

    mkfs.ext4 -q -d "$root" "$work/disk" 8G >/dev/null
    timeout --foreground "$seconds" qemu-system-x86_64 -accel tcg -icount shift=0 -smp 1 -m 4G \
        -nodefaults -nic none -display none -no-reboot -serial stdio \
        -drive "file=$work/disk,format=raw,if=none,id=disk,cache=unsafe" -device nvme,drive=disk,serial=disk \
        -kernel "$packages"/boot/vmlinuz-* -append "$parameters GUEST_IMAGE=registry.example/etcd:$2" |
        sed --unbuffered 's/\r$//' | tee "$work/console"
    grep -q '^test result: ok' "$work/console"
}
