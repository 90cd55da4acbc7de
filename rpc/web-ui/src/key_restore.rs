//! Plans and writes the restore of one key.

use bytes::Bytes;
use rpc_history_client::when::When;
use rpc_history_client::{Dependents, PastClient, PastError, UndoKind, UndoPlan, UndoScope, pb};
use serde_json::{Value, json};

use super::namespace_restore::with_next_step;
use super::restore_outcome::outcome;
use super::values::{fields, selection};
use super::work::PageTurn;

pub(super) async fn restore(
    client: PastClient,
    turn: PageTurn,
    veiled: bool,
    key: Bytes,
    to: i64,
    shown: Option<i64>,
) -> Result<Value, PastError> {
    let resolved = client.resolve(pb::ResolveRequest { when: shown.map(When::Revision), ..Default::default() }).await?;
    let now = resolved.asked.unwrap_or_default().revision;
    let mut needed = 0;
    for revision in [to, now] {
        let value = client.get(key.clone(), revision).await?.unwrap_or_default().value;
        let too_large = || "this value is too large for the web UI: `sternpost undo` restores it".to_owned();
        needed += turn.price(&value).ok_or_else(too_large)?;
    }
    let reserved = turn.reserve(needed)?;
    let dependents = Dependents::Unchecked;
    let scope = UndoScope {
        selection: selection(key),
        kind: UndoKind::Moment,
        to,
        now,
        changed: true,
        delete_new: false,
        dependents,
        force: false,
    };
    let selection = scope.selection.clone();
    let planning = async move {
        let mut plan = UndoPlan::new(&client, &scope).await?;
        let preview = preview(&mut plan, now, veiled)?;
        Ok::<_, PastError>((client, plan, preview, reserved))
    };
    let (client, mut plan, preview, _reserved) = turn.run_waiting(planning).await??;
    if shown.is_some() {
        let revision = plan.write(&client).await.map_err(with_next_step)?;
        outcome(&turn, client, plan, selection, revision).await
    } else {
        Ok(preview)
    }
}

fn preview(plan: &mut UndoPlan, now: i64, veiled: bool) -> Result<Value, PastError> {
    if let Some((key, why)) = plan.lost.first() {
        return Err(why.line(key).into());
    }
    let Some(step) = plan.steps.first() else {
        return Err(plan
            .left_out
            .pop()
            .map_or("restoring this version would change nothing".to_owned(), |(_, why)| format!("left out: {why}"))
            .into());
    };
    let admission = step.replaces_object().then_some("this write passes no admission");
    let warnings: Value =
        plan.warnings.iter().map(|(_, text)| text).chain(&plan.notes).map(String::as_str).chain(admission).collect();
    Ok(json!({"shown": now, "line": step.line(), "fields": fields(&step.fields(), veiled), "warnings": warnings}))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::mpsc;
    use std::thread;

    use tonic::Status;
    use tonic::body::Body;
    use tonic::server::Grpc;
    use tower::service_fn;

    use super::*;
    use rpc_net::memory::Memory;
    use rpc_wire::codec::EtcdCodec;

    /// The answers of a server without keys.
    async fn answer_nothing(call: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        if !call.uri().path().ends_with("/Resolve") {
            return Ok(Status::ok("").into_http());
        }
        let resolve =
            |_: tonic::Request<pb::ResolveRequest>| async { Ok(tonic::Response::new(pb::ResolveResponse::default())) };
        Ok(Grpc::new(EtcdCodec::default()).unary(service_fn(resolve), call).await)
    }

    /// The test's runtime has one thread, which stands for those that serve clients.
    #[tokio::test]
    async fn a_restore_is_planned_off_the_serving_threads() {
        let (planner, planners) = mpsc::channel();
        let client = PastClient::new(service_fn(move |call: http::Request<Body>| {
            // The plan compares the differences where it asks for them.
            if call.uri().path().ends_with("/Differences") {
                planner.send(thread::current().id()).expect("the test waits");
            }
            answer_nothing(call)
        }));
        let budget = Memory::of(64 << 20).requests;
        let turn = PageTurn::wait(&budget, &budget.open()).await.expect("a turn");
        let refusal = restore(client, turn, false, "a".into(), 1, None).await.expect_err("there is no key");
        assert_eq!(refusal.to_string(), "restoring this version would change nothing");
        assert_ne!(planners.try_recv().expect("a plan was made"), thread::current().id());
    }
}
