//! The standard health service, for the server as a whole: its name is empty.

use std::pin::Pin;

use futures_util::{Stream, StreamExt};
use rpc_wire::pb::health::health_check_response::ServingStatus;
use rpc_wire::pb::health::health_server::Health;
use rpc_wire::pb::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};
use rpc_wire::status;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

/// The service `grpc.health.v1.Health`.
#[derive(Debug)]
pub struct HealthService {
    /// Turns true when the server stops.
    pub shutdown: watch::Receiver<bool>,
}

fn answer(is_stopping: bool) -> HealthCheckResponse {
    let status = if is_stopping { ServingStatus::NotServing } else { ServingStatus::Serving };
    HealthCheckResponse { status: status as i32 }
}

#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        if !request.into_inner().service.is_empty() {
            return Err(status::unknown_service());
        }
        Ok(Response::new(answer(*self.shutdown.borrow())))
    }

    async fn list(&self, _: Request<HealthListRequest>) -> Result<Response<HealthListResponse>, Status> {
        Ok(Response::new(HealthListResponse { statuses: [(String::new(), answer(*self.shutdown.borrow()))].into() }))
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let known = request.into_inner().service.is_empty();
        let changes = WatchStream::new(self.shutdown.clone());
        if known {
            return Ok(Response::new(Box::pin(changes.map(|is_stopping| Ok(answer(is_stopping))))));
        }
        // An unknown service may be registered one day, so the stream says so once and stays open.
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
        let once = futures_util::stream::iter([Ok(unknown)]);
        Ok(Response::new(Box::pin(once.chain(futures_util::stream::pending()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asking(service: &str) -> Request<HealthCheckRequest> {
        Request::new(HealthCheckRequest { service: service.to_owned() })
    }

    #[tokio::test]
    async fn checks_and_watchers_hear_that_the_server_stopped_serving() {
        let (stop, shutdown) = watch::channel(false);
        let service = HealthService { shutdown };
        let mut watched = service.watch(asking("")).await.expect("known").into_inner();
        assert_eq!(watched.next().await.expect("open").expect("fine"), answer(false));
        stop.send_replace(true);
        assert_eq!(watched.next().await.expect("open").expect("fine"), answer(true));
        assert_eq!(service.check(asking("")).await.expect("known").into_inner(), answer(true));
    }

    #[tokio::test]
    async fn only_the_server_as_a_whole_is_known() {
        let service = HealthService { shutdown: watch::channel(false).1 };
        assert_eq!(service.check(asking("etcdserverpb.KV")).await.expect_err("unknown").code(), tonic::Code::NotFound);
        let mut watched = service.watch(asking("etcdserverpb.KV")).await.expect("a stream").into_inner();
        let first = watched.next().await.expect("open").expect("fine");
        assert_eq!(first.status, ServingStatus::ServiceUnknown as i32);
    }
}
