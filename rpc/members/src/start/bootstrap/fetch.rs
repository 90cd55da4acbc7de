//! Fetches a snapshot from another member, for a new member and for one that cannot catch up from the log.

use std::time::{Duration, Instant};

use cluster::guards::defect::Defect;
use cluster::guards::last_copy::SnapshotReceiver;
use cluster::{LogPoint, MemberTable};
use rpc_wire::advice::AFTER_CORRUPTION;
use storage::Error;
use storage::dir::DivergedFiles;
use storage::fs::RealFs;
use tracing::{info, warn};

use super::inquiry::{OfOneUrl, PeerAddress, PeerReply, within};
use super::{Bootstrap, OpenRecords};
use crate::protocol::{ClusterReport, LARGE_BYTES, PacketStream, PeerAnswer, PeerQuestion};
use crate::start::progress::StartStage;
use crate::start::restart_order::RestartOrder;
use crate::start_error::StartError;
use crate::transport::dial;
use crate::transport::dial_error::DialError;

/// How long a member without a usable state asks for a snapshot before it gives up, and how long each chunk may take.
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest pause between two fetches.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often the log shows the progress of a snapshot transfer.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after `failures` failures in a row: half an election timeout, doubled for each failure.
fn pause_after(failures: u32, election: Duration) -> Duration {
    (election / 2).saturating_mul(2_u32.saturating_pow(failures)).min(PAUSE_MAX)
}

