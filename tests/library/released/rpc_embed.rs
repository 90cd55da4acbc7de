//! Uses every public item that `rpc::embed` has released; written by `generate`.

const _: () = { fn call(data_dir: impl AsRef<std::path::Path>) -> rpc::embed::ServerBuilder { rpc::embed::Server::builder(data_dir) } };
const _: () = { fn call<'s>(self_: &'s rpc::embed::Server) -> &'s str { rpc::embed::Server::endpoint(self_) } };
const _: () = { fn call<'s>(self_: &'s rpc::embed::Server) -> &'s sternpost::Keyspace { rpc::embed::Server::keyspace(self_) } };
const _: () = { async fn call(self_: rpc::embed::Server) -> Result<(), sternpost::Error> { rpc::embed::Server::shutdown(self_).await } };
const _: () = { fn traits(value: rpc::embed::Server) -> impl Send + Sync + Unpin + std::fmt::Debug { value } };
const _: () = { fn call(self_: rpc::embed::ServerBuilder, urls: impl AsRef<str>) -> rpc::embed::ServerBuilder { rpc::embed::ServerBuilder::listen(self_, urls) } };
const _: () = { fn call(self_: rpc::embed::ServerBuilder, flag: impl Into<String>) -> rpc::embed::ServerBuilder { rpc::embed::ServerBuilder::flag(self_, flag) } };
const _: () = { async fn call(self_: rpc::embed::ServerBuilder) -> Result<rpc::embed::Server, rpc::embed::StartError> { rpc::embed::ServerBuilder::start(self_).await } };
const _: () = { fn traits(value: rpc::embed::ServerBuilder) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { value } };
const _: () = { fn build((f0, ): (String, )) -> rpc::embed::StartError { rpc::embed::StartError::Settings(f0, ) } };
const _: () = { fn build((f0, ): (String, )) -> rpc::embed::StartError { rpc::embed::StartError::Listen(f0, ) } };
const _: () = { fn build((f0, ): (String, )) -> rpc::embed::StartError { rpc::embed::StartError::DataDir(f0, ) } };
const _: () = { fn build((f0, ): (String, )) -> rpc::embed::StartError { rpc::embed::StartError::Thread(f0, ) } };
const _: () = { fn traits(value: rpc::embed::StartError) -> impl Clone + Eq + PartialEq + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { value } };
const _: () = { fn call<'s>(self_: &'s rpc::embed::StartError) -> bool { rpc::embed::StartError::is_locked(self_) } };
