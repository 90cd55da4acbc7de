//! Chooses one of the endpoints, logs in there, and explains its refusals.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rpc_wire::pb::etcdserverpb::{
    AuthenticateRequest, MemberListRequest, MemberListResponse, StatusRequest, StatusResponse,
};
use rpc_wire::status::{self, Denial};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;
use tools_undo::dial::{AWAIT_START, Target, innermost};
use tools_undo::{ApiClient, ClientError};
use tower::{BoxError, ServiceExt, service_fn};

use super::advice::with_flags;
use super::{Connection, timeouts};
use crate::error::CommandError;

/// After this much silence, the next endpoint is probed too: a member that hangs must not use up a short lease.
const HEAD_START: Duration = Duration::from_secs(1);

/// The endpoint that a command talks to.
pub(super) struct ChosenEndpoint {
    pub(super) name: String,
    pub(super) has_leader: bool,
}

/// Connects to one of the endpoints, and logs in. `failed` names the endpoint at which a call has just failed.
pub(super) async fn connect(
    connection: &Connection,
    failed: Option<&str>,
) -> Result<(ApiClient, ChosenEndpoint), CommandError> {
    connection.timeouts.adopt();
    let mut targets = connection.targets()?;
    try_last(&mut targets, failed);
    let login = connection.login.request()?;
    let token = connection.token()?;
    if let [only] = targets.as_mut_slice() {
        only.wait_for_start(timeouts::start());
    }

    if let Some(login) = login {
        let logged_in = log_in(targets, &login).await;
        return logged_in.map_err(|error| match error {
            CommandError::LoginRefused(_) | CommandError::LoginAtLearner(_) => error,
            _ => with_flags(&error.to_string(), &connection.repeated()).into(),
        });
    }

    let chosen = choose(targets).await;
    let (channel, endpoint) = chosen.map_err(|error| with_flags(&error.to_string(), &connection.repeated()))?;
    let mut client = with_deadline(channel);
    client.token = token;
    Ok((client, endpoint))
}

/// Applies `--command-timeout` to every call. A stream may last longer, once it has begun.
fn with_deadline(channel: Channel) -> ApiClient {
    let Some(limit) = timeouts::command() else { return ApiClient::new(channel) };
    ApiClient::new(service_fn(move |request: http::Request<tonic::body::Body>| {
        let call = channel.clone().oneshot(request);
        async move {
            let answer = timeout(limit, call).await.map_err(|_| status::no_answer(limit))?;
            answer.map_err(BoxError::from)
        }
    }))
}

/// Logs in at an endpoint that still runs afterwards. The check of a password takes most of a short command's time, and
/// a member that begins to stop meanwhile finishes it, but takes no further call.
async fn log_in(
    mut targets: Vec<Target>,
    login: &AuthenticateRequest,
) -> Result<(ApiClient, ChosenEndpoint), CommandError> {
    loop {
        let (channel, endpoint) = choose(targets.clone()).await?;
        let mut client = with_deadline(channel);
        let outcome = client.log_in(login.clone()).await;

        targets.retain(|target| target.name != endpoint.name);
        if targets.is_empty() || !has_stopped(&client).await {
            outcome.map_err(|refusal| match status::denial_in(&refusal) {
                Some(Denial::Login) => CommandError::LoginRefused(endpoint.explain(&refusal.into())),
                _ if status::is_learner_refusal(&refusal) => {
                    CommandError::LoginAtLearner(endpoint.explain(&refusal.into()))
                }
                _ => CommandError::Failed(endpoint.explain(&refusal.into())),
            })?;
            return Ok((client, endpoint));
        }
    }
}

async fn has_stopped(client: &ApiClient) -> bool {
    let call = client.call("/etcdserverpb.Maintenance/Status", StatusRequest {});
    let answer: Result<StatusResponse, Status> = super::within(timeouts::dial(), call).await;
    answer.is_err_and(|refusal| refusal.source().is_some() || status::is_stopped(&refusal))
}

