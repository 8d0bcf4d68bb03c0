//! The model of a single-writer key, whose values count up from 1.
//!
//! For such a key, linearizability reduces to two rules (Lamport, "On interprocess communication",
//! 1986). A read returns at least the newest value that was acknowledged, or returned by another
//! read, before it started. And it returns no value whose write has not started. The rules hold
//! only if at most the last write is indeterminate, so a client never writes a key again after such
//! a write.

use std::time::Duration;

/// The state of one key. Times are relative to the start of the run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cell {
    begun: u32,
    newest: Newest,
}

/// The lower bound for all later reads: the newest value that was acknowledged or read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Newest {
    pub(crate) number: u32,
    at_ms: u32,
    was_read: bool,
}

/// Why the result of a read violates linearizability.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Violation {
    /// The read missed this value.
    Stale(Newest),
    /// The value was never written.
    NeverWritten,
}

impl Cell {
    /// Starts a write, and returns its value.
    pub(crate) fn begin(&mut self) -> u32 {
        self.begun += 1;
        self.begun
    }

    /// Undoes `begin` for a write that definitely had no effect.
    pub(crate) fn roll_back(&mut self) {
        self.begun -= 1;
    }

    pub(crate) fn acknowledge(&mut self, now: Duration) {
        self.raise(Newest { number: self.begun, at_ms: millis(now), was_read: false });
    }

    /// The lower bound for a read that starts now.
    pub(crate) fn newest(&self) -> Newest {
        self.newest
    }

    /// Checks the result of a read against `before`, the lower bound when it started.
    pub(crate) fn check_read(
        &mut self,
        before: Newest,
        found: u32,
        now: Duration,
    ) -> Result<(), Violation> {
        if found > self.begun {
            return Err(Violation::NeverWritten);
        }
        if found < before.number {
            return Err(Violation::Stale(before));
        }
        self.raise(Newest { number: found, at_ms: millis(now), was_read: true });
        Ok(())
    }

    fn raise(&mut self, newest: Newest) {
        if newest.number > self.newest.number {
            self.newest = newest;
        }
    }
}

impl std::fmt::Display for Newest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let how = if self.was_read { "read" } else { "acknowledged" };
        write!(f, "{} had been {how} at {:.3} s", self.number, f64::from(self.at_ms) / 1e3)
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_millis(1500);

    /// A key with `acknowledged` acknowledged writes.
    fn cell(acknowledged: u32) -> Cell {
        let mut cell = Cell::default();
        for number in 1..=acknowledged {
            assert_eq!(cell.begin(), number);
            cell.acknowledge(NOW);
        }
        cell
    }

    #[test]
    fn a_read_may_see_a_concurrent_write() {
        let mut cell = cell(3);
        let before = cell.newest();
        cell.begin();
        for found in [3, 4] {
            assert_eq!(cell.check_read(before, found, NOW), Ok(()));
        }
    }

    #[test]
    fn an_acknowledged_write_must_be_seen() {
        let mut cell = cell(3);
        let Err(Violation::Stale(missed)) = cell.check_read(cell.newest(), 2, NOW) else {
            panic!()
        };
        assert_eq!(missed.to_string(), "3 had been acknowledged at 1.500 s");
        let nothing = cell.check_read(cell.newest(), 0, NOW);
        assert_eq!(nothing, Err(Violation::Stale(missed)));
    }

    #[test]
    fn reads_must_be_monotonic() {
        let mut cell = cell(3);
        cell.begin();
        let early = cell.newest();
        assert_eq!(cell.check_read(early, 4, NOW), Ok(()));
        assert_eq!(cell.check_read(early, 3, NOW), Ok(()), "this read started earlier");
        let Err(Violation::Stale(missed)) = cell.check_read(cell.newest(), 3, NOW) else {
            panic!()
        };
        assert_eq!(missed.to_string(), "4 had been read at 1.500 s");
    }

    #[test]
    fn a_rejected_write_must_not_be_read() {
        let mut cell = cell(3);
        cell.begin();
        cell.roll_back();
        assert_eq!(cell.check_read(cell.newest(), 4, NOW), Err(Violation::NeverWritten));
    }
}
