//! `sternpost watch`: prints each change once and in order, also across reconnections.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use clap::{ArgMatches, Command};
use futures_util::{Stream, StreamExt, stream};
use prost::Message;
use rpc_wire::pb::etcdserverpb::watch_request::RequestUnion;
use rpc_wire::pb::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use rpc_wire::pb::mvccpb::event::EventType;
use rpc_wire::pb::mvccpb::{Event, KeyValue};
use rpc_wire::status;
use storage::access::AccessError;
use tonic::Status;

use super::error::KeyError;
use super::json::KeyJson;
use super::output::{self, KeyPrinter, Shown};
use super::range::{self, WireRange};
use super::session::{self, Session};
use super::{command, number, switch};

/// A quiet watch asks for the revision this often, so that it can resume above a later compaction.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The watch fails after this many streams in a row that broke within that interval, even if each was created.
const SHORT_STREAMS_MAX: u32 = 100;

const HELP: &str =
    "After a lost connection or leader the watch resumes at any of the endpoints, and prints each change once.
The exit code is 1 if no server answers for 60 seconds, or if a change was compacted before it was printed.";

pub(crate) fn arguments() -> Command {
    let own = [
        number("rev", "Begin at this revision [default: the next one]"),
        switch("prev-kv", "Print the previous key and value too"),
        output::argument(&["text", "json"]),
    ];
    let keys = range::arguments().into_iter();
    command("watch", keys.chain(own)).about("Print the changes of a key or a range as they happen").after_help(HELP)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), KeyError> {
    let mut watch = ResumingWatch {
        keys: WireRange::of(matches),
        prev_kv: matches.get_flag("prev-kv"),
        prints_json: matches.get_one::<String>("output").is_some_and(|format| format == "json"),
        printer: KeyPrinter::new(),
        position: WatchPosition::at(matches.get_one("rev").copied().unwrap_or_default()),
        newest_seen: None,
    };

    session::run(matches, async |session| {
        tokio::select! {
            failure = watch.follow(session) => Err(failure),
            closed = output::closed_pipe() => Err(closed),
        }
    })
}

/// How far the events are printed. A large revision arrives in fragments, so a stream may break within one.
#[derive(Debug, Default, PartialEq, Eq)]
struct WatchPosition {
    /// The first revision that is not printed completely; 0 until the server has named its own.
    revision: i64,
    printed: usize,
    /// The events of that revision that the current stream has delivered.
    delivered: usize,
}

impl WatchPosition {
    fn at(revision: i64) -> WatchPosition {
        WatchPosition { revision, ..WatchPosition::default() }
    }

    /// Counts an event. False if an earlier stream has delivered it.
    fn is_new(&mut self, revision: i64) -> bool {
        if revision > self.revision {
            *self = WatchPosition::at(revision);
        }

        self.delivered += 1;
        let is_new = self.delivered > self.printed;
        self.printed = self.printed.max(self.delivered);
        is_new
    }

    /// Notes that all events up to a revision have arrived.
    fn complete(&mut self, revision: i64) {
        if revision >= self.revision {
            *self = WatchPosition::at(revision.saturating_add(1));
        }
    }
}

/// Why one stream has ended.
enum StreamEnd {
    /// Another stream may succeed.
    Broken(Status),
    Failed(KeyError),
}

impl From<KeyError> for StreamEnd {
    fn from(error: KeyError) -> StreamEnd {
        StreamEnd::Failed(error)
    }
}

struct ResumingWatch {
    keys: WireRange,
    prev_kv: bool,
    prints_json: bool,
    printer: KeyPrinter,
    position: WatchPosition,
    /// The highest revision that a server has reported; `None` until a watch was created.
    newest_seen: Option<i64>,
}

impl ResumingWatch {
    async fn follow(&mut self, session: &mut Session<'_>) -> KeyError {
        let mut short_streams = 0;
        loop {
            let begun = Instant::now();
            let Err(end) = self.print_stream(session).await;
            short_streams = if begun.elapsed() < PROGRESS_INTERVAL { short_streams + 1 } else { 0 };

            let resumed = match end {
                StreamEnd::Broken(refusal) if short_streams >= SHORT_STREAMS_MAX => Err(session.failure(refusal)),
                StreamEnd::Broken(refusal) => session.reconnect(refusal).await,
                StreamEnd::Failed(error) => Err(error),
            };
            if let Err(error) = resumed {
                return error;
            }
        }
    }

