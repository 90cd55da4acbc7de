//! Runs the Sternpost server.

/// Gives memory back to the system after a burst, which the system's own allocator does late.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    server::name_commit(env!("BUILT_FROM"));
    server::run()
}
