//! The pages that are not gRPC: health in three forms, metrics, the version.

mod answer;
mod checks;
mod health;
mod index;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;

use axum::Router;
use axum::response::Response;
use axum::routing::any;
use futures_util::future::BoxFuture;
use http::{Method, Request, StatusCode};
use rpc_state::metrics;
use rpc_wire::{API_VERSION, STORAGE_VERSION};
use storage::AlarmKind;

/// The state of the server that the pages report.
pub trait ServerView: Debug + Send + Sync + 'static {
    /// The alarms that are raised.
    fn alarms(&self) -> Vec<AlarmKind>;
    /// Why the server is out of service, if it is.
    fn stall(&self) -> Option<String> {
        None
    }
    /// Reads a key, after all acknowledged writes unless `serializable`. The error is etcd's text. May block on the disk.
    fn read(&self, serializable: bool) -> Result<(), String>;
    /// The corrupt file and the next step, if the server has found corruption.
    fn corruption_advice(&self) -> Option<String> {
        None
    }
    /// False while a member knows no leader.
    fn has_leader(&self) -> bool {
        true
    }
    /// True for a member without a vote.
    fn is_learner(&self) -> bool {
        false
    }
    /// Updates the metrics that need the disk, and gives up soon.
    fn refresh_metrics(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    /// The page for Prometheus.
    fn metrics(&self) -> String;
    /// Where checks are counted.
    fn checks(&self) -> &metrics::Checks;
}

/// Every page; another path is not found.
pub fn routes(subject: Arc<dyn ServerView>) -> Router {
    let own = format!(r#""sternpost":"{}","commit":"{}""#, metrics::build::VERSION, metrics::build::commit());
    let version =
        format!(r#"{{"etcdserver":"{API_VERSION}","etcdcluster":"3.7.0","storage":"{STORAGE_VERSION}",{own}}}"#);
    probes(subject)
        .route("/", get(|_| std::future::ready(index::answer())))
        .route("/version", get(move |_| std::future::ready(answer::json(version.clone()))))
}

/// Only the health and metrics pages.
pub fn probes(subject: Arc<dyn ServerView>) -> Router {
    let mut router = Router::new().route("/health", {
        let subject = Arc::clone(&subject);
        get(move |query| health::answer(Arc::clone(&subject), query))
    });
    for page in &checks::PAGES {
        let all = Arc::clone(&subject);
        router = router.route(&format!("/{}", page.name), get(move |query| checks::all(page, Arc::clone(&all), query)));
        for check in page.checks {
            let one = Arc::clone(&subject);
            let path = format!("/{}/{}", page.name, check.name);
            router = router.route(&path, get(move |query| checks::one(page, check, Arc::clone(&one), query)));
        }
    }
    // Like etcd's, this page accepts any method. It answers while reads are blocked.
    let metrics = any(move || async move {
        subject.refresh_metrics().await;
        answer::text(StatusCode::OK, metrics::CONTENT_TYPE, subject.metrics())
    });
    router.route("/metrics", metrics).fallback(|| std::future::ready(answer::not_found()))
}

/// A page for GET alone, which is given the parameters.
fn get<A>(page: impl Fn(Query) -> A + Clone + Send + Sync + 'static) -> axum::routing::MethodRouter
where
    A: Future<Output = Response> + Send,
{
    any(move |request: Request<axum::body::Body>| {
        let page = page.clone();
        async move {
            if *request.method() == Method::GET {
                page(Query::new(request.uri().query())).await
            } else {
                answer::method_not_allowed()
            }
        }
    })
}

/// The parameters of a page, decoded.
#[derive(Clone, Debug, Default)]
struct Query(Vec<(String, String)>);

impl Query {
    fn new(query: Option<&str>) -> Query {
        Query(form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect())
    }

    /// The values of a parameter, in order.
    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    fn has(&self, name: &str) -> bool {
        self.values(name).next().is_some()
    }
}