    async fn print_stream(&mut self, session: &mut Session<'_>) -> Result<Infallible, StreamEnd> {
        self.position.delivered = 0;
        let opened = session::in_time(session.client.watch(self.requests())).await;
        let mut responses = opened.map_err(|refusal| self.end_after(session, refusal))?;

        loop {
            let received = responses.message().await.and_then(|response| response.ok_or_else(status::stopped));
            let response = received.map_err(|refusal| self.end_after(session, refusal))?;
            if response.canceled {
                return Err(self.end_after_cancel(session, &response));
            }

            let revision = response.header.as_ref().map_or(0, |header| header.revision);
            if response.created {
                self.check_same_store(session, revision).await?;
                session.note_answer(response.header.as_ref())?;
                if self.position.revision == 0 {
                    self.position.complete(revision);
                }
            } else if response.events.is_empty() {
                self.position.complete(revision);
            } else {
                self.print_events(response)?;
            }
            self.newest_seen = self.newest_seen.max(Some(revision));
        }
    }

    fn requests(&self) -> impl Stream<Item = WatchRequest> + Send + use<> {
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: self.keys.key.clone(),
            range_end: self.keys.end.clone(),
            start_revision: self.position.revision,
            prev_kv: self.prev_kv,
            fragment: true,
            ..WatchCreateRequest::default()
        });
        let progress = stream::repeat(()).then(|()| async {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            RequestUnion::ProgressRequest(WatchProgressRequest {})
        });

        stream::iter([create]).chain(progress).map(|request| WatchRequest { request_union: Some(request) })
    }

    /// A watch above the revision of a restored store would stay silent. A follower may just lag, so a quorum read decides.
    async fn check_same_store(&self, session: &Session<'_>, revision: i64) -> Result<(), StreamEnd> {
        let Some(seen) = self.newest_seen.filter(|seen| revision < *seen) else { return Ok(()) };
        let read = RangeRequest { key: self.keys.key.clone(), count_only: true, ..RangeRequest::default() };
        let answer = session.range(read).await.map_err(|refusal| self.end_after(session, refusal))?;

        let now = answer.header.map_or(0, |header| header.revision);
        if now < seen { Err(KeyError::WentBack { seen, now }.into()) } else { Ok(()) }
    }

    fn end_after(&self, session: &Session<'_>, refusal: Status) -> StreamEnd {
        // A reconnection logs in again, which helps only if the login has worked before.
        let needs_login = status::asks_for_login(&refusal) && self.newest_seen.is_some();
        if status::is_passing(&refusal) || needs_login {
            StreamEnd::Broken(refusal)
        } else {
            session.failure(refusal).into()
        }
    }

    fn end_after_cancel(&self, session: &Session<'_>, response: &WatchResponse) -> StreamEnd {
        if response.compact_revision > 0 {
            let compacted = response.compact_revision;
            return KeyError::WatchCompacted { needed: self.position.revision, compacted }.into();
        }

        let reason = &response.cancel_reason;
        let known = [AccessError::UserEmpty, AccessError::LoginVoid, AccessError::OldRevision, AccessError::Denied];
        match known.into_iter().find(|error| status::refused_watch(*error) == *reason) {
            Some(error) => self.end_after(session, status::refused(error)),
            None => KeyError::WatchCanceled(objects::escaped_line(reason)).into(),
        }
    }

    fn print_events(&mut self, response: WatchResponse) -> Result<(), KeyError> {
        for encoded in response.events {
            let mut event = Event::decode(encoded)?;
            let stored = event.kv.take().unwrap_or_default();
            if self.position.is_new(stored.mod_revision) {
                self.print_event(event.r#type(), &stored, event.prev_kv.as_ref())?;
            }
        }

        if !response.fragment {
            self.position.complete(self.position.revision);
        }
        self.printer.flush()
    }

    fn print_event(&mut self, kind: EventType, stored: &KeyValue, previous: Option<&KeyValue>) -> Result<(), KeyError> {
        if !self.prints_json {
            self.printer.line(kind.as_str_name())?;
            return previous.into_iter().chain([stored]).try_for_each(|version| self.printer.key_and_value(version));
        }

        let shown = if kind == EventType::Put { Shown::KeysAndValues } else { Shown::KeysOnly };
        let mut object = KeyJson::of(stored, shown);
        object.insert("type", kind.as_str_name());
        if let Some(previous) = previous {
            object.insert_object("prev_kv", &KeyJson::of(previous, Shown::KeysAndValues));
        }
        self.printer.line(object.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_resumes_within_a_revision_skips_the_printed_events() {
        let mut position = WatchPosition::at(5);
        assert_eq!([6, 7, 7].map(|revision| position.is_new(revision)), [true; 3]);

        position.delivered = 0;
        assert_eq!(position.revision, 7);
        assert_eq!([7, 7, 7, 8].map(|revision| position.is_new(revision)), [false, false, true, true]);
    }

    #[test]
    fn progress_never_moves_a_watch_back() {
        let mut position = WatchPosition::at(9);
        position.complete(4);
        assert_eq!(position, WatchPosition::at(9));

        position.complete(12);
        assert_eq!(position, WatchPosition::at(13));
    }
}
