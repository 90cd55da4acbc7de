//! Times the rows of one suite on one store, and skips those that were not asked for.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::timeout;

use crate::Failure;
use crate::calls::command::Expected;
use crate::calls::meter::{Meter, await_idle};
use crate::calls::results::{Cost, TimedRow};
use crate::calls::store::{History, Setup, Store};

pub(super) type Outcome = Result<(), Failure>;

const AFTER_READS: Duration = Duration::from_millis(20);
/// etcd commits its file every 100 ms.
const AFTER_WRITES: Duration = Duration::from_millis(120);
/// Both servers pause between the batches of a compaction.
const AFTER_COMPACTION: Duration = Duration::from_millis(400);

const WITH_HISTORY: &str = ", history kept";
const WITHOUT_HISTORY: &str = ", no history";

/// The rows that were asked for.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// Only the rows whose names contain this text; may be repeated.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Only the rows that etcd has too.
    #[arg(long)]
    compared: bool,
}

impl Selection {
    pub(super) fn is_complete(&self) -> bool {
        self.only.is_empty() && !self.compared
    }

    /// True if the commands that etcd lacks are timed.
    pub(super) fn has_own_rows(&self, setup: Setup) -> bool {
        setup.kind.is_sternpost() && setup.history == History::Kept && !setup.through_follower && !self.compared
    }

    fn has(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }
}

/// A row that is about to be timed.
pub(super) struct Row<'a> {
    name: &'a str,
    /// How long the servers must be idle before the row is over.
    quiet: Duration,
    is_needed: bool,
    is_compaction: bool,
}

impl<'a> Row<'a> {
    pub(super) fn read(name: &'a str) -> Row<'a> {
        Row { name, quiet: AFTER_READS, is_needed: false, is_compaction: false }
    }

    pub(super) fn write(name: &'a str) -> Row<'a> {
        Row { quiet: AFTER_WRITES, ..Row::read(name) }
    }

    /// It becomes two rows, with and without kept history.
    pub(super) fn compaction(name: &'a str) -> Row<'a> {
        Row { name, quiet: AFTER_COMPACTION, is_needed: true, is_compaction: true }
    }

    /// Later rows build on it, so it runs also if it is not timed, and its failure ends the suite.
    pub(super) fn needed(self) -> Row<'a> {
        self.needed_if(true)
    }

    pub(super) fn needed_if(self, is_needed: bool) -> Row<'a> {
        Row { is_needed, ..self }
    }
}

#[derive(Default)]
pub(super) struct Rows {
    pub(super) timed: Vec<TimedRow>,
    /// A compaction without kept history was asked for, and this store keeps history. The suite must run again.
    pub(super) lacks_plain_compaction: bool,
}

pub(super) struct Timer<'a> {
    pub(super) store: Store<'a>,
    selection: &'a Selection,
    /// Ends each name.
    suffix: &'static str,
    rows: Rows,
}

impl<'a> Timer<'a> {
    pub(super) fn new(store: Store<'a>, selection: &'a Selection, suffix: &'static str) -> Timer<'a> {
        Timer { store, selection, suffix, rows: Rows::default() }
    }

    /// Kills the servers.
    pub(super) fn end(self) -> Rows {
        self.rows
    }

    pub(super) fn keys(&self) -> u64 {
        self.store.setup.keys
    }

    pub(super) fn has_own_rows(&self) -> bool {
        self.selection.has_own_rows(self.store.setup)
    }

    /// True if one of these rows will be timed.
    pub(super) fn wants(&self, names: &[&str]) -> bool {
        self.store.setup.history == History::Kept && names.iter().any(|name| self.selection.has(&self.full_name(name)))
    }

    /// Must follow any work outside a row, so that the next row does not pay for it.
    pub(super) async fn settle(&self) -> Outcome {
        self.await_idle(AFTER_WRITES).await
    }

    /// Times `work`, which checks its own answers. Errors: a needed row has failed.
    pub(super) async fn time(&mut self, row: Row<'_>, work: impl AsyncFnOnce(&mut Store<'a>) -> Outcome) -> Outcome {
        let names = self.names_of(&row);
        if names.is_empty() && !row.is_needed {
            return Ok(());
        }
        let cost = self.measure(&row, work).await;
        self.record(&row, names, cost)
    }

