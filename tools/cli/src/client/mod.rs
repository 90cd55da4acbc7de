//! The one client of all commands: its calls and their deadline, reconnection, and the check of the cluster's id.

mod advice;
mod endpoint;
mod flags;
mod password_prompt;
mod resumption;
pub(crate) mod timeouts;

use std::ops::Deref;
use std::path::Path;
use std::time::{Duration, Instant};

use http::StatusCode;
use prost::Message;
use rpc_wire::pb::etcdserverpb::{
    Member, MemberListRequest, MemberListResponse, RangeRequest, RangeResponse, ResponseHeader, StatusRequest,
    StatusResponse,
};
use rpc_wire::status;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tonic::Status;
use tools_undo::{ApiClient, ClientError, pb};

use crate::error::{CommandError, note};
use endpoint::ChosenEndpoint;

pub(crate) use flags::{Connection, HEADING, LoginFlags};
pub(crate) use resumption::Resumption;
pub(crate) use tools_undo::dial::{DialFailure, Target};

/// By default, a call fails after this long without its reply.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a cheap call that a command repeats, and can take to another member.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);
/// A command gives up after this long without an answer.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// The pause between two attempts grows with the outage, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// A restarted server gives each lease its TTL again, which may be 2 s. `lease keep-alive` must be back by then.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The connection of one command. It also has the calls of `ApiClient`, whose only deadline is the user's.
pub(crate) struct Client {
    pub(crate) calls: ApiClient,
    connection: Connection,
    endpoint: ChosenEndpoint,
    /// Set from a failure until the next answer.
    outage_begun: Option<Instant>,
    /// How long `recover` tries.
    pub(crate) outage_max: Duration,
    /// The cluster that has answered first.
    cluster_id: Option<u64>,
}

/// A runtime for one command.
pub(crate) fn runtime() -> Result<Runtime, CommandError> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|error| format!("cannot start: {error}").into())
}

/// Connects, runs `work`, and explains its failure.
pub(crate) fn run<T>(
    connection: &Connection,
    work: impl AsyncFnOnce(&mut Client) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    runtime()?.block_on(async {
        let mut client = Client::connect(connection).await?;
        let outcome = work(&mut client).await;
        outcome.map_err(|error| client.explain(error))
    })
}

/// Fails a call that takes too long.
pub(crate) async fn in_time<R>(call: impl Future<Output = Result<R, Status>>) -> Result<R, Status> {
    within(timeouts::command().unwrap_or(ANSWER_TIMEOUT), call).await
}

/// Like `in_time`, for a cheap call that is repeated.
pub(crate) async fn promptly<R>(call: impl Future<Output = Result<R, Status>>) -> Result<R, Status> {
    within(timeouts::command().unwrap_or(POLL_TIMEOUT), call).await
}

pub(crate) async fn within<R>(limit: Duration, call: impl Future<Output = Result<R, Status>>) -> Result<R, Status> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(status::no_answer(limit)))
}

impl Deref for Client {
    type Target = ApiClient;

    fn deref(&self) -> &ApiClient {
        &self.calls
    }
}

impl Client {
    pub(crate) async fn connect(connection: &Connection) -> Result<Client, CommandError> {
        let (calls, endpoint) = endpoint::connect(connection, None).await?;
        Ok(Client::new(calls, connection, endpoint))
    }

    /// Reads a store in this process, which has the contents of a file. Advised commands still get the connection's flags.
    pub(crate) fn of_file(calls: ApiClient, file: &Path, connection: &Connection) -> Client {
        Client::new(calls, connection, ChosenEndpoint { name: file.display().to_string(), has_leader: true })
    }

    fn new(calls: ApiClient, connection: &Connection, endpoint: ChosenEndpoint) -> Client {
        let connection = connection.clone();
        Client { calls, connection, endpoint, outage_begun: None, outage_max: OUTAGE_MAX, cluster_id: None }
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// One call, with a deadline.
    pub(crate) async fn ask<Q, R>(&self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        in_time(self.calls.call(path, request)).await
    }

    /// One call that changes something.
    pub(crate) async fn change<Q, R>(&self, path: &'static str, request: Q) -> Result<R, CommandError>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        self.ask(path, request).await.map_err(|refusal| self.write_failure(refusal))
    }

    pub(crate) async fn read(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.ask("/etcdserverpb.KV/Range", request).await
    }

    /// The members as the endpoint knows them. It needs no leader.
    pub(crate) async fn members(&self) -> Result<MemberListResponse, Status> {
        promptly(self.calls.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default())).await
    }

    pub(crate) async fn status(&self) -> Result<StatusResponse, Status> {
        promptly(self.calls.call("/etcdserverpb.Maintenance/Status", StatusRequest {})).await
    }

