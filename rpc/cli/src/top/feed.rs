//! Fetches tables from a server.

use std::time::Duration;

use clap::ArgMatches;
use rpc_history_client::{PastClient, PastError, pb};
use rpc_wire::status;
use tokio::time::timeout;

use super::view;
use crate::connection::{self, ChosenEndpoint};
use crate::outage::Outage;

/// A server that takes longer for a table counts as gone.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// A connection that is made again if it breaks.
pub(super) struct TableFeed<'a> {
    matches: &'a ArgMatches,
    client: PastClient,
    endpoint: ChosenEndpoint,
    outage: Outage,
}

impl<'a> TableFeed<'a> {
    pub(super) async fn connect(matches: &'a ArgMatches) -> Result<TableFeed<'a>, String> {
        let (client, endpoint) = connection::connect(matches).await?;
        Ok(TableFeed { matches, client, endpoint, outage: Outage::default() })
    }

    /// One attempt.
    pub(super) async fn once(&self, request: &pb::TopRequest) -> Result<pb::TopResponse, String> {
        self.ask(request).await.map_err(|error| self.endpoint.explain(error))
    }

    /// Tries until the outage is too long. `tell` hears why it began.
    pub(super) async fn next(
        &mut self,
        request: &pb::TopRequest,
        mut tell: impl FnMut(&str),
    ) -> Result<pb::TopResponse, String> {
        loop {
            let why = match self.ask(request).await {
                Ok(table) => {
                    self.outage.end();
                    return Ok(table);
                }
                Err(error) if Outage::may_pass(&error) => self.endpoint.explain(error),
                Err(error) => return Err(self.endpoint.explain(error)),
            };
            if !self.outage.is_on() {
                tell(&why);
            }
            (self.client, self.endpoint) = self.outage.reconnect(self.matches, why).await?;
        }
    }

    async fn ask(&self, request: &pb::TopRequest) -> Result<pb::TopResponse, PastError> {
        let request = pb::TopRequest { order: view::order(request).into(), ..request.clone() };
        let answer = timeout(ANSWER_TIMEOUT, self.client.top(request)).await;
        Ok(answer.map_err(|_| status::no_answer(ANSWER_TIMEOUT))??)
    }
}
