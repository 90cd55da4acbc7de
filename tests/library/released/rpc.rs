//! Uses every public item that `rpc` has released; written by `generate`.

const _: () = { fn call(commit: &'static str) { rpc::name_commit(commit) } };
const _: () = { fn call() -> std::process::ExitCode { rpc::run() } };
const _: () = { use rpc::measured as Named; };
