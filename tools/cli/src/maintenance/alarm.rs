//! `sternpost alarm`: lists and clears alarms.

use clap::{Args, Subcommand};
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rpc_wire::pb::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse};

use crate::arguments::PlainOutput;
use crate::client::{self, Client, Connection};
use crate::console::print;
use crate::error::CommandError;

const CALL: &str = "/etcdserverpb.Maintenance/Alarm";

#[derive(Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(crate) struct AlarmArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: PlainOutput,
    #[command(subcommand)]
    command: AlarmCommand,
}

#[derive(Subcommand)]
enum AlarmCommand {
    /// Print the raised alarms
    List,
    /// Clear all alarms, and print them; the exit code is 1 if one stays raised
    Disarm,
}

pub(crate) fn run(args: &AlarmArgs) -> Result<(), CommandError> {
    client::run(&args.connection, async |client| match args.command {
        AlarmCommand::List => raised(client).await?.iter().try_for_each(|alarm| print(line(alarm))),
        AlarmCommand::Disarm => disarm(client).await,
    })
}

async fn raised(client: &Client) -> Result<Vec<AlarmMember>, CommandError> {
    let reply: AlarmResponse = client.ask(CALL, AlarmRequest::default()).await?;
    Ok(reply.alarms)
}

async fn disarm(client: &Client) -> Result<(), CommandError> {
    for AlarmMember { member_id, alarm } in raised(client).await? {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        let cleared: AlarmResponse = client.change(CALL, request).await?;
        cleared.alarms.iter().try_for_each(|alarm| print(line(alarm)))?;
    }

    match raised(client).await?.first() {
        Some(alarm) => {
            Err(format!("{} is still raised, because its cause lasts: see `sternpost status`", line(alarm)).into())
        }
        None => Ok(()),
    }
}

/// The text form of protobuf, which leaves a zero out.
fn line(alarm: &AlarmMember) -> String {
    let kind = alarm.alarm().as_str_name();
    match alarm.member_id {
        0 => format!("alarm:{kind}"),
        member => format!("memberID:{member} alarm:{kind}"),
    }
}
