//! The commands on kept history at a replica: they say what it lacks, and an undo writes to its etcd.

use rpc_wire::pb::etcdserverpb::{MemberListRequest, MemberListResponse, TxnRequest, TxnResponse};
use tools_undo::pb;
use tools_undo::pb::replica::State;

use super::HistoryRequest;
use crate::client::Client;
use crate::error::{CommandError, note};

/// Why a listed change has no undo. The note on the hole has the way around that.
pub(super) const IN_HOLE: &str = "it lies among the revisions that the replica missed";

impl HistoryRequest<'_> {
    /// Does nothing unless the server is a replica.
    pub(super) async fn meet_replica(&self, client: &mut Client) -> Result<(), CommandError> {
        let Some(replica) = client.resolve(pb::ResolveRequest::default()).await?.replica else {
            if self.write_to.is_empty() {
                return Ok(());
            }
            return Err(format!("--write-to is for a replica, and {} is none", client.name()).into());
        };

        if replica.state() != State::Following {
            let behind = format!("{} does not follow etcd beyond revision {}", client.name(), replica.revision);
            if self.writes {
                return Err(format!("nothing was written: {behind}; `sternpost status` has the next step").into());
            }
            note(format_args!("{behind}: {}", objects::escaped_line(&replica.reason)));
        }
        self.note_holes(client, &replica.holes).await;
        if self.writes {
            // etcd waits without end for the Raft index in a simple token that it has not issued. A JWT has three parts.
            let token = client.connection().token()?;
            if token.is_some_and(|token| token.as_bytes().split(|byte| *byte == b'.').count() != 3) {
                return Err(
                    "an undo at a replica writes to its etcd, where this token is not valid; give --user".into()
                );
            }
            let source = connect_to_source(client, &replica, self.write_to).await.map_err(|why| {
                format!(
                    "an undo at a replica writes to its etcd, with your credentials; --write-to names other URLs: {why}"
                )
            })?;
            note(format_args!("this is a replica, so the undo writes to etcd at {}", source.name()));
            client.calls.write_to(source.calls);
        }
        Ok(())
    }

    /// Names the holes behind the earliest moment that the command reads.
    async fn note_holes(&self, client: &Client, holes: &[pb::Hole]) {
        if holes.is_empty() {
            return;
        }

        let when = self.since.or(self.moments.first().copied());
        let resolved = client.resolve(pb::ResolveRequest { when, at_least_floor: true, keys: None }).await;
        // The command itself reports a moment that is refused.
        let resolved = resolved.unwrap_or_default();
        let from = if when.is_some() { resolved.asked } else { resolved.floor }.unwrap_or_default().revision;
        for pb::Hole { first, last } in holes.iter().filter(|hole| hole.last > from) {
            note(format_args!(
                "the replica missed the revisions {first} to {last}: it has only the last put of each key there, \
                 and lists the deletions of earlier keys at {first}; `sternpost undo KEY --to {} --changed` restores the state before",
                first - 1
            ));
        }
    }
}

/// Connects to the etcd that `replica` follows, and to no other.
async fn connect_to_source(
    replica: &Client,
    status: &pb::Replica,
    write_to: &[String],
) -> Result<Client, CommandError> {
    let cluster_id = status.cluster_id;
    let connection = replica.connection().at(if write_to.is_empty() { &status.urls } else { write_to });
    if write_to.is_empty() {
        // A login would go there before any check.
        for own in replica.connection().at(&[replica.name().to_owned()]).targets()? {
            for target in connection.targets()? {
                if target.is_local() && !own.is_local() {
                    return Err(format!("{} is an address on the replica's machine", target.name).into());
                }
                if own.is_encrypted() && !target.is_encrypted() {
                    return Err(format!("{} has no TLS", target.name).into());
                }
            }
        }
    }
    let source = Client::connect(&connection).await?;

    // Clusters with the same names and peer URLs have the same id, as all with etcd's defaults do. So the revision must
    // fit too: the replica confirms its own with the true source, before and after.
    let before = confirmed_state(replica).await?.1;
    let (cluster, revision) = confirmed_state(&source).await?;
    let after = confirmed_state(replica).await?.1;
    if cluster != cluster_id || !(before..=after).contains(&revision) {
        return Err(format!(
            "{} is cluster {cluster:x} at revision {revision}, but the replica follows {cluster_id:x} at revision {after}",
            source.name()
        )
        .into());
    }
    Ok(source)
}

/// The cluster id and the revision of a server, after a barrier. It needs no right to any key.
async fn confirmed_state(client: &Client) -> Result<(u64, i64), CommandError> {
    let barrier = client.ask("/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true }).await;
    let _: MemberListResponse = barrier.map_err(|refusal| client.explain(refusal))?;
    // In some versions of etcd, only `root` may call `Status`.
    let empty = client.ask("/etcdserverpb.KV/Txn", TxnRequest::default()).await;
    let TxnResponse { header, .. } = empty.map_err(|refusal| client.explain(refusal))?;
    let header = header.unwrap_or_default();
    Ok((header.cluster_id, header.revision))
}