/// The first endpoint that has a leader, or else the first that answers. A learner of etcd is the last resort.
async fn choose(targets: Vec<Target>) -> Result<(Channel, ChosenEndpoint), CommandError> {
    let has_choice = targets.len() > 1;
    let mut untried = targets.into_iter().enumerate();
    let mut probes = FuturesUnordered::new();
    let mut failures = BTreeMap::new();
    let mut passed_over = BTreeMap::new();
    loop {
        if let Some((index, target)) = untried.next() {
            probes.push(async move { (index, target.probe(timeouts::dial()).await, target.name) });
        }
        let Ok(probed) = timeout(HEAD_START, probes.next()).await else { continue };
        let Some((index, answer, name)) = probed else { break };
        let Ok(answer) = answer.map_err(|failure| failures.insert(index, failure)) else { continue };

        let endpoint = ChosenEndpoint { name, has_leader: answer.has_leader() };
        let is_passed_over = !endpoint.has_leader || has_choice && is_learner_of_etcd(answer.channel.clone()).await;
        if !is_passed_over {
            return Ok((answer.channel, endpoint));
        }
        passed_over.insert(index, (answer.channel, endpoint));
    }

    let failures: Vec<String> = failures.into_values().collect();
    let mut passed_over = passed_over.into_values();
    let mut chosen = passed_over.next().ok_or_else(|| failures.join("; "))?;
    for next in passed_over {
        if !is_learner_of_etcd(chosen.0.clone()).await {
            break;
        }
        chosen = next;
    }
    Ok(chosen)
}

/// Probes whether the endpoint is a learner of etcd. Its status would say so too, but may need a login.
async fn is_learner_of_etcd(channel: Channel) -> bool {
    let client = ApiClient::new(channel);
    let call = client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
    let answer: Result<MemberListResponse, Status> = super::within(timeouts::dial(), call).await;
    answer.is_err_and(|refusal| status::is_learner_refusal(&refusal))
}

/// Moves the failed endpoint to the end. Otherwise a member that hangs would get its `HEAD_START` once more, and a
/// short lease might expire meanwhile.
fn try_last(targets: &mut [Target], failed: Option<&str>) {
    if let Some(at) = targets.iter().position(|target| Some(target.name.as_str()) == failed) {
        targets.rotate_left(at + 1);
    }
}

