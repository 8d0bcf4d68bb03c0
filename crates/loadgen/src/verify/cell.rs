//! Owns what a key may hold that one client writes, with numbers that count up from 1.
//!
//! Two rules say all that linearizability asks of such a key (Lamport, "On interprocess
//! communication", 1986): a read returns at least the newest number that was acknowledged, or
//! returned by another read, before it began; and none that nobody had begun to write. They hold as
//! long as the last write is the only one whose outcome is unknown, so a client leaves a key alone
//! after such a write.

use std::time::Duration;

/// One key. The times are since the begin of the run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cell {
    begun: u32,
    newest: Newest,
}

/// The newest number that every read must find which begins later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Newest {
    pub(crate) number: u32,
    at_ms: u32,
    was_read: bool,
}

/// Why a read cannot have found what it did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wrong {
    /// It missed this.
    Stale(Newest),
    /// Nobody had written it.
    Invented,
}

impl Cell {
    /// The next number is about to be written.
    pub(crate) fn begin(&mut self) -> u32 {
        self.begun += 1;
        self.begun
    }

    /// The last write was certainly not applied.
    pub(crate) fn take_back(&mut self) {
        self.begun -= 1;
    }

    pub(crate) fn acknowledge(&mut self, now: Duration) {
        self.raise(Newest { number: self.begun, at_ms: millis(now), was_read: false });
    }

    /// What a read must find that begins now.
    pub(crate) fn newest(&self) -> Newest {
        self.newest
    }

    /// Judges what a read found, by what was the newest when it began.
    pub(crate) fn judge(&mut self, before: Newest, found: u32, now: Duration) -> Result<(), Wrong> {
        if found > self.begun {
            return Err(Wrong::Invented);
        }
        if found < before.number {
            return Err(Wrong::Stale(before));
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

    /// A key whose writes up to this number were acknowledged.
    fn cell(acknowledged: u32) -> Cell {
        let mut cell = Cell::default();
        for number in 1..=acknowledged {
            assert_eq!(cell.begin(), number);
            cell.acknowledge(NOW);
        }
        cell
    }

    #[test]
    fn a_read_may_find_what_was_written_while_it_lasted() {
        let mut cell = cell(3);
        let before = cell.newest();
        cell.begin();
        for found in [3, 4] {
            assert_eq!(cell.judge(before, found, NOW), Ok(()));
        }
    }

    #[test]
    fn an_acknowledged_write_must_be_seen() {
        let mut cell = cell(3);
        let Err(Wrong::Stale(missed)) = cell.judge(cell.newest(), 2, NOW) else { panic!() };
        assert_eq!(missed.to_string(), "3 had been acknowledged at 1.500 s");
        let nothing = cell.judge(cell.newest(), 0, NOW);
        assert_eq!(nothing, Err(Wrong::Stale(missed)));
    }

    #[test]
    fn what_one_read_found_no_later_one_may_miss() {
        let mut cell = cell(3);
        cell.begin();
        let early = cell.newest();
        assert_eq!(cell.judge(early, 4, NOW), Ok(()));
        assert_eq!(cell.judge(early, 3, NOW), Ok(()), "it had begun before");
        let Err(Wrong::Stale(missed)) = cell.judge(cell.newest(), 3, NOW) else { panic!() };
        assert_eq!(missed.to_string(), "4 had been read at 1.500 s");
    }

    #[test]
    fn what_nobody_wrote_or_what_was_refused_cannot_be_read() {
        let mut cell = cell(3);
        cell.begin();
        cell.take_back();
        assert_eq!(cell.judge(cell.newest(), 4, NOW), Err(Wrong::Invented));
    }
}
