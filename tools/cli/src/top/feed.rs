//! Fetches tables from a server.

use tools_undo::pb;

use super::view;
use crate::client::{self, Client};
use crate::error::CommandError;

/// One attempt.
pub(super) async fn once(client: &Client, request: &pb::TopRequest) -> Result<pb::TopResponse, CommandError> {
    let request = pb::TopRequest { order: view::order(request).into(), ..request.clone() };
    Ok(client::promptly(client.top(request)).await?)
}

/// Tries until the outage is too long. `report` gets the cause when the outage begins.
pub(super) async fn next(
    client: &mut Client,
    request: &pb::TopRequest,
    mut report: impl FnMut(&str),
) -> Result<pb::TopResponse, CommandError> {
    loop {
        let attempt = async {
            let table = once(client, request).await?;
            client.identify().await.map(|()| table)
        };
        match attempt.await {
            Ok(table) => {
                client.end_outage();
                return Ok(table);
            }
            Err(error) => client.recover_and_report(error, &mut report).await?,
        }
    }
}
