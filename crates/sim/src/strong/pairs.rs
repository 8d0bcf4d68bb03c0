//! The workload of scenario `pairs`: short transactions on a few of four *cells*, which are in
//! different ranges. Each cell has a tally of its transactions with every other one, so two cells
//! that disagree prove that a transaction was torn.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, BufMut, Bytes};
use kvorum_journal::{Miss, Range, Row, Transaction};
use kvorum_node::ClientOperation;
use kvorum_node::strong::{Invocation, Procedure, ProcedureInput};

use super::procedure::attempt;
use crate::random::{Purpose, Random};

/// Between any two of them is a boundary that every run begins with.
const KEYS: [&str; CELLS] = ["a-cell", "m-cell", "t-cell", "~cell"];
const CELLS: usize = 4;
/// How often a slow reader is resumed before it goes on, which takes about three seconds.
const SLOW_RUNS: u32 = 1200;

/// How often two cells were written together, and by which meeting at last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    count: u64,
    writer: u64,
}

/// A transaction. Its output has the cells as it has left them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meeting {
    id: u64,
    kind: Kind,
}

/// Its value is the first byte of the input, which is longer than that of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Kind {
    Plain = b'p',
    /// It pauses after its first lock, so that a change of leader can lose that.
    Slow = b'q',
    /// It reads the cell of its coordinator with a scan.
    Scanning = b'r',
}

/// A meeting at its coordinator.
#[derive(Debug)]
struct Running {
    meeting: Meeting,
    is_busy: Arc<AtomicBool>,
    busy_runs: u32,
}

/// The tallies that clients have seen.
#[derive(Default)]
pub(super) struct Tallies {
    /// By pair and count: the writer, and when that was first seen.
    known: BTreeMap<((usize, usize), u64), (u64, Duration)>,
    counts_by_writer: BTreeMap<u64, u64>,
}

impl Meeting {
    pub(super) fn draw(random: &mut Random) -> Self {
        Self { id: random.next(), kind: Kind::Plain }
    }

    /// Gives some of those that only read another kind.
    pub(super) fn varied(self) -> Self {
        let kind = match self.id % 32 {
            1 => Kind::Slow,
            _ if self.id % 4 == 3 => Kind::Scanning,
            _ => Kind::Plain,
        };
        Self { kind, ..self }
    }

    /// A write of each pair in both orders. Unless one gives way, they deadlock.
    pub(crate) fn opposing(random: &mut Random) -> Vec<Self> {
        let mut by_cells = BTreeMap::new();
        while by_cells.len() < CELLS * (CELLS - 1) {
            let meeting = Self::draw(random);
            if meeting.is_write() {
                by_cells.insert(meeting.cells(), meeting);
            }
        }
        by_cells.into_values().collect()
    }

    pub(super) fn decode(input: &[u8]) -> Option<Self> {
        let (mark, id) = input.split_first()?;
        let mut kinds = [Kind::Plain, Kind::Slow, Kind::Scanning].into_iter();
        let kind = kinds.find(|kind| *kind as u8 == *mark)?;
        Some(Self { id: u64::from_be_bytes(id.try_into().ok()?), kind })
    }

    pub(super) fn start(self, is_busy: Arc<AtomicBool>) -> Box<dyn Procedure> {
        let busy_runs = if self.kind == Kind::Slow { SLOW_RUNS } else { 0 };
        Box::new(Running { meeting: self, is_busy, busy_runs })
    }

    pub(super) fn is_write(self) -> bool {
        self.id.is_multiple_of(2)
    }

    pub(super) fn operation(self) -> ClientOperation {
        let mut invocation = Invocation::default();
        invocation.input = [&[self.kind as u8][..], &self.id.to_be_bytes()].concat().into();
        invocation.needs_space = self.is_write();
        let attempt = if self.is_write() { Some(attempt(self.id)) } else { None };
        ClientOperation::procedure(KEYS[self.cells()[0]].into(), invocation, attempt)
    }

    /// The cells that it uses, beginning with that of its coordinator.
    fn cells(self) -> Vec<usize> {
        let mut random = Random::stream(self.id, Purpose::Bank);
        let mut unused: Vec<usize> = (0..CELLS).collect();
        let count = if self.is_write() { 2 } else { 3 };
        (0..count).map(|_| unused.swap_remove(random.index(unused.len()))).collect()
    }
}

impl Procedure for Running {
    fn run(&mut self, rows: &mut Transaction<'_>, _: ProcedureInput) -> Result<Bytes, Miss> {
        let meeting = self.meeting;
        let cells = meeting.cells();
        let scans = meeting.kind == Kind::Scanning;
        // The coordinator's own cell comes last, so that the other locks alone keep the order.
        for cell in cells.iter().skip(scans.into()).rev() {
            rows.get(KEYS[*cell].as_bytes())?;
            if self.busy_runs > 0 {
                self.busy_runs -= 1;
                self.is_busy.store(true, Ordering::Relaxed);
                return Err(Miss::BUSY);
            }
        }
        let mut output = Vec::new();
        for (index, cell) in cells.iter().enumerate() {
            let key = Bytes::from_static(KEYS[*cell].as_bytes());
            let stored = if scans && index == 0 {
                rows.scan(&Range::of_key(key))?.rows.first().map(|found| found.row.value.clone())
            } else {
                rows.get(&key)?.map(|row| row.value.clone())
            };
            let mut tallies = decode_cell(&mut stored.unwrap_or_default());
            if meeting.is_write() {
                let tally = &mut tallies[cells[1 - index]];
                *tally = Tally { count: tally.count + 1, writer: meeting.id };
                rows.put(KEYS[*cell], Row::new(encode_cell(tallies)));
            }
            output.extend(encode_cell(tallies));
        }
        Ok(output.into())
    }
}

impl Tallies {
    /// Checks the output of a meeting. An error describes a violation.
    pub(super) fn record(
        &mut self,
        meeting: Meeting,
        mut output: Bytes,
        invoked: Duration,
        now: Duration,
    ) -> Result<(), String> {
        let mut seen = BTreeMap::new();
        for cell in meeting.cells() {
            seen.insert(cell, decode_cell(&mut output));
        }
        for (cell, tallies) in &seen {
            for (other, tally) in tallies.iter().copied().enumerate() {
                if seen.get(&other).is_some_and(|others| others[*cell] != tally) {
                    return Err(format!("cells {cell} and {other} disagree in {seen:?}"));
                }
                let pair = (other.min(*cell), other.max(*cell));
                let mut later = self.known.range((pair, tally.count + 1)..=(pair, u64::MAX));
                if later.any(|(_, (_, seen_at))| *seen_at < invoked) {
                    return Err(format!("a request at {invoked:?} finds the stale {tally:?}"));
                }
                let (writer, _) =
                    self.known.entry((pair, tally.count)).or_insert((tally.writer, now));
                let count = self.counts_by_writer.entry(tally.writer).or_insert(tally.count);
                if *writer != tally.writer || *count != tally.count {
                    return Err(format!("{tally:?} of {pair:?} was undone, or has run twice"));
                }
            }
        }
        Ok(())
    }
}

fn encode_cell(tallies: [Tally; CELLS]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for tally in tallies {
        encoded.put_u64(tally.count);
        encoded.put_u64(tally.writer);
    }
    encoded
}

/// Takes one cell from the front. An absent one has only zeros.
fn decode_cell(encoded: &mut Bytes) -> [Tally; CELLS] {
    let mut next = || encoded.try_get_u64().unwrap_or(0);
    core::array::from_fn(|_| Tally { count: next(), writer: next() })
}