    /// The same with a check that is not timed.
    pub(super) async fn time_and_check(
        &mut self,
        row: Row<'_>,
        work: impl AsyncFnOnce(&mut Store<'a>) -> Outcome,
        check: impl AsyncFnOnce(&mut Store<'a>) -> Outcome,
    ) -> Outcome {
        let names = self.names_of(&row);
        if names.is_empty() && !row.is_needed {
            return Ok(());
        }
        let cost = self.measure(&row, work).await;

        let checked = within(self.time_limit(), Box::pin(check(&mut self.store))).await;
        self.await_idle(AFTER_READS).await?;
        self.record(&row, names, cost.and_then(|cost| checked.map(|()| cost)))
    }

    /// Times a command against the server.
    pub(super) async fn command(&mut self, row: Row<'_>, words: &[&str], expected: Expected<'_>) -> Outcome {
        self.time(row, async |store| store.command(words).await?.check(expected)).await
    }

    /// Times a command on files.
    pub(super) async fn file_command(&mut self, row: Row<'_>, words: &[&str], expected: Expected<'_>) -> Outcome {
        self.time(row, async |store| store.file_command(words).await?.check(expected)).await
    }

    async fn measure(
        &mut self,
        row: &Row<'_>,
        work: impl AsyncFnOnce(&mut Store<'a>) -> Outcome,
    ) -> Result<Cost, Failure> {
        self.store.command_mib = 0.0;
        let meter = Meter::begin(&self.store.pids())?;
        let worked = within(self.time_limit(), Box::pin(work(&mut self.store))).await;
        self.await_idle(row.quiet).await?;
        worked?;
        meter.end(&self.store.pids(), self.store.command_mib)
    }

    fn full_name(&self, name: &str) -> String {
        format!("{name}{}", self.suffix)
    }

    /// The names under which the row is recorded. etcd keeps no history, so its one compaction stands in both rows.
    fn names_of(&mut self, row: &Row<'_>) -> Vec<String> {
        let Setup { kind, history, .. } = self.store.setup;
        let endings: &[&str] = match (row.is_compaction, history) {
            (false, History::Kept) => &[""],
            (false, History::Off) => &[],
            (true, History::Off) => &[WITHOUT_HISTORY],
            (true, History::Kept) if kind.is_sternpost() => {
                self.rows.lacks_plain_compaction |= self.wants(&[&format!("{}{WITHOUT_HISTORY}", row.name)]);
                &[WITH_HISTORY]
            }
            (true, History::Kept) => &[WITH_HISTORY, WITHOUT_HISTORY],
        };
        let names = endings.iter().map(|ending| self.full_name(&format!("{}{ending}", row.name)));
        names.filter(|name| self.selection.has(name)).collect()
    }

    fn time_limit(&self) -> Duration {
        Duration::from_secs(60) + Duration::from_millis(self.keys())
    }

    async fn await_idle(&self, quiet: Duration) -> Outcome {
        let idle = timeout(self.time_limit(), await_idle(&self.store.pids(), quiet)).await;
        idle.map_err(|_| "the servers stay busy")?
    }

    fn record(&mut self, row: &Row<'_>, names: Vec<String>, cost: Result<Cost, Failure>) -> Outcome {
        for name in names {
            let timed = match &cost {
                Ok(cost) => TimedRow { name, cost: Some(*cost), failure: None },
                Err(failure) => TimedRow::failed(name, failure),
            };
            println!("{timed}");
            self.rows.timed.push(timed);
        }

        match cost {
            Err(failure) if row.is_needed => Err(format!("{}: {failure}", row.name).into()),
            _ => Ok(()),
        }
    }
}

async fn within(limit: Duration, work: Pin<Box<dyn Future<Output = Outcome> + '_>>) -> Outcome {
    timeout(limit, work).await.map_err(|_| format!("not done after {limit:?}"))?
}

/// Errors: the two numbers differ.
pub(super) fn expect_count(what: &str, found: impl TryInto<u64>, expected: u64) -> Outcome {
    match found.try_into() {
        Ok(found) if found == expected => Ok(()),
        Ok(found) => Err(format!("{found} {what} instead of {expected}").into()),
        Err(_) => Err(format!("a negative number of {what}").into()),
    }
}

/// Errors: `problem`, unless the condition holds.
pub(super) fn ensure(holds: bool, problem: &str) -> Outcome {
    if holds { Ok(()) } else { Err(problem.into()) }
}
