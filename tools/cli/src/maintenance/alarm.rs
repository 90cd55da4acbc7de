//! `sternpost alarm`: lists and clears alarms.

use clap::{Args, Subcommand};
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rpc_wire::pb::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse};
use serde_json::{Value, json};

use crate::client::{self, Client, Connection};
use crate::console::{print, print_reply, prints_json};
use crate::error::CommandError;
use crate::etcdctl_json;

const CALL: &str = "/etcdserverpb.Maintenance/Alarm";

#[derive(Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(crate) struct AlarmArgs {
    #[command(flatten)]
    connection: Connection,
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
        AlarmCommand::List => print_alarms(&raised(client).await?),
        AlarmCommand::Disarm => disarm(client).await,
    })
}

async fn raised(client: &Client) -> Result<AlarmResponse, CommandError> {
    Ok(client.ask(CALL, AlarmRequest::default()).await?)
}

fn print_alarms(reply: &AlarmResponse) -> Result<(), CommandError> {
    let alarms = || reply.alarms.iter();
    if !prints_json() {
        return alarms().try_for_each(|alarm| print(line(alarm)));
    }

    let own =
        alarms().map(|alarm| json!({"member": format!("{:x}", alarm.member_id), "alarm": alarm.alarm().as_str_name()}));
    let theirs =
        alarms().map(|alarm| etcdctl_json::message(json!({"memberID": alarm.member_id, "alarm": alarm.alarm})));
    print_reply(
        "",
        &json!({"alarms": Value::from_iter(own)}),
        &etcdctl_json::reply(reply.header, json!({"alarms": Value::from_iter(theirs)})),
    )
}

async fn disarm(client: &Client) -> Result<(), CommandError> {
    let mut cleared = raised(client).await?;
    for AlarmMember { member_id, alarm } in std::mem::take(&mut cleared.alarms) {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        match client.change(CALL, request).await {
            Ok(AlarmResponse { alarms, .. }) => cleared.alarms.extend(alarms),
            Err(failure) => return print_alarms(&cleared).and(Err(failure)),
        }
    }
    print_alarms(&cleared)?;

    match raised(client).await?.alarms.first() {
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
