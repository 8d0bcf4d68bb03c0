//! The state that all clients of a verification share: the keys, the violations found, and
//! operation counts.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;

use super::cell::{Cell, Newest, Violation};
use crate::workload::random::Random;

/// The maximum number of violations, and of distinct errors, that are reported individually.
pub(super) const MAX_REPORTED: usize = 5;
/// Bounds the ledger's memory to 160 MB.
const MAX_KEYS: usize = 10_000_000;

/// Shared by all clients.
#[derive(Debug)]
pub(crate) struct Ledger {
    begin: Instant,
    prefix: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    cells: Vec<Cell>,
    /// The key whose write was acknowledged last.
    latest: usize,
    counts: Counts,
    reported: Vec<String>,
    errors: Vec<String>,
}

/// Counts of operations and violations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Counts {
    /// Acknowledged writes.
    pub(crate) writes: u64,
    /// Successful reads.
    pub(crate) reads: u64,
    /// Indeterminate writes.
    pub(crate) in_doubt: u64,
    /// Failed reads and rejected writes.
    pub(crate) failed: u64,
    /// Reads that missed a value that had already been acknowledged or read.
    pub(crate) stale_reads: u64,
    /// Acknowledged writes that were missing at the end.
    pub(crate) lost_writes: u64,
    /// Reads of a value that was never written.
    pub(crate) invented: u64,
    /// Compare-and-sets and transactions whose condition did not hold.
    pub(crate) conflicts: u64,
    /// Checks of a shared key that found no linearization, and failed checks of a group.
    pub(crate) not_linearizable: u64,
    /// Checks of a shared key that exceeded the checker's limits.
    pub(crate) undecided: u64,
}

impl Counts {
    pub(crate) fn violations(&self) -> u64 {
        self.stale_reads + self.lost_writes + self.invented + self.not_linearizable
    }
}

