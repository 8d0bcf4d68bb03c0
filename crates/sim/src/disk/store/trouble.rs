//! Fault injection for a store's disk. The fault schedule decides the timing.

use core::ops::Range;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Mutex;

use kvorum_lsm::disk::Disk as _;
use kvorum_lsm::disk::sim::{Operation, SimDisk, SyncCall};

use super::{DATABASE, Store};
use crate::config::sabotage::Sabotage;

/// A scratch file next to the database; see [`Store::cancel_failures`].
const SCRATCH: &str = "scratch";
/// A scheduled failure hits one of this many next calls of its kind.
const FAILS_WITHIN: u64 = 4;
/// A WAL segment's header and that of its first frame, and the segment's number in the latter.
const HEADERS_BYTES: usize = 80;
const FRAME_SEGMENT: Range<usize> = 48..56;

impl Store {
    /// Schedules a machine crash during one of the next disk calls. Early calls are more likely,
    /// because a group commit takes two calls and a recovery takes many.
    pub(super) fn crash_soon(&mut self) {
        let max = 2 << self.random.below(5);
        self.medium.crash_at(self.medium.calls() + 1 + self.random.below(max));
    }

    pub(super) fn lose_power(&mut self) {
        let seed = self.random.next();
        self.adopt(self.medium.crash(seed));
    }

    /// Switches to another medium, and reapplies the active faults.
    fn adopt(&mut self, medium: SimDisk) {
        self.medium = medium;
        self.fails_soon = false;
        if self.is_full {
            self.fill();
        }
        if self.sabotage == Some(Sabotage::UnsyncedLog) {
            // Let a WAL's first sync, of its header, through. Without it the sabotage would be
            // detected immediately.
            let started = Mutex::new(BTreeSet::new());
            let is_log =
                |call: &SyncCall<'_>| call.path.extension().is_some_and(|kind| kind == "log");
            let is_first = move |call: &SyncCall<'_>| {
                started.lock().is_ok_and(|mut started| started.insert(call.path.to_owned()))
            };
            self.medium.ignore_syncs(move |call| {
                call.operation == Operation::Sync && is_log(call) && !is_first(call)
            });
        }
    }

    /// Erases all data while no process runs.
    pub(crate) fn lose(&mut self) {
        let medium = SimDisk::new(self.random.next());
        let made = medium.create(Path::new(SCRATCH)).and_then(|_| medium.sync_dir(Path::new("")));
        made.expect("a new disk has no faults");
        self.adopt(medium);
    }

    /// Truncates the newest WAL segment that has frames, if there is one, within those frames.
    pub(crate) fn cut_log(&mut self) -> Option<()> {
        let segment = |name: String| {
            let number: u64 = name.strip_suffix(".log")?.parse().ok()?;
            let path = Path::new(DATABASE).join(name);
            let bytes = self.medium.read(&path).ok()?;
            let end = bytes.iter().rposition(|byte| *byte != 0)?;
            let has_frames = end > HEADERS_BYTES && bytes[FRAME_SEGMENT] == number.to_le_bytes();
            has_frames.then_some((number, path, end))
        };
        let names = self.medium.list(Path::new(DATABASE)).ok()?;
        let (_, path, end) = names.into_iter().filter_map(segment).max()?;
        // A cut may be undetectable if a power loss also discards the record of the last sync.
        self.medium.open(&Path::new(DATABASE).join("SYNCED")).ok()?.sync().ok()?;
        let file = self.medium.open(&path).ok()?;
        file.truncate((HEADERS_BYTES + self.random.index(end - HEADERS_BYTES)) as u64).ok()?;
        file.sync().expect("no failure is scheduled after a crash");
        self.was_cut = true;
        Some(())
    }

    /// A copy of the disk as a power loss would leave it now.
    pub(crate) fn copy(&mut self) -> SimDisk {
        self.medium.crash(self.random.next())
    }

    /// Replaces the disk with an earlier copy while no process runs.
    pub(crate) fn restore(&mut self, copy: SimDisk) {
        assert!(self.db.is_none(), "the store must be closed to replace its disk");
        self.adopt(copy);
    }

    /// Leaves little or no free space, or removes the limit.
    pub(crate) fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
        if is_full {
            self.fill();
        } else {
            self.medium.make_room();
        }
    }

    fn fill(&mut self) {
        let max = [1, 1 << 10, 16 << 10][self.random.index(3)];
        self.medium.fill_after(self.random.below(max));
    }

    /// Makes one of the next syncs fail.
    pub(crate) fn fail_sync(&mut self) {
        let operation =
            if self.random.permille(800) { Operation::Sync } else { Operation::SyncDir };
        self.fail(operation);
    }

    /// Makes one of the next writes fail.
    pub(crate) fn fail_write(&mut self) {
        self.fail(Operation::Write);
    }

    pub(super) fn fail(&mut self, operation: Operation) {
        self.medium.fail(operation, self.random.below(FAILS_WITHIN), ErrorKind::Other);
        self.fails_soon = true;
    }

    /// Cancels the scheduled failures that have not fired. The simulated disk cannot unschedule
    /// them, so this triggers them on the scratch file.
    pub(crate) fn cancel_failures(&mut self) {
        let scratch =
            self.medium.open(Path::new(SCRATCH)).expect("faults are never injected into open");
        for _ in 0..FAILS_WITHIN {
            drop(scratch.write_all_at(&[b"?"], 0));
            drop(scratch.sync());
            drop(self.medium.sync_dir(Path::new("")));
        }
        self.fails_soon = false;
    }
}
