//! The folder `examples` of 0.9.0. Each has a test that runs it, except `kubernetes`, which needs a kube-apiserver.

#[path = "apiserver/main.rs"]
mod apiserver;
mod bank;
mod crash_recovery;
mod crash_redb;
mod first_put;
mod kubernetes;
mod lock;
#[path = "apiserver/merge_patch.rs"]
pub(crate) mod merge_patch;
mod test_server;
mod watch;