impl Bootstrap<'_> {
    /// Fetches a snapshot for an existing member that is too far behind, or whose data is defective. If no member sends
    /// one, it still returns `Ok` provided that the member can start from its own files.
    pub(super) fn catch_up(&self, order: &RestartOrder) -> Result<(), StartError> {
        if order.defect != Defect::Behind {
            warn!("{}; this member fetches a snapshot, and keeps its files until that has arrived", order.reason);
        }
        if order.restarts > 1 {
            let pause = order.pause(self.settings.election);
            warn!(restarts = order.restarts, ?pause, "the last fetch did not bring this member back");
            self.pause(pause);
        }
        let time_limit = if self.records.can_go_on()? { Duration::ZERO } else { FETCH_TIMEOUT };
        match self.fetch(self.records.store.table(), &order.heard_urls, time_limit) {
            // Start without the snapshot: the others may need this member's vote. If this member is still behind, the
            // leader will tell it so again.
            Err(StartError::Refused(why)) if self.records.can_go_on()? => warn!("{why}"),
            Err(StartError::Refused(why)) if order.defect == Defect::CorruptFile => {
                return Err(StartError::Refused(format!(
                    "{}; {why}; if no member has healthy data, {AFTER_CORRUPTION}",
                    order.reason
                )));
            }
            fetched => fetched?,
        }
        Ok(())
    }

    /// Fetches a snapshot from any other member. It tries at least once, and retries until `time_limit` is over.
    pub(super) fn fetch(
        &self,
        table: MemberTable,
        heard_urls: &[String],
        time_limit: Duration,
    ) -> Result<(), StartError> {
        let begun = Instant::now();
        let mut known = ClusterReport { id: self.records.own.cluster, leader: None, table };
        let mut failures = 0;
        loop {
            self.progress.enter(StartStage::Inquiring);
            self.survey(&mut known, heard_urls)?;
            let mut sources = self.inquiry().others(&known.table);
            // Ask the leader first, because only the leader can hold back the compaction of the Raft log during the
            // transfer.
            sources.sort_by_key(|source| Some(source.id) != known.leader);
            let mut reasons = Vec::new();
            for source in &sources {
                let from = self.settings.label(&known.table, source.id);
                match self.fetch_from(source, &from)? {
                    Ok(()) => {
                        info!(from, position = %self.records.store.trimmed(), "fetched the state of another member");
                        return Ok(());
                    }
                    Err(why) => reasons.push(format!("member {from}: {why}")),
                }
            }
            let why = if sources.is_empty() { "there is no other member".to_owned() } else { reasons.join("; ") };
            if sources.is_empty() || begun.elapsed() >= time_limit {
                return Err(StartError::Refused(format!("no member sends its state: {why}")));
            }
            let pause = pause_after(failures, self.settings.election);
            warn!(?pause, "no member sends its state: {why}");
            self.pause(pause);
            failures += 1;
        }
    }

    fn pause(&self, pause: Duration) {
        // Count the folders in `diverged/`, which may hold writes that the cluster lacks. Set that metric now, so that
        // its alert fires even if no snapshot ever arrives.
        if let Ok(folders) = DivergedFiles::of(&RealFs, self.dir).list() {
            self.metrics.peers.set_diverged_folders(folders.len());
        }

        self.progress.enter(StartStage::Pausing);
        std::thread::sleep(pause);
    }

    /// Asks the other members, and updates `known` with the leader and the newest table of members. If none reports a
    /// leader, the members may have moved or been replaced. It then also asks at the URLs in `--initial-cluster`, and
    /// at `heard_urls`, which other members gave as their own before this one restarted.
    fn survey(&self, known: &mut ClusterReport, heard_urls: &[String]) -> Result<(), StartError> {
        let inquiry = self.inquiry();
        let others = inquiry.others(&known.table);
        let mut reports = Vec::new();
        for other in &others {
            reports.extend(inquiry.report_of(other)?);
        }
        if reports.iter().all(|report| report.leader.is_none()) {
            let hints = heard_urls.iter().chain(self.settings.listed_others().map(|(_, url)| url));
            reports.extend(hints.flat_map(|url| inquiry.report_at(url)));
        }
        known.leader = None;
        for report in reports {
            if report.id == known.id && report.table.may_follow(&known.table) && !inquiry.is_overruled(&report.table) {
                known.leader = report.leader.or(known.leader);
                known.table = report.table;
            }
        }
        Ok(())
    }

    /// Fetches and installs a snapshot from one URL. `from` is the source's name for log lines. The inner error means
    /// that another source may be tried; the outer error ends the start.
    fn fetch_from(&self, source: &PeerAddress, from: &str) -> Result<OfOneUrl<()>, StartError> {
        if let Some(lack) = self.lack_of_space(source)? {
            return Ok(Err(lack.into()));
        }

        let silence_max = dial::silence_max(self.settings);
        let terms = match self.inquiry().ask(source, &PeerQuestion::Terms, silence_max)? {
            Ok(PeerReply { first: PeerAnswer::Terms(terms), .. }) => terms,
            Ok(other) => return Ok(Err(other.complaint())),
            Err(why) => return Ok(Err(why)),
        };

        let offer = self.inquiry().ask(source, &PeerQuestion::State, silence_max)?.and_then(|mut reply| {
            reply.rest.silence_max = Some(silence_max);
            if matches!(reply.first, PeerAnswer::Listening) {
                reply.first = next_part(&mut reply.rest)?;
            }
            let PeerAnswer::Point(point) = reply.first else { return Err(reply.complaint()) };
            Ok((point, reply.rest))
        });
        let (point, rest) = match offer {
            Ok(offer) => offer,
            Err(why) => return Ok(Err(why)),
        };

        let OpenRecords { directory, store, own, .. } = &*self.records;
        let receiver = SnapshotReceiver { id: own.from, directory, store, fs: &RealFs, dir: self.dir };
        if !receiver.accepts(&point, &terms)? {
            return Ok(Err(DialError::Other("it has no newer state".to_owned())));
        }

        let received = self.receive(receiver, point, rest, from);
        self.metrics.peers.set_snapshot_transfer(None);
        Ok(received)
    }

    /// Returns an error message if the snapshot of `source` would not fit on this volume, to avoid a transfer that
    /// fails at its end. If space is short and the database file is missing, first deletes the value files (old log
    /// segments with large values), which only that file referred to.
    fn lack_of_space(&self, source: &PeerAddress) -> Result<Option<String>, StartError> {
        let reply = self.inquiry().ask(source, &PeerQuestion::StateBytes, self.settings.election)?;
        // If `source` does not tell the size, skip the check. If it is down, the next request of `fetch_from` fails.
        let Ok(PeerReply { first: PeerAnswer::StateBytes(needed), .. }) = reply else { return Ok(None) };
        let directory = &self.records.directory;
        if directory.room_to_receive()? < needed {
            directory.remove_orphaned_values()?;
        }
        let free = directory.room_to_receive()?;
        Ok((free < needed).then(|| {
            let dir = self.dir.display();
            let [needed, free] = [needed, free].map(text::size::text);
            format!("its state takes {needed}, and {dir} has {free} free; enlarge that volume, or delete what is in replaced/")
        }))
    }

    fn receive(&self, to: SnapshotReceiver<'_>, point: LogPoint, mut rest: PacketStream, from: &str) -> OfOneUrl<()> {
        let position = point.index;
        let mut logged = Instant::now();
        let mut bytes = 0;
        let chunks = std::iter::repeat_with(|| {
            if bytes == 0 {
                info!(from, position, "copying the state of another member");
            }
            self.progress.enter(StartStage::Copying { bytes });
            self.metrics.peers.set_snapshot_transfer(Some(bytes));
            if logged.elapsed() >= PROGRESS_INTERVAL {
                logged = Instant::now();
                info!(from, bytes, "still copying the state");
            }
            match next_part(&mut rest) {
                Ok(PeerAnswer::Piece(chunk)) => {
                    bytes += chunk.len() as u64;
                    Ok(chunk)
                }
                other => Err(Error::other_io("receiving", other.err().map(String::from).unwrap_or_default())),
            }
        });

        let received = match to.install(point, chunks) {
            // The installed file is a little larger than the size that `lack_of_space` checks. Free space for a retry.
            Err(Error::NoSpace) => to.directory.remove_orphaned_values().and(Err(Error::NoSpace)),
            other => other,
        };
        let received = received.inspect_err(|error| warn!(from, %error, "the snapshot transfer has failed"));
        received.map_err(|error| DialError::Other(error.to_string()))
    }
}

/// The next answer that is not a keep-alive.
fn next_part(answers: &mut PacketStream) -> OfOneUrl<PeerAnswer> {
    within(FETCH_TIMEOUT, async {
        loop {
            match answers.next(LARGE_BYTES).await? {
                PeerAnswer::Listening => {}
                part => return Ok(part),
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limit() {
        let pauses =
            [0, 1, 2, 5, 6, u32::MAX].map(|failures| pause_after(failures, Duration::from_secs(1)).as_millis());
        assert_eq!(pauses, [500, 1000, 2000, 16_000, 30_000, 30_000]);
    }
}
