//! A trial runs a few workloads, each continuing from a crash of the previous one, and checks a
//! crash at every disk call.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kvorum_lsm::disk::sim::SimDisk;

use super::check::{Checker, Counts, same};
use super::ledger::Ledger;
use super::watch::{Seen, SkipSync, Watched};
use super::workload::{DIR, Settings, work};
use crate::support::{Model, Random, image_after_kill};

/// Number of workloads per trial. `STEPS` is the number of operations in each.
const WORKLOADS: u64 = 3;
const STEPS: u64 = 50;
/// At one in this many calls, a process kill is checked too.
const KILL_ONE_IN: u64 = 8;

/// Called for every mutating disk call.
pub type Observer = Arc<dyn Fn(&Seen<'_>) + Send + Sync>;

/// The state of the disk call hook.
struct Watching {
    random: Random,
    counts: Counts,
    /// The disk that the next workload starts from, its contents and its number of checkpoints.
    next: Option<(SimDisk, Model, usize)>,
    wrong: Option<String>,
}

/// Runs the trial for a seed. Returns the crash counts, or the first violation.
pub fn trial(seed: u64, skip: Option<SkipSync>, observer: &Observer) -> Result<Counts, String> {
    let mut random = Random::new(seed);
    let settings = Settings::draw(&mut random);
    let (mut start, ledger, mut counts) =
        (SimDisk::new(seed), Arc::new(Mutex::new(Ledger::default())), Counts::default());
    for workload in 0..WORKLOADS {
        let watching = Watching {
            random: Random::new(random.next()),
            counts: Counts::default(),
            next: None,
            wrong: None,
        };
        let watching = Arc::new(Mutex::new(watching));
        let before = start.calls();
        let disk = {
            let (watching, ledger, settings, observer) =
                (watching.clone(), ledger.clone(), settings.clone(), observer.clone());
            let watch = move |disk: &SimDisk, seen: &Seen<'_>| {
                observer(seen);
                let (mut watching, ledger) = (lock(&watching), lock(&ledger));
                let looked = watching.look(disk, &ledger, &Checker { settings: &settings, skip });
                looked.map_err(|what| {
                    let place = format!(
                        "{:?} of {} during {:?}",
                        seen.operation,
                        seen.path.display(),
                        seen.activity
                    );
                    let calls = disk.calls() - before;
                    watching.wrong = Some(format!(
                        "seed {seed}, workload {workload}, call {calls}, {place}: {what}"
                    ));
                    io::Error::other("a crash check failed")
                })
            };
            Watched::new(start.clone(), skip, Arc::new(watch))
        };
        let worked = work(&disk, &settings, &mut random, &ledger, STEPS);
        let mut watching = lock(&watching);
        if let Some(what) = watching.wrong.take() {
            return Err(what);
        }
        worked.map_err(|error| {
            format!("seed {seed}, workload {workload}, without a crash: {error}")
        })?;
        assert_eq!(
            start.calls() - before,
            watching.counts.crashes,
            "the disk crashed at every call"
        );
        counts.add(watching.counts);
        let (disk, found, copies) = watching.next.take().expect("there was a call");
        lock(&ledger).resume(found, copies);
        start = disk;
    }
    Ok(counts)
}

/// Ignores mutex poisoning, so that a panic in the engine is not obscured by follow-up panics.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watching {
    /// Checks the state that a crash at this point would leave.
    fn look(
        &mut self,
        disk: &SimDisk,
        ledger: &Ledger,
        checker: &Checker<'_>,
    ) -> Result<(), String> {
        self.counts.crashes += 1;
        let image = disk.crash(self.random.next());
        let next = self.random.one_in(self.counts.crashes).then(|| same(&image));
        let found = checker.check(&image, ledger, false, &mut self.random, &mut self.counts)?;
        if let Some(next) = next {
            self.next = Some((next, found, ledger.copies_made()));
        }
        if self.random.one_in(KILL_ONE_IN) {
            self.counts.kills += 1;
            let mut dirs = vec![Path::new(DIR)];
            dirs.extend(ledger.copies.last().filter(|copy| !copy.made).map(|copy| &*copy.dir));
            let image = image_after_kill(disk, &dirs);
            let checked = checker.check(&image, ledger, true, &mut self.random, &mut self.counts);
            checked.map_err(|what| format!("the process was killed: {what}"))?;
        }
        Ok(())
    }
}
