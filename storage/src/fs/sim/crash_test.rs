//! Runs a workload once, and checks the disk after a power cut at each of its steps.

use std::any::Any;
use std::error::Error;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use crate::fs::sim::disk::SimFs;
use crate::fs::sim::node::CrashStyle;
use crate::fs::sim::prng::Prng;
use crate::fs::sim::saved_cut::{STYLES, SavedCut};
use crate::fs::sim::tape::{Deed, Player, Step, Tape};
use crate::fs::sim::{losses, saved_cut};

/// The default number of disks for each random style. One disk shows a rename before its sync about one time in three.
const SAMPLES: usize = 8;

/// A test of a program against power cuts.
///
/// The workload runs once, and the disk records each write, sync and change of a name as a step. The check then gets the
/// disk as a power cut may leave it: before the first step and after each, in each [`CrashStyle`].
///
/// ```
/// use std::io::Write;
/// use storage::fs::sim::CrashTest;
/// use storage::fs::{FileSystem, IoFile};
///
/// let report = CrashTest::new().run(
///     |disk| {
///         let mut file = IoFile::create(disk, "receipt")?;
///         file.write_all(b"paid")?;
///         file.sync_all()?;
///         disk.sync_dir(".".as_ref())?;
///         disk.mark(1); // From here on, the receipt must survive.
///         Ok(())
///     },
///     |disk, marks| {
///         assert!(marks.is_empty() || disk.contents("receipt").is_some_and(|text| text == b"paid"));
///         Ok(())
///     },
/// )?;
/// assert_eq!(report.steps, 5);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `run`"]
pub struct CrashTest {
    start: SimFs,
    seed: u64,
    samples: usize,
    save_in: Option<PathBuf>,
}

/// A crash test that has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CrashReport {
    /// The steps of the workload.
    pub steps: usize,
    /// The disks that were checked. Where nothing is unsynced, all styles give the same disk.
    pub cuts: usize,
}

/// The first failure of a crash test. Its text says what was synced and what was lost.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CrashFailure {
    /// The error or the panic of the check, or why nothing was checked.
    pub reason: String,
    /// `None` if the test did not get to a cut.
    pub cut: Option<Box<FailedCut>>,
}

/// The power cut that a check has failed on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedCut {
    /// The steps before the cut.
    pub step: usize,
    /// Its style.
    pub style: CrashStyle,
    /// The marks before it.
    pub marks: Vec<u64>,
    /// The seed and the last step, and the fate of each file.
    pub account: String,
    /// The file for [`CrashTest::replay`], or why it is missing.
    pub file: Result<PathBuf, String>,
}

impl Default for CrashTest {
    fn default() -> CrashTest {
        CrashTest::new()
    }
}

impl CrashTest {
    /// A test on an empty disk, with the seed 0.
    pub fn new() -> CrashTest {
        CrashTest { start: SimFs::new(), seed: 0, samples: SAMPLES, save_in: None }
    }

    /// Runs the workload on a copy of this disk. What the disk has counts as synced, so no cut falls into its setup.
    pub fn starting_from(self, disk: &SimFs) -> CrashTest {
        CrashTest { start: disk.crash(CrashStyle::KeepAll, 0), ..self }
    }

    /// Chooses other unsynced data to survive. A workload that takes the same steps gets the same disks from a seed.
    pub fn seed(self, seed: u64) -> CrashTest {
        CrashTest { seed, ..self }
    }

    /// Sets how many disks each step gets in each of the three random styles: 8 by default, and at least 1.
    pub fn samples(self, samples: usize) -> CrashTest {
        CrashTest { samples: samples.max(1), ..self }
    }

    /// Sets the real directory for the file of a failure. The default is the system's temporary directory.
    pub fn save_in(self, dir: impl Into<PathBuf>) -> CrashTest {
        CrashTest { save_in: Some(dir.into()), ..self }
    }

    /// Runs the test. `workload` calls [`SimFs::mark`] for each write that it acknowledges, and `check` gets the marks
    /// from before the cut. `check` fails by an error or a panic, and may change its disk.
    pub fn run(
        &self,
        workload: impl FnOnce(&SimFs) -> Result<(), Box<dyn Error>>,
        check: impl FnMut(&SimFs, &[u64]) -> Result<(), Box<dyn Error>>,
    ) -> Result<CrashReport, CrashFailure> {
        self.run_with(workload, check)
    }

