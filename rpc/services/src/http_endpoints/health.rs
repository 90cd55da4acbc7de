//! `/health`: alarms, then a read.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::response::Response;
use http::{HeaderValue, StatusCode};
use rpc_state::metrics::alarm_name;
use rpc_wire::advice::ADVICE_HEADER;
use storage::AlarmKind;

use super::answer;
use super::checks::timed;
use super::{Query, ServerView};

/// Answers a request.
pub(super) async fn answer(subject: Arc<dyn ServerView>, query: Query) -> Response {
    let counted = Arc::clone(&subject);
    let reason = match timed(move || Ok(wrong(subject.as_ref(), &query))).await {
        Ok(reason) => reason,
        Err(late) => Some(range_error(&late)),
    };
    counted.checks().health(reason.is_none());
    match reason {
        None => answer::text(StatusCode::OK, "text/plain; charset=utf-8", body("true", "")),
        Some(reason) => {
            let mut answer = answer::plain(StatusCode::SERVICE_UNAVAILABLE, body("false", &reason) + "\n");
            if counted.alarms().contains(&AlarmKind::Corrupt)
                && let Some(Ok(advice)) = counted.corruption_advice().map(HeaderValue::try_from)
            {
                answer.headers_mut().insert(ADVICE_HEADER, advice);
            }
            answer
        }
    }
}

/// The reason why the server is unhealthy, if it is.
fn wrong(subject: &dyn ServerView, query: &Query) -> Option<String> {
    let excluded: BTreeSet<&str> = query.values("exclude").collect();
    let raised = subject.alarms().into_iter().map(alarm_name).find(|word| !excluded.contains(word));
    if let Some(word) = raised {
        return Some(format!("ALARM {word}"));
    }
    let serializable = query.values("serializable").next() == Some("true");
    if !serializable && !subject.has_leader() {
        return Some(format!("RAFT NO LEADER{}", subject.stall().map(|why| format!("; {why}")).unwrap_or_default()));
    }
    subject.read(serializable).err().map(|error| range_error(&error))
}

fn range_error(error: &str) -> String {
    format!("RANGE ERROR:{error}")
}

/// `health` is a string in etcd's answer, and so it is here.
fn body(health: &str, reason: &str) -> String {
    let reason = reason.replace(['"', '\\', '\n'], "'");
    format!(r#"{{"health":"{health}","reason":"{reason}"}}"#)
}
