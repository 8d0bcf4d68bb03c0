//! An operator who moves random ranges, and a watcher of each journal.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Cursor, PeerRequest, Range, RangeReport, Reply, Row, Watch};

use super::super::super::{Verdict, check};
use super::super::operation::{Counted, LEASE, PAGES, RANGES, counter, shelf};
use super::{Call, Cluster, JOURNALS, decode};

/// The first bytes of the registers of pages, and of the extents that are being freed.
const PAGE: u8 = 4;
const UNOWNED: u8 = 5;
/// Enough steps for the last move, for its sweeps, and for a flush.
const CLEANUP_STEPS: u64 = 4000;

#[derive(Default)]
pub(super) struct Moves {
    watchers: [Watcher; JOURNALS as usize],
    reports: Vec<RangeReport>,
}

#[derive(Default)]
struct Watcher {
    is_polling: bool,
    cursor: Option<Cursor>,
    /// The counters that it has seen since its cursor last expired.
    counters: BTreeMap<Bytes, u64>,
}

impl Cluster {
    pub(in super::super) fn with_moves(self) -> Self {
        Self { moves: Some(Moves::default()), ..self }
    }

    pub(super) fn operate_moves(&mut self) {
        let Some(moves) = &mut self.moves else { return };
        let number = self.random.below(JOURNALS.into()) as u32;
        let journal = &mut self.sites[number as usize].journal;
        let watcher = &mut moves.watchers[number as usize];
        if !std::mem::replace(&mut watcher.is_polling, true) {
            let mut watch = Watch::default();
            watch.from = watcher.cursor;
            watch.wait_ms = 20;
            journal.watch(Call::Follow(number), watch);
        }
        match self.random.below(100) {
            0 => journal.learn_ranges(&self.ranges),
            1 => journal.receive(Call::Report, PeerRequest::report(false)),
            5 => {
                // The report may be old, as that of an operator is.
                let last = moves.reports.last().and_then(|report| report.incoming.as_ref());
                if let Some(running) = last {
                    journal.receive(Call::Report, PeerRequest::cancel(&running.range));
                }
            }
            2..5 => {
                let mut keys: Vec<_> =
                    (0..RANGES).flat_map(|at| [counter(at), shelf(at)]).collect();
                keys.push(LEASE);
                let key = keys.swap_remove(self.random.below(keys.len() as u64) as usize);
                let whole = self.ranges.range_of(&key);
                let mut moved = whole.clone();
                match self.random.below(3) {
                    0 => {}
                    1 => moved.start = key.clone(),
                    _ => moved.end = Range::of_key(key.clone()).end,
                }
                journal.receive(Call::Report, PeerRequest::pull(&moved, self.ranges.owner(&key)));
            }
            _ => {}
        }
    }

    /// The clients' map learns of moves late.
    pub(super) fn on_report(&mut self, reply: Reply) -> Verdict {
        let Some(response) = reply.into_response() else { return Ok(()) };
        let report: RangeReport = decode(&response)?;
        if let Some(merged) = self.ranges.merged(&report.ranges().ok_or("a map is malformed")?) {
            self.ranges = Arc::new(merged);
        }
        self.moves.as_mut().expect("it has asked").reports.push(report);
        Ok(())
    }

    pub(super) fn on_feed(&mut self, journal: u32, reply: Reply) -> Verdict {
        let watcher = &mut self.moves.as_mut().expect("it has asked").watchers[journal as usize];
        watcher.is_polling = false;
        let changes = match reply {
            Reply::Changes(changes) => changes,
            Reply::CursorExpired => {
                *watcher = Watcher::default();
                return Ok(());
            }
            _ => return Ok(()),
        };
        watcher.cursor = Some(changes.next);
        for event in changes.events.into_iter().filter(|event| event.key.len() == 1) {
            let row = event.row.ok_or("a feed shows the delete of a counter")?;
            let Counted { value, .. } = decode(&row.value)?;
            let last = watcher.counters.insert(event.key, value);
            check(last.is_none_or(|last| last + 1 == value), "a feed skips or repeats a change")?;
        }
        Ok(())
    }

    /// Asks a journal of a calm cluster for its report.
    pub(super) fn report_of(&mut self, number: u32) -> Result<RangeReport, &'static str> {
        self.moves.as_mut().expect("it has moves").reports.clear();
        self.sites[number as usize].journal.receive(Call::Report, PeerRequest::report(false));
        self.settle()?;
        let report = self.moves.as_mut().and_then(|moves| moves.reports.pop());
        report.ok_or("a journal does not report")
    }

    /// Checks that each key is stored once, where it is counted, and that no page is left.
    pub(super) fn check_moves(&mut self) -> Verdict {
        for _ in 0..CLEANUP_STEPS {
            self.advance(false)?;
        }
        let mut pages = 0;
        for number in 0..JOURNALS {
            let report = self.report_of(number)?;
            check(report.incoming.is_none(), "a move never ends")?;
            let ranges = report.ranges().ok_or("a map is malformed")?;
            let mut keys = 0;
            let mut bytes = 0;
            for (register, value) in &self.sites[number as usize].registers {
                check(register[0] != UNOWNED, "pages are never freed")?;
                pages += u32::from(register[0] == PAGE);
                if let Some(key) = Row::key_of_register(register) {
                    check(ranges.owner(key) == number, "a row is left behind")?;
                    let row: Row = decode(value)?;
                    let parts = 1 + row.extent.map_or(0, |extent| u64::from(extent.count));
                    keys += 1;
                    bytes += 64 * parts + (key.len() + row.value.len()) as u64;
                }
            }
            check((report.keys, report.bytes) == (keys, Some(bytes)), "a journal miscounts")?;
        }
        check(pages == PAGES, "pages are left behind")
    }
}