    /// Like [`run`](CrashTest::run), with another type of error: `run_with::<BoxError>(workload, check)`.
    pub fn run_with<E: fmt::Display>(
        &self,
        workload: impl FnOnce(&SimFs) -> Result<(), E>,
        mut check: impl FnMut(&SimFs, &[u64]) -> Result<(), E>,
    ) -> Result<CrashReport, CrashFailure> {
        let tape = self.record(workload).map_err(|reason| CrashFailure { reason, cut: None })?;
        let mut player = tape.play();
        let mut marks = Vec::new();
        let mut cuts = 0;
        let mut seeds = Prng::new(self.seed);

        for step in 0..=tape.steps().len() {
            player.advance_to(step);
            let last = step.checked_sub(1).and_then(|last| tape.steps().get(last));
            if let Some(Step { deed: Deed::Mark(number), .. }) = last {
                marks.push(*number);
            }

            let disks = if player.state().has_unsynced() { usize::MAX } else { 1 };
            for style in self.styles().take(disks) {
                let seed = seeds.next_u64();
                cuts += 1;
                if let Err(reason) = run_check(&mut check, &player.crash(style, seed), &marks) {
                    let cut = self.failed_cut(&player, last, (style, seed), marks);
                    return Err(CrashFailure { reason, cut: Some(Box::new(cut)) });
                }
            }
        }
        Ok(CrashReport { steps: tape.steps().len(), cuts })
    }

    /// Gives `check` the disk and the marks of a saved failure, byte for byte. No workload runs, so it does not matter
    /// in which order its threads wrote.
    pub fn replay(
        file: impl AsRef<Path>,
        check: impl FnMut(&SimFs, &[u64]) -> Result<(), Box<dyn Error>>,
    ) -> Result<(), CrashFailure> {
        CrashTest::replay_with(file, check)
    }

    /// Like [`replay`](CrashTest::replay), for the check of [`run_with`](CrashTest::run_with).
    pub fn replay_with<E: fmt::Display>(
        file: impl AsRef<Path>,
        mut check: impl FnMut(&SimFs, &[u64]) -> Result<(), E>,
    ) -> Result<(), CrashFailure> {
        let file = file.as_ref();
        let unread = |why| CrashFailure { reason: format!("cannot replay {}: {why}", file.display()), cut: None };
        let SavedCut { step, style, marks, account, disk } = saved_cut::load(file).map_err(unread)?;

        run_check(&mut check, &SimFs::from_state(disk), &marks).map_err(|reason| {
            let cut = FailedCut { step, style, marks, account, file: Ok(file.to_owned()) };
            CrashFailure { reason, cut: Some(Box::new(cut)) }
        })
    }

    /// The style of each disk of one step.
    fn styles(&self) -> impl Iterator<Item = CrashStyle> {
        let [none, all, random @ ..] = STYLES;
        [none, all].into_iter().chain(std::iter::repeat_n(random, self.samples).flatten())
    }

    fn record<E: fmt::Display>(&self, workload: impl FnOnce(&SimFs) -> Result<(), E>) -> Result<Tape, String> {
        let disk = self.start.restart();
        disk.record();
        workload(&disk).map_err(|error| format!("the workload failed: {error}"))?;

        if let Some(event) = disk.unrecorded() {
            return Err(format!("the workload has {event}, which a crash test cannot follow"));
        }

        let tape = disk.take_tape().ok_or("the workload has taken the disk's tape")?;
        if tape.steps().iter().all(|step| matches!(step.deed, Deed::Mark(_))) {
            return Err("the workload has changed nothing on the disk that it was given".to_owned());
        }
        Ok(tape)
    }

    fn failed_cut(
        &self,
        player: &Player<'_>,
        last: Option<&Step>,
        (style, seed): (CrashStyle, u64),
        marks: Vec<u64>,
    ) -> FailedCut {
        // The check may have changed its own copy.
        let disk = player.state().crashed(style, seed);
        let last = last.map_or_else(|| "none".to_owned(), losses::of_step);
        let account = format!("seed: {}\nlast step: {last}\n{}", self.seed, losses::of_cut(player.state(), &disk));

        let saved = SavedCut { step: player.position(), style, marks, account, disk };
        let file = saved_cut::save(&saved, &self.save_in.clone().unwrap_or_else(std::env::temp_dir));
        let SavedCut { step, marks, account, .. } = saved;
        FailedCut { step, style, marks, account, file: file.map_err(|error| error.to_string()) }
    }
}

fn run_check<E: fmt::Display>(
    check: &mut impl FnMut(&SimFs, &[u64]) -> Result<(), E>,
    disk: &SimFs,
    marks: &[u64],
) -> Result<(), String> {
    match catch_unwind(AssertUnwindSafe(|| check(disk, marks))) {
        Ok(verdict) => verdict.map_err(|error| error.to_string()),
        Err(panic) => Err(message_of(&*panic)),
    }
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it panicked").to_owned()
}

impl fmt::Display for CrashFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(cut) = &self.cut else { return f.write_str(&self.reason) };
        writeln!(f, "the check fails after a power cut at step {}, style {:?}: {}", cut.step, cut.style, self.reason)?;
        if let Some(last) = cut.marks.last() {
            writeln!(f, "marks: {}, the last is {last}", cut.marks.len())?;
        }

        f.write_str(&cut.account)?;
        match &cut.file {
            Ok(file) => write!(f, "to repeat it: CrashTest::replay({file:?}, check)"),
            Err(why) => write!(f, "the disk could not be saved: {why}"),
        }
    }
}

/// The same text, because `unwrap` and a test's `?` print this one.
impl fmt::Debug for CrashFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for CrashFailure {}
