//! Finds members and problems with the etcd API alone, for an etcd.

use futures_util::future::join_all;
use rpc_wire::pb::etcdserverpb::{Member, StatusResponse};
use tools_undo::pb;
use tools_undo::pb::overview_member::State;

use super::{alarms, grave};
use crate::client::Client;
use crate::error::CommandError;
use crate::maintenance::is_nearly_full;

const FREE_SPACE: &str = "Delete keys, and run `sternpost compact`. On etcd, then run `sternpost defrag --cluster`";

/// Asks each other member at its client URLs. `status` is that of the client's endpoint.
pub(super) async fn overview(client: &Client, status: &StatusResponse) -> Result<pb::OverviewResponse, CommandError> {
    let listed = client.members().await?;
    let asked = status.header.as_ref().map_or(0, |header| header.member_id);
    let answers = listed.members.iter().map(|member| async move {
        if member.id == asked { Ok(status.clone()) } else { client.reach(member).await.map(|(_, status)| status) }
    });
    let answers = join_all(answers).await;

    let mut overview = pb::OverviewResponse { problems: of_store(status), ..pb::OverviewResponse::default() };
    for (member, answer) in listed.members.iter().zip(answers) {
        let mut row = row(member, answer.as_ref().ok(), status.leader);
        let trouble = match answer {
            // It runs, but takes no login.
            Err(CommandError::LoginAtLearner(_)) if member.is_learner => {
                row.state = State::Up.into();
                None
            }
            Err(error) => Some(("does not answer", format!("The last call: {error}."))),
            Ok(reported) if reported.leader == 0 && status.leader != 0 => {
                Some(("has no leader", "Check its link to the leader.".to_owned()))
            }
            Ok(_) => None,
        };
        if let Some((what, advice)) = trouble {
            overview.problems.push(mild(format!("{} {what}", row.name), advice));
        }
        overview.members.push(row);
    }
    Ok(overview)
}

fn mild(headline: String, advice: String) -> pb::OverviewProblem {
    pb::OverviewProblem { is_grave: false, headline, advice }
}

fn of_store(status: &StatusResponse) -> Vec<pb::OverviewProblem> {
    let mut problems = Vec::new();
    if status.leader == 0 {
        problems.push(grave("no leader", "Reads and writes wait for an election. Start the other members."));
    }

    let alarms = alarms(status);
    for kind in &alarms {
        let advice = match *kind {
            "NOSPACE" => format!("Puts are refused. {FREE_SPACE} and `sternpost alarm disarm`."),
            _ => "The logs of the members name the cause.".to_owned(),
        };
        problems.push(grave(format!("alarm {kind}"), advice));
    }

    if !alarms.contains(&"NOSPACE") && is_nearly_full(status) {
        problems.push(mild("nearly full".to_owned(), format!("{FREE_SPACE}.")));
    }
    problems
}

fn row(member: &Member, reported: Option<&StatusResponse>, leader: u64) -> pb::OverviewMember {
    let has_started = !member.name.is_empty();
    let state = match reported {
        Some(reported) if reported.leader == 0 => State::Troubled,
        Some(_) => State::Up,
        None if has_started => State::Down,
        None => State::Unstarted,
    };

    let reported = reported.cloned().unwrap_or_default();
    pb::OverviewMember {
        id: member.id,
        name: if has_started { member.name.clone() } else { format!("{:x}", member.id) },
        urls: if has_started { member.client_ur_ls.clone() } else { member.peer_ur_ls.clone() },
        is_leader: member.id == leader,
        is_learner: member.is_learner,
        state: state.into(),
        version: reported.version,
        revision: reported.header.unwrap_or_default().revision,
        used_bytes: reported.db_size_in_use.unsigned_abs(),
        ..pb::OverviewMember::default()
    }
}
