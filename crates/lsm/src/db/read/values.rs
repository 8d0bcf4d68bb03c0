//! Reads the values of the stubs that a scan meets.
//!
//! Neighbouring keys have their values in different tables, so each is a random read. To have many
//! of those in progress at once, a second cursor runs ahead of a forward scan and announces them.

use std::sync::Arc;

use super::cursors::{self, Source};
use crate::cursor::Cursor;
use crate::error::Result;
use crate::iter::{Direction, Edges, MergeCursor, StubReader};
use crate::key::{self, Kind, Sequence};
use crate::table::{Scan, Value};
use crate::version::{Stub, Version};

/// The number of values that are announced together. It doubles as the scan goes on, because many
/// scans end after a few entries.
const MIN_ANNOUNCED: usize = 2;
const MAX_ANNOUNCED: usize = 64;
const MAX_ANNOUNCED_BYTES: u64 = 1 << 20;
/// The search for them ends after this many entries for each.
const ENTRIES_PER_VALUE: usize = 8;

/// The reader of one scan's values.
pub(super) struct ScanValues {
    version: Arc<Version>,
    scan: Arc<Scan>,
    /// The scan leaves out the entries up to this sequence number, unless it is 0.
    since: Sequence,
    /// The values that will be read before the next ones are announced.
    unread: usize,
    batch: usize,
    ahead: Option<MergeCursor<Source>>,
}

impl ScanValues {
    pub(super) fn new(version: &Arc<Version>, since: Sequence, scan: &Arc<Scan>) -> Self {
        Self {
            version: version.clone(),
            scan: scan.clone(),
            since,
            unread: MIN_ANNOUNCED,
            batch: MIN_ANNOUNCED,
            ahead: None,
        }
    }

    /// Announces the values from this key on.
    fn announce(&mut self, from: &[u8], sequence: Sequence) -> Result<()> {
        let Self { version, scan, since, batch, .. } = self;
        let selects = |sequence| sequence > *since || *since == 0;
        let cursor = self.ahead.get_or_insert_with(|| {
            let own_scan = Scan::new(scan.end(), false);
            own_scan.stop_after(0);
            let runs = cursors::runs(version, &scan_edges(from, scan), selects);
            MergeCursor::new(runs.into_iter().map(|run| cursors::level(run, &own_scan)).collect())
        });
        let mut previous = Vec::new();
        key::encode(from, sequence, Kind::SEEK, &mut previous);
        cursor.seek(&previous)?;
        previous.clear();

        let mut bytes_left = scan.rest().min(MAX_ANNOUNCED_BYTES);
        for _ in 0..*batch * ENTRIES_PER_VALUE {
            let Some((internal, stub)) = cursor.entry() else { break };
            let (user_key, trailer) = key::split(internal);
            let is_past_end = scan.end().is_some_and(|end| user_key > end);
            if is_past_end || self.unread == *batch || bytes_left == 0 {
                break;
            }
            if user_key != previous && trailer as u8 == Kind::Stub as u8 && selects(trailer >> 8) {
                for file in version.covering(user_key, trailer >> 8) {
                    file.table()?.announce_value(user_key, trailer >> 8)?;
                }
                self.unread += 1;
                bytes_left = bytes_left.saturating_sub(Stub::decode(stub).value_len.into());
            }
            user_key.clone_into(&mut previous);
            cursor.next()?;
        }
        Ok(())
    }
}

impl StubReader for ScanValues {
    fn read(&mut self, key: &[u8], sequence: Sequence, direction: Direction) -> Result<Value> {
        if direction == Direction::Forward {
            if self.unread == 0 {
                self.batch = MAX_ANNOUNCED.min(2 * self.batch);
                // The scan reports a failure itself, if it gets that far.
                let _ = self.announce(key, sequence);
            }
            self.unread = self.unread.saturating_sub(1);
        }
        for file in self.version.covering(key, sequence) {
            if let Some(value) = file.table()?.scan_value(key, sequence, &self.scan)? {
                return Ok(value);
            }
        }
        Err(self.version.missing_value(key, sequence))
    }
}

/// Returns the rest of a scan's range.
fn scan_edges(from: &[u8], scan: &Scan) -> Edges {
    match scan.end() {
        Some(end) => Edges::new::<&[u8]>(&(from..=end)),
        None => Edges::new::<&[u8]>(&(from..)),
    }
}
