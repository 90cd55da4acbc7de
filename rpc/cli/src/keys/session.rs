//! The connection of one command: its calls, their deadline, and reconnection.

use std::time::Duration;

use clap::ArgMatches;
use prost::Message;
use rpc_history_client::PastClient;
use rpc_wire::pb::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use rpc_wire::status;
use tokio::time::timeout;
use tonic::Status;

use super::error::{KeyError, note};
use crate::connection::{self, ChosenEndpoint};
use crate::dial;
use crate::outage::Outage;

/// A call fails after this long without its reply.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Session<'a> {
    pub(super) matches: &'a ArgMatches,
    pub(super) client: PastClient,
    endpoint: ChosenEndpoint,
    outage: Outage,
    /// The cluster that has answered first.
    cluster_id: Option<u64>,
}

/// Connects, and runs `work`.
pub(super) fn run(
    matches: &ArgMatches,
    work: impl AsyncFnOnce(&mut Session<'_>) -> Result<(), KeyError>,
) -> Result<(), KeyError> {
    dial::runtime().map_err(KeyError::Server)?.block_on(async {
        let (client, endpoint) = connection::connect(matches).await.map_err(KeyError::Server)?;
        work(&mut Session { matches, client, endpoint, outage: Outage::default(), cluster_id: None }).await
    })
}

/// Fails a call that takes too long.
pub(super) async fn in_time<R>(call: impl Future<Output = Result<R, Status>>) -> Result<R, Status> {
    timeout(ANSWER_TIMEOUT, call).await.unwrap_or_else(|_| Err(status::no_answer(ANSWER_TIMEOUT)))
}

impl Session<'_> {
    pub(super) async fn call<Q, R>(&self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: Message + Clone + 'static,
        R: Message + Default + 'static,
    {
        in_time(self.client.call(path, request)).await
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(super) fn failure(&self, refusal: Status) -> KeyError {
        KeyError::Server(self.endpoint.explain(refusal))
    }

    /// The failure of a write. No command repeats a write: the first one may have been applied.
    pub(super) fn write_failure(&self, refusal: Status) -> KeyError {
        if status::leaves_outcome_open(&refusal) {
            KeyError::OutcomeUnknown(self.endpoint.explain(refusal))
        } else {
            self.failure(refusal)
        }
    }

    /// Pauses and connects again, to any of the endpoints. Fails once the outage has lasted too long.
    pub(super) async fn reconnect(&mut self, refusal: Status) -> Result<(), KeyError> {
        let why = self.endpoint.explain(refusal);
        if !self.outage.is_on() {
            note(format_args!("{why}; trying again"));
        }

        (self.client, self.endpoint) = self.outage.reconnect(self.matches, why).await.map_err(KeyError::Server)?;
        Ok(())
    }

    /// Ends the outage, if there is one. Fails if a reconnection has reached another cluster.
    pub(super) fn note_answer(&mut self, header: Option<&ResponseHeader>) -> Result<(), KeyError> {
        let now = header.map_or(0, |header| header.cluster_id);
        let first = *self.cluster_id.get_or_insert(now);
        if now != first {
            return Err(KeyError::OtherCluster { first, now });
        }

        if self.outage.end() {
            note("connected again");
        }
        Ok(())
    }
}