    /// `None` from an etcd.
    pub(crate) async fn overview(&self, request: pb::OverviewRequest) -> Result<Option<pb::OverviewResponse>, Status> {
        match self.ask("/sternpost.v1.Activity/Overview", request).await {
            Err(refusal) if status::http_status(&refusal) == StatusCode::NOT_IMPLEMENTED => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Connects to a member at its client URLs, and gives its status. Fails if another server answers there, as it may
    /// at `localhost`.
    pub(crate) async fn reach(&self, member: &Member) -> Result<(Client, StatusResponse), CommandError> {
        if member.client_ur_ls.is_empty() {
            return Err("it has not started, or advertises no client URL".into());
        }

        let other = Client::connect(&self.connection.at(&member.client_ur_ls)).await?;
        let status = other.status().await.map_err(|refusal| other.explain(refusal))?;
        if status.header.as_ref().is_none_or(|header| header.member_id != member.id) {
            return Err(format!("another server answers at {}: check --advertise-client-urls", other.name()).into());
        }
        Ok((other, status))
    }

    /// The URL of the endpoint.
    pub(crate) fn name(&self) -> &str {
        &self.endpoint.name
    }

    /// False if the endpoint had no leader when the connection was made.
    pub(crate) fn had_leader(&self) -> bool {
        self.endpoint.has_leader
    }

    /// The text, with the flags that lead each command in it to this store.
    pub(crate) fn advise(&self, text: &str) -> String {
        advice::with_flags(text, &self.connection.repeated())
    }

    /// Adds the endpoint and the remedy to a failed call, and the connection's flags to any advised command.
    pub(crate) fn explain(&self, error: impl Into<CommandError>) -> CommandError {
        match error.into() {
            CommandError::Call(error) => CommandError::Failed(self.advise(&self.endpoint.explain(&error))),
            error @ (CommandError::Failed(_)
            | CommandError::LoginRefused(_)
            | CommandError::DeletionLacksSpace(_)
            | CommandError::Compacted(_)
            | CommandError::WatchCompacted { .. }) => CommandError::Failed(self.advise(&error.to_string())),
            other => other,
        }
    }

    /// The failure of a write. No command repeats a write: the first one may have been applied.
    pub(crate) fn write_failure(&self, refusal: Status) -> CommandError {
        if status::leaves_outcome_open(&refusal) {
            CommandError::OutcomeUnknown(self.explain(refusal).to_string())
        } else {
            self.explain(refusal)
        }
    }

    /// Pauses and connects again, to any of the endpoints, if the failure may pass. Otherwise, or once the outage has
    /// lasted too long, it fails.
    pub(crate) async fn recover(&mut self, error: impl Into<CommandError>) -> Result<(), CommandError> {
        self.recover_and_report(error.into(), |why| note(format_args!("{why}; trying again"))).await
    }

    /// Like `recover`. `report` gets the cause when an outage begins.
    pub(crate) async fn recover_and_report(
        &mut self,
        error: CommandError,
        report: impl FnOnce(&str),
    ) -> Result<(), CommandError> {
        if !self.may_pass(&error) {
            return Err(error);
        }
        let mut why = self.explain(error);
        if self.outage_begun.is_none() {
            report(&why.to_string());
        }

        let begun = *self.outage_begun.get_or_insert_with(Instant::now);
        while begun.elapsed() < self.outage_max {
            tokio::time::sleep((begun.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            let connected = endpoint::connect(&self.connection, Some(self.name())).await;
            match connected {
                Ok(connected) => {
                    (self.calls, self.endpoint) = connected;
                    return Ok(());
                }
                Err(refusal @ CommandError::LoginRefused(_)) => return Err(refusal),
                Err(failure) => why = failure,
            }
        }
        Err(format!("{why}; gave up after {} seconds", self.outage_max.as_secs()).into())
    }

    fn may_pass(&self, error: &CommandError) -> bool {
        let CommandError::Call(ClientError::Refused(refusal)) = error else { return false };
        // A reconnection logs in again, which helps only if the login has worked before.
        let can_log_in = self.connection.login.has_user() && self.cluster_id.is_some();
        status::is_passing(refusal) || status::asks_for_login(refusal) && can_log_in
    }

    /// Fails if the answer is of another cluster than the first one, whose revisions and leases it does not continue.
    fn check_cluster(&mut self, header: Option<&ResponseHeader>) -> Result<(), CommandError> {
        let now = header.map_or(0, |header| header.cluster_id);
        let first = *self.cluster_id.get_or_insert(now);
        if now == first { Ok(()) } else { Err(CommandError::OtherCluster { first, now }) }
    }

    /// Checks the cluster after a call whose answer has no header. Between two calls, the connection may be made anew
    /// without a failure.
    pub(crate) async fn identify(&mut self) -> Result<(), CommandError> {
        let members = self.members().await?;
        self.check_cluster(members.header.as_ref())
    }

    /// Checks the cluster of an answer, and ends the outage.
    pub(crate) fn record_answer(&mut self, header: Option<&ResponseHeader>) -> Result<(), CommandError> {
        self.check_cluster(header)?;
        self.record_success();
        Ok(())
    }

    /// Ends the outage, if there is one, and says so.
    pub(crate) fn record_success(&mut self) {
        if self.end_outage() {
            note("connected again");
        }
    }

    /// Ends the outage. True if there was one.
    pub(crate) fn end_outage(&mut self) -> bool {
        self.outage_begun.take().is_some()
    }
}
