//! The service `sternpost.v1.History`. Each chunk of an answer has its own view, and its permission is checked again.

mod chunks;
mod level;
mod skip_scan;
mod values;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use rpc_state::replica::DATING_ERROR_MAX;
use rpc_wire::pb::sternpost::v1 as pb;
use rpc_wire::pb::sternpost::v1::history_server::History;
use rpc_wire::pb::sternpost::v1::resolve_request::When;
use rpc_wire::{message_stream, status};
use storage::{Error, HistoryView, KeyRange, Keyspace, RangeEnd, ReadPermit, Revision, RevisionBump};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::call::Call;
use crate::context::{Answered, Context};
pub(crate) use chunks::KeyFilter;
use chunks::{ChangeChunks, KeyWalk, VersionWalk, WalkKind};
use values::OnUnreadable;

type ChangeStream = BoxStream<'static, Result<pb::Changes, Status>>;

/// No store reaches this revision. A slip in a file must not use up the numbers that JSON can carry exactly.
const BUMP_REVISION_END: i64 = 1_000_000_000_000_000;

/// Reads and forgets old versions.
#[derive(Clone, Debug)]
pub struct HistoryService(pub Arc<Context>);

#[tonic::async_trait]
impl History for HistoryService {
    type VersionsStream = ChangeStream;
    type RangeStream = ChangeStream;
    type DifferencesStream = ChangeStream;

    async fn resolve(&self, request: Request<pb::ResolveRequest>) -> Answered<pb::ResolveResponse> {
        let (call, (keys, request)) = self.0.begin(request).await?;
        let range = keys.map(|keys| keys.range);
        if let Some(range) = &range {
            call.check(|rights| rights.check_read(range))?;
        }

        let now_ms = self.0.keyspace.server().wall_ms();
        let pb::ResolveRequest { when, at_least_floor, .. } = request;
        // A caller that asks for no gaps must not be led below one.
        let view_of = if range.is_some() { uneven_history } else { Keyspace::history };
        let read = self.read_in(view_of, move |view, permit| match undated(view, &request, now_ms)? {
            Some(refusal) => Ok(Err(refusal)),
            None => resolve(view, &request, range.as_ref(), now_ms, permit).map(Ok),
        });
        let mut resolved = read.await??;

        resolved.replica = self.0.config.state.replica_status();
        // A listing may begin at such a time, because it shows no state.
        if let (Some(asked), Some(replica)) = (resolved.asked, self.0.replica())
            && matches!(when, Some(When::TimeMs(_) | When::AgoMs(1..)))
            && !at_least_floor
            && Duration::from_millis(now_ms.saturating_sub(asked.time_ms)) + DATING_ERROR_MAX
                < replica.unconfirmed_for()
            && asked.revision == resolved.now.unwrap_or_default().revision
        {
            return Err(status::after_last_contact(asked.revision));
        }
        if let (Some(asked), Some(replica)) = (&mut resolved.asked, &resolved.replica)
            && let Some(hole) = replica.holes.iter().find(|hole| (hole.first..hole.last).contains(&asked.revision))
        {
            // No true state lies inside a hole. At such a time the replica was copying, and knew only the state before.
            match when {
                Some(When::Revision(_)) if at_least_floor => {}
                Some(When::Revision(_)) => return Err(status::in_hole(*hole)),
                _ => asked.revision = hole.first - 1,
            }
        }
        Ok(Response::new(resolved))
    }

    async fn versions(&self, request: Request<pb::VersionsRequest>) -> Answered<ChangeStream> {
        let (call, (keys, request)) = self.0.begin(request).await?;
        let walk = VersionWalk::new(&request, self.revision(request.upto)).with_holes(self.holes());
        self.stream(&call, keys, walk).await
    }

    async fn range(&self, request: Request<pb::RangeRequest>) -> Answered<ChangeStream> {
        let (call, (keys, request)) = self.0.begin(request).await?;
        let pb::RangeRequest { revision, keys_only, with_deleted, marks_not_kept, limit, .. } = request;
        let kind =
            WalkKind::Range { keys_only, with_deleted, on_unreadable: OnUnreadable::asked(false, marks_not_kept) };
        let walk = KeyWalk::new(&keys, self.revision(revision), kind).with_limit(limit);
        self.stream(&call, keys, walk).await
    }

    async fn differences(&self, request: Request<pb::DifferencesRequest>) -> Answered<ChangeStream> {
        let (call, (keys, request)) = self.0.begin(request).await?;
        let [from, to] = [request.from, request.to].map(|asked| self.revision(asked));
        let walk = KeyWalk::new(
            &keys,
            from.max(to),
            WalkKind::Differences {
                older: from.min(to),
                backwards: from > to,
                living_only: request.living_only,
                on_unreadable: OnUnreadable::asked(request.marks_corrupt, request.marks_not_kept),
            },
        );
        self.stream(&call, keys, walk).await
    }