impl Ledger {
    /// Every key starts with `prefix`.
    pub(crate) fn new(prefix: String, begin: Instant) -> Ledger {
        Ledger { begin, prefix, state: Mutex::default() }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(crate) fn key(&self, cell: usize) -> String {
        format!("{}{cell:08}", self.prefix)
    }

    /// The index of a key, if it belongs to this run.
    pub(crate) fn cell(&self, key: &[u8]) -> Option<usize> {
        let number = str::from_utf8(key.strip_prefix(self.prefix.as_bytes())?).ok()?;
        number.parse().ok().filter(|cell| *cell < self.keys())
    }

    /// Allocates a new key and returns its index, or `None` at the limit.
    pub(crate) fn add(&self) -> Option<usize> {
        let mut state = self.lock();
        let number = state.cells.len();
        (number < MAX_KEYS).then(|| {
            state.cells.push(Cell::default());
            number
        })
    }

    pub(crate) fn keys(&self) -> usize {
        self.lock().cells.len()
    }

    /// Chooses a key to read. Half of the time it is the most recently written one, because
    /// replicas lag only briefly.
    pub(crate) fn choose(&self, random: &mut Random) -> Option<usize> {
        let state = self.lock();
        let (keys, latest) = (state.cells.len(), state.latest);
        let any = |random: &mut Random| random.below(keys as u64) as usize;
        (keys > 0).then(|| if random.below(2) == 0 { latest } else { any(random) })
    }

    /// Starts a write to a key, and returns its value.
    pub(crate) fn begin(&self, cell: usize) -> u32 {
        self.lock().cells[cell].begin()
    }

    pub(crate) fn acknowledge(&self, cell: usize) {
        let (now, mut state) = (self.begin.elapsed(), self.lock());
        state.cells[cell].acknowledge(now);
        state.counts.writes += 1;
        state.latest = cell;
    }

    /// Records that the last write was rejected, and so had no effect.
    pub(crate) fn reject(&self, cell: usize) {
        let mut state = self.lock();
        state.cells[cell].roll_back();
        state.counts.failed += 1;
    }

    pub(crate) fn record_indeterminate(&self) {
        self.lock().counts.in_doubt += 1;
    }

    pub(crate) fn fail(&self) {
        self.lock().counts.failed += 1;
    }

    pub(crate) fn newest(&self, cell: usize) -> Newest {
        self.lock().cells[cell].newest()
    }

    /// Checks a read by the client that `reader` describes. Returns a message if it is a violation
    /// that should be reported.
    pub(crate) fn check_read(
        &self,
        cell: usize,
        before: Newest,
        found: u32,
        reader: impl FnOnce() -> String,
    ) -> Option<String> {
        let (now, mut state) = (self.begin.elapsed(), self.lock());
        state.counts.reads += 1;
        let wrong = state.cells[cell].check_read(before, found, now).err()?;
        let read = format!("{} read {} from {}", reader(), shown(found), self.key(cell));
        let message = match wrong {
            Violation::Stale(missed) => {
                state.counts.stale_reads += 1;
                format!("stale read at {}: {read}, but {missed}", seconds(now))
            }
            Violation::NeverWritten => {
                state.counts.invented += 1;
                format!("impossible read at {}: {read}, which was never written", seconds(now))
            }
        };
        state.report(message)
    }

    /// Records a lost write: the final reads never found the key's acknowledged value.
    pub(crate) fn lose(&self, cell: usize, found: u32) -> Option<String> {
        let mut state = self.lock();
        state.counts.lost_writes += 1;
        let missed = state.cells[cell].newest();
        let key = self.key(cell);
        state.report(format!("lost write: {key} holds {} at the end, but {missed}", shown(found)))
    }

    /// Records an error, and returns whether to report it: it is new, and the limit is not reached.
    pub(crate) fn should_report_error(&self, error: &str) -> bool {
        let mut state = self.lock();
        let should_report_error =
            state.errors.len() < MAX_REPORTED && !state.errors.iter().any(|it| it == error);
        if should_report_error {
            state.errors.push(error.to_owned());
        }
        should_report_error
    }

    pub(crate) fn counts(&self) -> Counts {
        self.lock().counts
    }

    /// Descriptions of the first violations.
    pub(crate) fn reported(&self) -> Vec<String> {
        self.lock().reported.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn report(&mut self, message: String) -> Option<String> {
        (self.reported.len() < MAX_REPORTED).then(|| {
            self.reported.push(message.clone());
            message
        })
    }
}

fn shown(found: u32) -> String {
    if found == 0 { "nothing".into() } else { found.to_string() }
}

fn seconds(time: Duration) -> String {
    format!("{:.3} s", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_counted_and_named() {
        let ledger = Ledger::new("p/".into(), Instant::now());
        let (cell, reader) = (ledger.add().unwrap(), || "client 1".into());
        for _ in 0..2 {
            ledger.begin(cell);
            ledger.acknowledge(cell);
        }
        let newest = ledger.newest(cell);
        assert_eq!(ledger.check_read(cell, newest, 2, reader), None);
        let stale = ledger.check_read(cell, newest, 1, reader).unwrap();
        assert!(stale.contains("client 1 read 1 from p/00000000, but 2 had been ack"), "{stale}");
        let invented = ledger.check_read(cell, newest, 9, reader).unwrap();
        assert!(invented.contains("was never written"), "{invented}");
        let lost = ledger.lose(cell, 0).unwrap();
        assert!(lost.contains("p/00000000 holds nothing at the end, but 2 had"), "{lost}");
        let counts = ledger.counts();
        assert_eq!((counts.stale_reads, counts.invented, counts.lost_writes), (1, 1, 1));
        assert_eq!((counts.writes, counts.reads, ledger.reported().len()), (2, 3, 3));
        // All violations are counted, but only the first few are reported.
        let reported = (0..100).filter_map(|_| ledger.lose(cell, 0)).count();
        assert_eq!((reported, ledger.counts().lost_writes), (MAX_REPORTED - 3, 101));
    }

    #[test]
    fn each_error_is_reported_once() {
        let ledger = Ledger::new(String::new(), Instant::now());
        let news = |number: usize| ledger.should_report_error(&format!("error {}", number / 2));
        assert_eq!((0..100).filter(|number| news(*number)).collect::<Vec<_>>(), [0, 2, 4, 6, 8]);
    }

    #[test]
    fn every_key_is_read_and_the_last_one_more_often() {
        let ledger = Ledger::new(String::new(), Instant::now());
        let mut random = Random::new(1, 0);
        assert_eq!(ledger.choose(&mut random), None);
        assert_eq!((0..200).filter_map(|_| ledger.add()).count(), 200);
        ledger.begin(7);
        ledger.acknowledge(7);
        let mut times = [0u32; 200];
        (0..20_000).for_each(|_| times[ledger.choose(&mut random).unwrap()] += 1);
        assert!(times.iter().all(|&times| times > 10), "{times:?}");
        assert!(times[7] > 9_000, "{times:?}");
    }
}
