//! Uses every public item that `rpc::testing` has released; written by `generate`.

const _: () = { async fn call() -> rpc::testing::Server { rpc::testing::Server::start().await } };
const _: () = { fn call() -> rpc::testing::ServerBuilder { rpc::testing::Server::builder() } };
const _: () = { fn call<'s>(self_: &'s rpc::testing::Server) -> &'s str { rpc::testing::Server::endpoint(self_) } };
const _: () = { fn call<'s>(self_: &'s rpc::testing::Server) -> &'s std::path::Path { rpc::testing::Server::data_dir(self_) } };
const _: () = { fn call<'s>(self_: &'s rpc::testing::Server) -> Option<&'s sternpost::fs::sim::SimFs> { rpc::testing::Server::disk(self_) } };
const _: () = { async fn call<'s>(self_: &'s mut rpc::testing::Server) { rpc::testing::Server::crash(self_).await } };
const _: () = { async fn call<'s>(self_: &'s mut rpc::testing::Server, style: sternpost::fs::sim::CrashStyle) { rpc::testing::Server::crash_with(self_, style).await } };
const _: () = { async fn call<'s>(self_: &'s mut rpc::testing::Server) { rpc::testing::Server::stop(self_).await } };
const _: () = { async fn call<'s>(self_: &'s mut rpc::testing::Server) -> Result<(), rpc::testing::ServerError> { rpc::testing::Server::restart(self_).await } };
const _: () = { fn traits(value: rpc::testing::Server) -> impl Send + Sync + Unpin + std::fmt::Debug { value } };
const _: () = { fn call(self_: rpc::testing::ServerBuilder, flag: impl Into<String>) -> rpc::testing::ServerBuilder { rpc::testing::ServerBuilder::flag(self_, flag) } };
const _: () = { fn call(self_: rpc::testing::ServerBuilder) -> rpc::testing::ServerBuilder { rpc::testing::ServerBuilder::https(self_) } };
const _: () = { fn call(self_: rpc::testing::ServerBuilder) -> rpc::testing::ServerBuilder { rpc::testing::ServerBuilder::simulated_disk(self_) } };
const _: () = { fn call(self_: rpc::testing::ServerBuilder, seed: u64) -> rpc::testing::ServerBuilder { rpc::testing::ServerBuilder::seed(self_, seed) } };
const _: () = { async fn call(self_: rpc::testing::ServerBuilder) -> Result<rpc::testing::Server, rpc::testing::ServerError> { rpc::testing::ServerBuilder::start(self_).await } };
const _: () = { fn traits(value: rpc::testing::ServerBuilder) -> impl Clone + Default + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { value } };
const _: () = { fn traits(value: rpc::testing::ServerError) -> impl Clone + Eq + PartialEq + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { value } };
