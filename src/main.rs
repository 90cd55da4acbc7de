//! Runs the Sternpost server.

fn main() -> std::process::ExitCode {
    rpc::name_commit(env!("BUILT_FROM"));
    rpc::run()
}
