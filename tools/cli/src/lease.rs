//! `sternpost lease`: grants, renews, inspects and revokes leases, with etcdctl's output.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, Subcommand};
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::status;
use serde_json::{Value, json};
use text::duration;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Status;

use crate::client::{self, Client, Connection, timeouts};
use crate::console::{print, print_reply, print_stored, prints_json};
use crate::error::{CommandError, note};
use crate::etcdctl_json;

/// A lease is renewed this often within its TTL, so that one renewal may fail.
const RENEWALS_PER_TTL: u32 = 3;
/// After this long without an answer, a renewal goes to another member.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

const KEEP_ALIVE_HELP: &str = "It renews the lease three times per TTL, also across reconnections. It ends once a TTL has passed without a renewal.
As in etcdctl, the exit code is 0 when the lease has expired or is revoked; with --once it is then 1.";

#[derive(Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(super) struct LeaseArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    command: LeaseCommand,
}

#[derive(Subcommand)]
enum LeaseCommand {
    /// Create a lease, and print its ID for `put --lease`
    Grant {
        /// Its time to live: seconds, or a duration such as 2h
        #[arg(value_parser = parse_seconds)]
        ttl: i64,
    },
    /// End a lease, and delete its keys
    Revoke {
        /// The lease, in hexadecimal
        id: HexLeaseId,
    },
    /// Print the granted and the remaining time of a lease
    Timetolive {
        /// The lease, in hexadecimal
        id: HexLeaseId,
        /// Print its keys too
        #[arg(long)]
        keys: bool,
    },
    /// Print the IDs of all leases
    List,
    /// Renew a lease until the command is stopped
    #[command(after_help = KEEP_ALIVE_HELP)]
    KeepAlive {
        /// The lease, in hexadecimal
        id: HexLeaseId,
        /// Renew it once, and end
        #[arg(long)]
        once: bool,
    },
}

/// The ID of a lease, as etcdctl reads and prints it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HexLeaseId(pub(crate) i64);

/// Why an argument is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadLeaseArgument {
    #[error("write whole seconds, such as 30, 30s or 2h")]
    Ttl,
    #[error("write the ID in hexadecimal, as `sternpost lease list` prints it")]
    Id,
    #[error("the ID must be hexadecimal; this decimal number is {0}")]
    DecimalId(HexLeaseId),
}

impl FromStr for HexLeaseId {
    type Err = BadLeaseArgument;

    /// `get` prints a negative ID without a sign.
    fn from_str(text: &str) -> Result<HexLeaseId, BadLeaseArgument> {
        let id = i64::from_str_radix(text, 16).or_else(|_| u64::from_str_radix(text, 16).map(u64::cast_signed));
        match (id, text.parse()) {
            (Ok(id), _) => Ok(HexLeaseId(id)),
            (_, Ok(decimal)) => Err(BadLeaseArgument::DecimalId(HexLeaseId(decimal))),
            _ => Err(BadLeaseArgument::Id),
        }
    }
}

impl fmt::Display for HexLeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 0 { write!(f, "-{:015x}", self.0.unsigned_abs()) } else { write!(f, "{:016x}", self.0) }
    }
}

fn parse_seconds(text: &str) -> Result<i64, BadLeaseArgument> {
    let with_unit = || duration::in_units(text, Duration::from_secs(1)).ok()?.try_into().ok();
    text.parse().ok().or_else(with_unit).ok_or(BadLeaseArgument::Ttl)
}

pub(super) fn run(args: &LeaseArgs) -> Result<(), CommandError> {
    client::run(&args.connection, async |client| match args.command {
        LeaseCommand::Grant { ttl } => {
            let lease = grant(client, ttl).await.map_err(|refusal| client.write_failure(refusal))?;
            let id = HexLeaseId(lease.id);
            print_reply(
                format_args!("lease {id} granted with TTL({}s)", lease.ttl),
                &json!({"id": id.to_string(), "ttl": lease.ttl}),
                &etcdctl_json::lease_reply(
                    lease.header,
                    json!({"ID": lease.id, "TTL": lease.ttl, "Error": lease.error}),
                ),
            )
        }
        LeaseCommand::Revoke { id } => {
            let reply = revoke(client, id).await?;
            print_reply(
                format_args!("lease {id} revoked"),
                &json!({"result": "revoked", "id": id.to_string()}),
                &etcdctl_json::reply(reply.header, json!({})),
            )
        }
        LeaseCommand::Timetolive { id, keys } => {
            time_to_live(client, pb::LeaseTimeToLiveRequest { id: id.0, keys }).await
        }
        LeaseCommand::List => list(client).await,
        LeaseCommand::KeepAlive { id, once: true } => renew_once(client, id).await,
        LeaseCommand::KeepAlive { id, once: false } => keep_alive(client, id).await,
    })
}

pub(crate) async fn grant(client: &Client, ttl: i64) -> Result<pb::LeaseGrantResponse, Status> {
    client.ask("/etcdserverpb.Lease/LeaseGrant", pb::LeaseGrantRequest { ttl, id: 0 }).await
}

pub(crate) async fn revoke(client: &Client, id: HexLeaseId) -> Result<pb::LeaseRevokeResponse, CommandError> {
    client.change("/etcdserverpb.Lease/LeaseRevoke", pb::LeaseRevokeRequest { id: id.0 }).await
}