impl ChosenEndpoint {
    /// One line with the cause of a failure, and the remedy if there is one.
    pub(super) fn explain(&self, error: &ClientError) -> String {
        let endpoint = &self.name;
        let ClientError::Refused(refusal) = error else { return error.to_string() };
        if refusal.source().is_some() {
            return format!("{endpoint}: the connection broke ({}): see whether the server runs", innermost(refusal));
        }
        if let Some(cause) = status::cause_in(refusal) {
            return format!("{endpoint}: {error}: {cause}");
        }

        let denial = status::denial_in(refusal);
        let advice = if status::lacks_service(refusal, "sternpost.v1.Activity") {
            return format!(
                "{endpoint} has no counters for top, so it is an older Sternpost, an etcd or a proxy: upgrade it, or name \
                 another member in --endpoints"
            );
        } else if status::lacks_service(refusal, "sternpost.") {
            return format!(
                "{endpoint} has no history service, so it is an etcd or a proxy: name a Sternpost server in --endpoints; \
                 `sternpost import etcd` moves an etcd's data"
            );
        } else if denial == Some(Denial::Anonymous) {
            "the server has users: give --user NAME:PASSWORD, or set ETCDCTL_USER"
        } else if denial == Some(Denial::Permission) {
            "give a --user with the right to all of these keys; the commands that maintain the store need the role root"
        } else if status::asks_for_login(refusal) {
            "log in with --user NAME:PASSWORD"
        } else if denial == Some(Denial::Login) {
            "check --user and --password, or ETCDCTL_USER and ETCDCTL_PASSWORD"
        } else if status::is_no_space(refusal) {
            "the store is full, and `sternpost status` shows its space; delete keys, then run `sternpost compact`, and on \
             etcd also `sternpost defrag --cluster` and `sternpost alarm disarm`"
        } else if status::is_lease_not_found(refusal) {
            "it has expired, or never existed: `sternpost lease list` prints the IDs"
        } else if status::is_member_not_found(refusal) {
            "`sternpost member list` prints the IDs"
        } else if status::is_future_revision(refusal) {
            "`sternpost status` shows the current one"
        } else if status::is_learner_refusal(refusal) {
            "name a voter in --endpoints, or promote this member"
        } else if status::is_request_too_large(refusal) {
            "the server's --max-request-bytes sets the limit"
        } else if status::is_corruption(refusal) {
            "`sternpost status` shows whether the alarm CORRUPT is raised, and the next step; the server's log has the cause"
        } else if status::is_not_ready(refusal) {
            AWAIT_START
        } else if !self.has_leader && status::is_stalled(refusal) {
            // A stalled member answers the probe as if it had no leader.
            "name another member in --endpoints"
        } else if !self.has_leader {
            "it had no leader: start the other members, or name them in --endpoints"
        } else {
            return format!("{endpoint}: {error}");
        };
        format!("{endpoint}: {error}; {advice}")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use axum::Router;
    use axum::body::Body;
    use axum::response::Response;
    use bytes::Bytes;
    use futures_util::stream;
    use http::{HeaderMap, Uri};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use hyper_util::server::conn::auto::Builder;
    use hyper_util::service::TowerToHyperService;
    use prost::Message;
    use rpc_wire::pb::etcdserverpb::{AuthenticateResponse, SnapshotRequest, SnapshotResponse, WatchResponse};
    use rpc_wire::raw_reply;
    use storage::access::AccessError;
    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::*;
    use tools_undo::dial::{DialFlags, Trust};

    #[derive(Clone, Copy, Debug)]
    struct MockMember {
        is_learner: bool,
        has_leader: bool,
    }

    impl MockMember {
        /// etcd lets a learner answer only the probe. A missing login stands for any other answer.
        fn refusal(self, path: &str) -> Status {
            match (path.ends_with("/Status"), self.is_learner, self.has_leader) {
                (true, _, false) => status::leaderless(),
                (false, true, _) => Status::failed_precondition(status::LEARNER_REFUSAL),
                _ => status::refused(AccessError::UserEmpty),
            }
        }

        async fn start(self) -> Target {
            serve(move |path| self.refusal(path)).await
        }
    }

    /// Serves one connection.
    async fn serve(refusal: impl Fn(&str) -> Status + Clone + Send + Sync + 'static) -> Target {
        serve_at(TcpListener::bind("127.0.0.1:0").await.expect("a free port"), refusal)
    }

    fn serve_at(listener: TcpListener, refusal: impl Fn(&str) -> Status + Clone + Send + Sync + 'static) -> Target {
        let answer = move |uri: Uri, _: Bytes| std::future::ready(refusal(uri.path()).into_http::<Body>());
        serve_router(listener, Router::new().fallback(answer))
    }

    /// Like etcd at a TLS port that also serves HTTP, it sends headers first, and a refusal in the trailers. `reply`
    /// gets the path and the token.
    async fn serve_with_trailers(
        reply: impl Fn(&str, &str) -> Result<Vec<u8>, Status> + Clone + Send + Sync + 'static,
    ) -> Target {
        let answer = move |uri: Uri, headers: HeaderMap, _: Bytes| {
            let token = headers.get("token").and_then(|token| token.to_str().ok()).unwrap_or_default();
            let framed = reply(uri.path(), token).map(|message| {
                let prefix = raw_reply::prefix(message.len().try_into().expect("a short message"));
                Bytes::from([prefix.as_slice(), &message].concat())
            });
            let mut response = Response::builder().header("content-type", "application/grpc");
            *response.extensions_mut().expect("a valid head") =
                raw_reply::reply((), stream::iter([framed])).into_parts().2;
            std::future::ready(raw_reply::unwrap(response.body(Body::empty()).expect("a valid head")))
        };
        serve_router(TcpListener::bind("127.0.0.1:0").await.expect("a free port"), Router::new().fallback(answer))
    }

    fn serve_router(listener: TcpListener, router: Router) -> Target {
        let address = listener.local_addr().expect("an address").to_string();
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.expect("a connection");
            let server = Builder::new(TokioExecutor::new());
            drop(server.serve_connection(TokioIo::new(socket), TowerToHyperService::new(router)).await);
        });
        Target::new(&address, &Trust { cacert: None, own: None, flags: DialFlags::COMMANDS }).expect("an endpoint")
    }

    #[tokio::test]
    async fn trailers_tell_of_a_missing_leader_and_a_needless_login() {
        let leaderless = serve_with_trailers(|_, _| Err(status::leaderless())).await;
        let open = serve_with_trailers(|_, _| Err(status::auth_not_enabled())).await;

        let targets = vec![leaderless, open.clone()];
        let (client, chosen) = log_in(targets, &AuthenticateRequest::default()).await.expect("no login is needed");
        assert_eq!((chosen.name, client.token), (open.name, None));
    }

    #[tokio::test]
    async fn a_token_that_is_refused_in_the_trailers_is_renewed() {
        let logins = Arc::new(AtomicU32::new(0));
        let server = serve_with_trailers(move |path, token| {
            if path.ends_with("/Authenticate") {
                let token = logins.fetch_add(1, Ordering::Relaxed).to_string();
                return Ok(AuthenticateResponse { header: None, token }.encode_to_vec());
            }
            match token {
                "" => Err(status::refused(AccessError::UserEmpty)),
                "0" => Err(status::refused(AccessError::LoginVoid)),
                "1" => Err(status::refused(AccessError::OldRevision)),
                _ => Ok(StatusResponse { leader: 7, ..StatusResponse::default() }.encode_to_vec()),
            }
        });

        let (client, _) = log_in(vec![server.await], &AuthenticateRequest::default()).await.expect("a login");
        let reply: Result<StatusResponse, _> = client.call("/etcdserverpb.Maintenance/Status", StatusRequest {}).await;
        assert_eq!(reply.expect("the third token is valid").leader, 7);
    }

    /// Logs in at a server whose first two tokens are void. `reply` learns whether the token is valid.
    async fn log_in_with_void_token(reply: fn(bool) -> Result<Vec<u8>, Status>) -> ApiClient {
        let logins = Arc::new(AtomicU32::new(0));
        let server = serve_with_trailers(move |path, token| {
            if path.ends_with("/Authenticate") {
                let token = logins.fetch_add(1, Ordering::Relaxed).to_string();
                return Ok(AuthenticateResponse { header: None, token }.encode_to_vec());
            }
            if token.is_empty() { Err(status::refused(AccessError::UserEmpty)) } else { reply(token == "2") }
        });
        log_in(vec![server.await], &AuthenticateRequest::default()).await.expect("a login").0
    }

    #[tokio::test]
    async fn a_snapshot_that_is_refused_in_the_trailers_logs_in_again() {
        let client = log_in_with_void_token(|is_valid| {
            let chunk = SnapshotResponse { remaining_bytes: 7, ..SnapshotResponse::default() };
            if is_valid { Ok(chunk.encode_to_vec()) } else { Err(status::refused(AccessError::LoginVoid)) }
        })
        .await;

        let call = client.etcd_stream("/etcdserverpb.Maintenance/Snapshot", SnapshotRequest {});
        let first = call.await.expect("the third token is valid").next().await;
        let first: SnapshotResponse = first.expect("a message").expect("no refusal");
        assert_eq!(first.remaining_bytes, 7);
    }

    #[tokio::test]
    async fn a_watch_that_is_cancelled_for_its_token_logs_in_again() {
        let client = log_in_with_void_token(|is_valid| {
            let cancel_reason = if is_valid { String::new() } else { status::refused_watch(AccessError::LoginVoid) };
            let response = WatchResponse { created: true, canceled: !is_valid, cancel_reason, ..Default::default() };
            Ok(response.encode_to_vec())
        })
        .await;

        let first = client.watch(stream::empty).await.expect("the third token is valid").next().await;
        let first = first.expect("a message").expect("no refusal");
        assert!(first.created && !first.canceled);
    }

    #[tokio::test]
    async fn a_starting_server_is_passed_over_and_has_applied_no_write() {
        let starting = serve(|_| status::not_ready("waits for a quorum")).await;
        let serving = MockMember { is_learner: false, has_leader: true }.start().await;

        let (_, chosen) = choose(vec![starting, serving.clone()]).await.expect("both answer");
        assert_eq!(chosen.name, serving.name);
        assert!(!status::leaves_outcome_open(&status::not_ready("waits for a quorum")));
        assert!(!status::leaves_outcome_open(&status::stalled(&"it does not keep up")));
        assert!(status::leaves_outcome_open(&status::of(&storage::Error::OutcomeUnknown)));
    }

    #[tokio::test]
    async fn the_next_endpoint_is_probed_while_a_silent_one_is_awaited() {
        let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = silent.local_addr().expect("an address").to_string();
        let first =
            Target::new(&address, &Trust { cacert: None, own: None, flags: DialFlags::COMMANDS }).expect("an endpoint");
        let probed = Arc::new(Notify::new());
        let notice = Arc::clone(&probed);
        let second = serve(move |_| {
            notice.notify_one();
            status::leaderless()
        });
        let targets = vec![first.clone(), second.await];

        tokio::spawn(async move {
            probed.notified().await;
            serve_at(silent, |_| status::refused(AccessError::UserEmpty));
        });
        let (_, chosen) = choose(targets).await.expect("both answer");
        assert_eq!(chosen.name, first.name);
    }

    #[tokio::test]
    async fn a_member_that_stops_during_the_login_is_passed_over() {
        let has_stopped = Arc::new(AtomicBool::new(false));
        let stopping = serve(move |path| {
            if has_stopped.fetch_or(path.ends_with("/Authenticate"), Ordering::Relaxed) {
                return status::stopped();
            }
            status::auth_not_enabled()
        });
        let serving = serve(|_| status::auth_not_enabled()).await;

        let targets = vec![stopping.await, serving.clone()];
        let (_, chosen) = log_in(targets, &AuthenticateRequest::default()).await.expect("one serves");
        assert_eq!(chosen.name, serving.name);
    }

    #[tokio::test]
    async fn a_learner_of_etcd_is_the_last_resort_also_without_a_leader() {
        let voter = |has_leader| MockMember { is_learner: false, has_leader };
        let learner = |has_leader| MockMember { is_learner: true, has_leader };
        for (members, expected) in [
            (vec![learner(true), voter(false), voter(true)], 2_usize),
            (vec![learner(false), voter(false), voter(false)], 1),
            (vec![learner(true), voter(false)], 1),
            (vec![voter(false), learner(true)], 0),
            (vec![learner(true)], 0),
        ] {
            let mut targets = Vec::new();
            for member in &members {
                targets.push(member.start().await);
            }

            let (_, chosen) = choose(targets.clone()).await.expect("all answer");
            assert_eq!(targets.iter().position(|target| target.name == chosen.name), Some(expected), "{members:?}");
        }
    }

    #[tokio::test]
    async fn a_login_at_a_learner_of_etcd_has_an_error_of_its_own() {
        let learner = MockMember { is_learner: true, has_leader: true }.start().await;

        let outcome = log_in(vec![learner], &AuthenticateRequest::default()).await;
        assert!(matches!(outcome, Err(CommandError::LoginAtLearner(_))));
    }

    #[test]
    fn the_refusal_of_a_learner_leads_to_a_voter() {
        let endpoint = ChosenEndpoint { name: "http://a:2379".to_owned(), has_leader: true };
        let line = endpoint.explain(&Status::failed_precondition("etcdserver: rpc not supported for learner").into());
        assert!(line.contains("name a voter in --endpoints"), "{line}");
    }

    #[test]
    fn a_stalled_member_does_not_blame_the_others() {
        let endpoint = ChosenEndpoint { name: "http://a:2379".to_owned(), has_leader: false };
        let line = endpoint.explain(&status::stalled(&"its disk hangs").into());
        assert!(line.ends_with("its disk hangs; name another member in --endpoints"), "{line}");
    }

    #[test]
    fn the_endpoint_that_has_failed_is_tried_last() {
        let trust = Trust { cacert: None, own: None, flags: DialFlags::COMMANDS };
        for (failed, expected) in [
            (None, ["a", "b", "c"]),
            (Some("http://a:2379"), ["b", "c", "a"]),
            (Some("http://b:2379"), ["c", "a", "b"]),
            (Some("http://c:2379"), ["a", "b", "c"]),
        ] {
            let mut targets = ["a", "b", "c"].map(|host| Target::new(host, &trust).expect("an endpoint"));
            try_last(&mut targets, failed);
            assert_eq!(targets.map(|target| target.typed), expected);
        }
    }
}
