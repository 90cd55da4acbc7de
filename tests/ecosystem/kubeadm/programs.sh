# shellcheck shell=bash
# Sourced from the checkout's root: puts the programs of Kubernetes and etcd on the PATH, and sets STERNPOST_BINARY.
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
kubernetes=$target/kubernetes/conda-1.34
[ -x "$kubernetes/bin/kubeadm" ] || micromamba create --quiet --yes --prefix "$kubernetes" --channel conda-forge \
    --override-channels kubernetes-server=1.34 kubernetes-client=1.34
[ -n "${ETCD_PROGRAMS-}" ] || tests/ecosystem/etcd/run build >/dev/null
STERNPOST_BINARY=$(.ci/build)
export STERNPOST_BINARY PATH=$kubernetes/bin:${ETCD_PROGRAMS:-$target/etcd}:$PATH