    async fn level(&self, request: Request<pb::LevelRequest>) -> Answered<pb::LevelResponse> {
        let (call, request) = self.0.begin(request).await?;
        let _reservation = call.reserve_reply().await;
        let range = level::below(&request.prefix);
        let read = self.read_in(Keyspace::history, move |view, permit| level::names(view, &request, permit));
        call.read(|rights| rights.check_read(&range), read).await.map(Response::new)
    }

    async fn forget(&self, request: Request<pb::ForgetRequest>) -> Answered<pb::ForgetResponse> {
        let (call, (range, _)) = self.0.begin(request).await?;
        call.check(|rights| rights.check_read(&range))?;
        call.audit(|facts| facts.range("forget", &range));

        let (last, range) = self.read(|view, permit| Ok((view.last_replaced(&range, permit)?, range))).await?;
        let keyspace = &self.0.keyspace;
        let compacted = last.filter(|last| *last > keyspace.status().compacted).unwrap_or_default().0;
        if compacted > 0 && keyspace.server().is_replica() {
            return Err(status::not_compacted_in_source(compacted));
        }
        let upto = last.unwrap_or(Revision(-1));
        let prelude = call.prepare_compaction(upto, true).await?.unwrap_or_default();
        let begins = call.write(|keyspace| keyspace.forget(range, upto, prelude)).await?;
        call.audit(|facts| facts.revision = Some(keyspace.revision()));
        info!(revision = %begins, "forgot the old versions of a range");

        // Also without a version here: free pages and the WAL outlive a compaction, and another member may keep more.
        let remains = self.0.config.node.erase(&self.0.config.state).await;
        if !remains.is_empty() {
            return Err(status::not_erased(&remains));
        }
        let is_backed_up = self.0.config.state.backup.status().is_some();
        Ok(Response::new(pb::ForgetResponse { had_versions: last.is_some(), compacted, erased: true, is_backed_up }))
    }

    async fn bump(&self, request: Request<pb::BumpRequest>) -> Answered<pb::BumpResponse> {
        let (call, (seen, request)) = self.0.begin(request).await?;
        let from = self.0.keyspace.revision();
        let mut reply = pb::BumpResponse { revision: from.0, ..pb::BumpResponse::default() };
        if !(from.0..BUMP_REVISION_END).contains(&seen.0) {
            return Ok(Response::new(reply));
        }

        let now_ms = self.0.keyspace.server().wall_ms();
        let bump = match RevisionBump::behind_clock(seen, now_ms) {
            Ok(bump) => bump,
            Err(ahead) => {
                reply.ahead_ms = ahead.as_millis().try_into().unwrap_or(u64::MAX);
                if !request.force {
                    return Ok(Response::new(reply));
                }
                RevisionBump::forced(seen, now_ms)
            }
        };

        reply.revision = call.write(|keyspace| keyspace.bump_revision(bump)).await?.0;
        info!(%from, to = reply.revision, "raised the revision for keys from another store");
        Ok(Response::new(reply))
    }
}

impl HistoryService {
    fn holes(&self) -> Vec<pb::Hole> {
        self.0.config.state.replica_status().map(|replica| replica.holes).unwrap_or_default()
    }

    fn revision(&self, asked: i64) -> Revision {
        if asked == 0 { self.0.keyspace.revision() } else { Revision(asked) }
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&HistoryView, &dyn ReadPermit) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Status> {
        self.read_in(uneven_history, read).await
    }

    async fn read_in<T: Send + 'static>(
        &self,
        view_of: fn(&Keyspace) -> HistoryView,
        read: impl FnOnce(&HistoryView, &dyn ReadPermit) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Status> {
        let reading = self.0.read_blocking(move |context, permit| {
            let view = view_of(&context.keyspace);
            match read(&view, permit) {
                Err(Error::Compacted { asked, .. }) if asked >= view.oldest_retained().0 => {
                    Err(status::value_not_kept().into())
                }
                Err(Error::Compacted { .. }) => {
                    Err(status::below_oldest_retained(moment(&view, view.oldest_retained())?).into())
                }
                other => Ok(other?),
            }
        });
        reading.await
    }

