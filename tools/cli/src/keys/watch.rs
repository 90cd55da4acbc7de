//! `sternpost watch`: prints each change once and in order, also across reconnections.

use std::convert::Infallible;
use std::time::Duration;

use clap::Args;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message;
use rpc_wire::pb::etcdserverpb::watch_request::RequestUnion;
use rpc_wire::pb::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use rpc_wire::pb::mvccpb::event::EventType;
use rpc_wire::pb::mvccpb::{Event, KeyValue};
use rpc_wire::status;
use serde_json::json;

use super::json::KeyJson;
use super::output::{self, KeyPrinter, Shown};
use super::range::{RangeArgs, WireRange};
use super::{KeyFlags, program};
use crate::arguments::natural;
use crate::client::{self, Client, Resumption};
use crate::console::{self, OutputStyle};
use crate::error::CommandError;
use crate::etcdctl_json;

/// A quiet watch asks for the revision this often, so that it can resume above a later compaction.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

const HELP: &str =
    "After a lost connection or leader the watch resumes at any of the endpoints, and prints each change once.
The exit code is 1 if no server answers for 60 seconds, or if a change was compacted before it was printed.

COMMAND runs after each change, without a shell. If it fails, the watch exits with 1.
As in etcdctl, it gets ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE in double quotes, and the store's revision
in ETCD_WATCH_REVISION. ETCD_WATCH_MOD_REVISION has the revision of the change.";

#[derive(Args)]
#[command(after_help = HELP, override_usage = "sternpost watch [OPTIONS] <KEY> [RANGE_END] [-- <COMMAND>...]")]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    keys: RangeArgs,
    /// Begin at this revision [default: the next one]
    #[arg(long, value_name = "N", value_parser = natural())]
    rev: Option<i64>,
    /// Print the previous key and value too
    #[arg(long)]
    prev_kv: bool,
    #[command(flatten)]
    common: KeyFlags,
    /// The words behind `--`.
    #[arg(skip)]
    pub(crate) program: Vec<String>,
}

pub(crate) fn run(args: &WatchArgs) -> Result<(), CommandError> {
    let mut watch = ResumingWatch {
        keys: WireRange::of(&args.keys),
        prev_kv: args.prev_kv,
        printer: KeyPrinter::new(),
        program: args.program.clone(),
        position: Resumption::at(args.rev.unwrap_or_default()),
        newest_seen: None,
    };

    client::run(&args.common.connection, async |client| {
        tokio::select! {
            failure = watch.follow(client) => Err(failure),
            closed = output::closed_pipe() => Err(closed),
        }
    })
}

struct ResumingWatch {
    keys: WireRange,
    prev_kv: bool,
    printer: KeyPrinter,
    program: Vec<String>,
    /// At revision 0 until the server has named its own.
    position: Resumption,
    /// The highest revision that a server has reported; `None` until a watch was created.
    newest_seen: Option<i64>,
}

impl ResumingWatch {
    async fn follow(&mut self, client: &mut Client) -> CommandError {
        loop {
            let Err(end) = self.print_stream(client).await;
            if let Err(error) = self.position.resume(client, end).await {
                return error;
            }
        }
    }

    async fn print_stream(&mut self, client: &mut Client) -> Result<Infallible, CommandError> {
        let mut responses = client::in_time(client.watch(|| self.requests())).await?;
        loop {
            let response = responses.try_next().await?.ok_or_else(status::stopped)?;
            if response.canceled {
                return Err(self.cancellation(&response));
            }

            let revision = response.header.as_ref().map_or(0, |header| header.revision);
            if response.created {
                self.check_same_store(client, revision).await?;
                client.record_answer(response.header.as_ref())?;
                if self.position.revision() == 0 {
                    self.position.complete(revision);
                }
            } else if response.events.is_empty() {
                self.position.complete(revision);
            } else {
                self.handle_events(response, revision).await?;
            }
            self.newest_seen = self.newest_seen.max(Some(revision));
        }
    }

    fn requests(&self) -> impl Stream<Item = WatchRequest> + Send + use<> {
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: self.keys.key.clone(),
            range_end: self.keys.end.clone(),
            start_revision: self.position.revision(),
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
    async fn check_same_store(&self, client: &Client, revision: i64) -> Result<(), CommandError> {
        let Some(seen) = self.newest_seen.filter(|seen| revision < *seen) else { return Ok(()) };
        let read = RangeRequest { key: self.keys.key.clone(), count_only: true, ..RangeRequest::default() };
        let answer = client.read(read).await?;

        let now = answer.header.map_or(0, |header| header.revision);
        if now < seen { Err(CommandError::WentBack { seen, now }) } else { Ok(()) }
    }

    fn cancellation(&self, response: &WatchResponse) -> CommandError {
        if response.compact_revision > 0 {
            let compacted = response.compact_revision;
            return CommandError::WatchCompacted { needed: self.position.revision(), compacted };
        }

        CommandError::WatchCanceled(objects::escaped_line(&response.cancel_reason))
    }

    async fn handle_events(&mut self, response: WatchResponse, revision: i64) -> Result<(), CommandError> {
        let mut printed = Vec::new();
        let mut for_etcdctl = Vec::new();
        for encoded in response.events {
            let mut event = Event::decode(encoded)?;
            let stored = event.kv.take().unwrap_or_default();
            if self.position.is_new(stored.mod_revision) {
                if console::style() == OutputStyle::EtcdctlJson {
                    let previous = event.prev_kv.as_ref().map(etcdctl_json::key_value);
                    let fields =
                        json!({"type": event.r#type, "kv": etcdctl_json::key_value(&stored), "prev_kv": previous});
                    for_etcdctl.push(etcdctl_json::message(fields));
                } else {
                    self.print_event(event.r#type(), &stored, event.prev_kv.as_ref())?;
                }
                printed.push((event.r#type(), stored));
            }
        }

        if !for_etcdctl.is_empty() {
            let whole = json!({
            "Header": etcdctl_json::header(response.header),
            "Events": for_etcdctl,
            "CompactRevision": 0,
            "Canceled": false,
            "Created": false,
            "CancelReason": "",
            });
            self.printer.line(whole.to_string())?;
        }
        if !response.fragment {
            self.position.complete(self.position.revision());
        }
        self.printer.flush()?;

        for (kind, stored) in printed {
            program::run(&self.program, kind, &stored, revision).await?;
        }
        Ok(())
    }

    fn print_event(
        &mut self,
        kind: EventType,
        stored: &KeyValue,
        previous: Option<&KeyValue>,
    ) -> Result<(), CommandError> {
        if !console::prints_json() {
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