async fn time_to_live(client: &Client, request: pb::LeaseTimeToLiveRequest) -> Result<(), CommandError> {
    let id = HexLeaseId(request.id);
    let lists_keys = request.keys;
    let lease: pb::LeaseTimeToLiveResponse = client.ask("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
    if prints_json() {
        let names = lists_keys.then(|| Value::from_iter(lease.keys.iter().map(escaped_line)));
        let encoded =
            (!lease.keys.is_empty()).then(|| Value::from_iter(lease.keys.iter().map(|key| etcdctl_json::bytes(key))));
        let own = json!({"id": id.to_string(), "ttl": lease.ttl, "granted_ttl": lease.granted_ttl, "keys": names});
        let theirs = json!({"id": lease.id, "ttl": lease.ttl, "granted-ttl": lease.granted_ttl, "keys": encoded});
        return print_reply("", &own, &etcdctl_json::lease_reply(lease.header, theirs));
    }
    if lease.granted_ttl == 0 && lease.ttl == -1 {
        return print(format_args!("lease {id} already expired"));
    }

    let times = format!("lease {id} granted with TTL({}s), remaining({}s)", lease.granted_ttl, lease.ttl);
    if !lists_keys {
        return print(times);
    }
    let keys: Vec<&[u8]> = lease.keys.iter().map(|key| &key[..]).collect();
    print_stored(&[times.as_bytes(), b", attached keys([", &keys.join(&b' '), b"])"].concat())
}

async fn list(client: &Client) -> Result<(), CommandError> {
    let all: pb::LeaseLeasesResponse = client.ask("/etcdserverpb.Lease/LeaseLeases", pb::LeaseLeasesRequest {}).await?;
    let ids: String = all.leases.iter().map(|lease| format!("\n{}", HexLeaseId(lease.id))).collect();
    let own = Value::from_iter(all.leases.iter().map(|lease| json!({"id": HexLeaseId(lease.id).to_string()})));
    let theirs = Value::from_iter(all.leases.iter().map(|lease| json!({"id": lease.id})));
    print_reply(
        format_args!("found {} leases{ids}", all.leases.len()),
        &json!({"leases": own}),
        &etcdctl_json::lease_reply(all.header, json!({"leases": theirs})),
    )
}

/// Each renewal is a stream of its own.
async fn renew(client: &Client, id: HexLeaseId) -> Result<pb::LeaseKeepAliveResponse, Status> {
    client.ask("/etcdserverpb.Lease/LeaseKeepAlive", pb::LeaseKeepAliveRequest { id: id.0 }).await
}

fn print_renewal(renewal: &pb::LeaseKeepAliveResponse) -> Result<(), CommandError> {
    let id = HexLeaseId(renewal.id);
    print_reply(
        format_args!("lease {id} keepalived with TTL({})", renewal.ttl),
        &json!({"id": id.to_string(), "ttl": renewal.ttl}),
        &etcdctl_json::lease_reply(renewal.header, json!({"ID": renewal.id, "TTL": renewal.ttl})),
    )
}

async fn renew_once(client: &Client, id: HexLeaseId) -> Result<(), CommandError> {
    let renewal = renew(client, id).await?;
    if renewal.ttl <= 0 {
        return Err(status::of(&storage::Error::LeaseNotFound(storage::LeaseId(id.0))).into());
    }
    print_renewal(&renewal)
}

async fn keep_alive(client: &mut Client, id: HexLeaseId) -> Result<(), CommandError> {
    let (mut sent, mut renewal) =
        renew_through_outage(client, id, timeouts::command().unwrap_or(RENEWAL_TIMEOUT)).await?;
    // From here on, the TTL limits an outage.
    client.outage_max = Duration::MAX;

    while renewal.ttl > 0 {
        print_renewal(&renewal)?;
        let ttl = Duration::from_secs(renewal.ttl.unsigned_abs());
        let interval = ttl / RENEWALS_PER_TTL;
        sleep_until(sent + interval).await;

        // A silent member must not use up the lease's time.
        let answer_timeout = interval.clamp(Duration::from_secs(1), RENEWAL_TIMEOUT);
        let Ok(renewed) = timeout_at(sent + ttl, renew_through_outage(client, id, answer_timeout)).await else {
            note(format_args!("no renewal was answered within the TTL of {} seconds", renewal.ttl));
            break;
        };
        (sent, renewal) = renewed?;
    }
    print(format_args!("lease {id} expired or revoked."))
}

/// The first renewal that is answered, and when it was sent.
async fn renew_through_outage(
    client: &mut Client,
    id: HexLeaseId,
    answer_timeout: Duration,
) -> Result<(Instant, pb::LeaseKeepAliveResponse), CommandError> {
    loop {
        let sent = Instant::now();
        match client::within(answer_timeout, renew(client, id)).await {
            Ok(renewal) => {
                client.record_answer(renewal.header.as_ref())?;
                return Ok((sent, renewal));
            }
            Err(refusal) => client.recover(refusal).await?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_is_read_as_it_is_printed() {
        let mut rng = kit::Rng::new(kit::seed());
        let random = (0..1000).map(|_| i64::MAX.wrapping_mul(rng.below(1 << 30) as i64) >> rng.below(64));
        for id in random.chain([0, -1, i64::MIN, i64::MAX]).map(HexLeaseId) {
            assert_eq!(id.to_string().parse().ok(), Some(id));
            assert_eq!(format!("{:x}", id.0).parse().ok(), Some(id));
        }
    }
}