    /// Streams the changes that `walk` finds, if the caller may read the keys.
    async fn stream(&self, call: &Call, keys: KeyFilter, walk: impl ChangeChunks) -> Answered<ChangeStream> {
        call.check(|rights| rights.check_read(&keys.range))?;

        let range = keys.range.clone();
        let chunks = stream::try_unfold((self.clone(), keys, walk), |(service, keys, mut walk)| async move {
            let holes = service.holes();
            let read = service.read(move |view, permit| {
                let evicted = view.gaps(&keys.range).filter(|gap| gap.is_evicted());
                let lacks_busy_below = evicted.map(|gap| gap.begins.0).max().unwrap_or(0);
                let mut changes = walk.next(view, &keys, permit)?;
                let is_by_undo = view.undo_test()?;
                for change in changes.iter_mut().flatten() {
                    let Some(pb::Moment { revision, .. }) = change.moment else { continue };
                    change.is_by_undo = is_by_undo(Revision(revision));
                    change.is_in_hole = holes.iter().any(|hole| (hole.first..=hole.last).contains(&revision));
                }
                let chunk = changes.map(|changes| pb::Changes { changes, lacks_busy_below });
                Ok((chunk, keys, walk))
            });
            let (chunk, keys, walk) = read.await?;
            Ok(chunk.map(|chunk| (chunk, (service, keys, walk))))
        });
        Ok(message_stream::reply(call.stream(range, chunks).await.boxed()))
    }
}

fn moment(view: &HistoryView, revision: Revision) -> Result<pb::Moment, Error> {
    Ok(pb::Moment { revision: revision.0, time_ms: view.time_of(revision)?.unwrap_or(0) })
}

/// The refusal of a time in an undated stretch. Below the oldest retained revision, that makes no difference.
fn undated(view: &HistoryView, request: &pb::ResolveRequest, now_ms: u64) -> Result<Option<Status>, Error> {
    let time_ms = match request.when {
        Some(When::TimeMs(time_ms)) if time_ms < now_ms => time_ms,
        Some(When::AgoMs(ago_ms @ 1..)) => now_ms.saturating_sub(ago_ms),
        _ => return Ok(None),
    };

    let around = view.undated_at(time_ms)?.filter(|around| *around.end() > view.oldest_retained());
    Ok(around.map(|around| status::undated(view.oldest_retained().max(*around.start()).0, around.end().0)))
}

fn resolve(
    view: &HistoryView,
    request: &pb::ResolveRequest,
    range: Option<&KeyRange>,
    now_ms: u64,
    permit: &dyn ReadPermit,
) -> Result<pb::ResolveResponse, Error> {
    let oldest_retained = moment(view, view.oldest_retained())?;
    let now = pb::Moment { revision: view.current().0, time_ms: now_ms };
    let at =
        |time_ms| view.revision_at(time_ms).map(|found| pb::Moment { revision: found.unwrap_or_default().0, time_ms });
    let asked = match request.when {
        Some(When::Revision(revision)) => moment(view, Revision(revision))?,
        Some(When::TimeMs(time_ms)) if time_ms < now.time_ms => at(time_ms)?,
        Some(When::AgoMs(ago_ms @ 1..)) => at(now.time_ms.saturating_sub(ago_ms))?,
        _ => now,
    };
    let asked =
        if request.at_least_floor && asked.revision < oldest_retained.revision { oldest_retained } else { asked };
    view.check(Revision(asked.revision))?;
    // A gap may begin at a key that the caller must not see.
    let gaps = range.into_iter().flat_map(|range| {
        view.gaps(range).map(|gap| {
            Ok(pb::Gap {
                key: gap.range.start.bytes().max(range.start.bytes()).clone(),
                is_single_key: gap.range.end == RangeEnd::SingleKey || range.end == RangeEnd::SingleKey,
                begins: gap.begins.0,
                is_busy: gap.is_evicted(),
                keeps_deletions: gap.keeps_deletions(),
                begins_ms: if gap.is_evicted() { moment(view, gap.begins)?.time_ms } else { 0 },
                is_of_other_keys: false,
            })
        })
    });
    let mut gaps: Vec<pb::Gap> = gaps.collect::<Result<_, Error>>()?;
    if let Some(range) = range
        && let begins = view.dropped_below(range, permit)?
        && begins > view.oldest_retained()
    {
        gaps.push(pb::Gap {
            key: range.start.bytes().clone(),
            is_single_key: range.end == RangeEnd::SingleKey,
            begins: begins.0,
            is_of_other_keys: true,
            ..pb::Gap::default()
        });
    }

    let (bytes, bytes_max) = view.bytes();
    Ok(pb::ResolveResponse {
        asked: Some(asked),
        floor: Some(oldest_retained),
        now: Some(now),
        gaps,
        bytes,
        bytes_max,
        quiet_floor: Some(moment(view, view.oldest_retained_if_quiet())?),
        replica: None,
    })
}

fn uneven_history(keyspace: &Keyspace) -> HistoryView {
    keyspace.server().uneven_history()
}
