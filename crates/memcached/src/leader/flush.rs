//! Runs the steps of a [flush](crate::flush) on a journal's leader.

use std::time::Duration;

use bytes::Bytes;
use kvorum_journal::{Miss, PastVersion, Range, Row, Transaction};
use kvorum_node::strong::{Procedure, ProcedureInput};
use kvorum_vclock::Timestamp;
use prost::Message;

use super::evaluate::Stop;
use super::item::{Item, Items};
use crate::flush::{
    Action, Arrival, Cutoff, Deletion, Finding, Progress, Report, Step, StepOutput, fingerprint,
};

/// The most keys that one step deletes. The journal commits that many in one slice.
const KEYS_PER_STEP: u32 = 1024;
/// No journal has issued a version before 2025.
const OLDEST_VERSION: u64 = Timestamp::from_parts(1_735_689_600_000, 0).to_bits();

#[derive(Debug)]
pub(super) struct FlushProcedure {
    pub(super) step: Step,
    /// Identifies this process.
    pub(super) process: u64,
    /// Kept between evaluations, so that the page is read only once.
    pub(super) listing: Option<Listing>,
}

#[derive(Debug)]
pub(super) struct Listing {
    keys: Vec<Bytes>,
    resume_after: Option<Bytes>,
}

#[derive(Debug, PartialEq)]
enum Age {
    Earlier,
    Later,
    Unknown,
}

impl Procedure for FlushProcedure {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        let start = &self.step.start;
        let report = match &self.step.action {
            _ if input.storage_id.0 != self.step.storage_id => Report::Outdated(()),
            Some(Action::FindCutoff(arrival)) if rows.owns(start) => {
                Report::Found(self.find(arrival, rows, input))
            }
            Some(Action::Delete(deletion)) => {
                let listing = match &mut self.listing {
                    Some(listing) => listing,
                    empty => empty.insert(list(start, deletion, rows)?),
                };
                Report::Deleted(delete(listing, deletion, &mut Items { rows, input })?)
            }
            Some(Action::FindCutoff(_)) | None => Report::Outdated(()),
        };
        Ok(StepOutput { report: Some(report) }.encode_to_vec().into())
    }
}

impl FlushProcedure {
    fn find(&self, arrival: &Arrival, rows: &Transaction<'_>, input: ProcedureInput) -> Finding {
        let now_ns = rows.now().as_nanos() as i64;
        let mut finding = Finding { process: self.process, now_ns, ..Finding::default() };
        if arrival.process != self.process {
            return finding;
        }
        let start = &self.step.start;
        let version_at = |time_ns: i64| {
            rows.version_at(start, Duration::from_nanos(time_ns.try_into().unwrap_or(0)))
        };
        // A version is never below the clock of the leader that issues it. So one that is below all
        // clocks at the arrival is earlier, whichever node has led. The reverse does not hold,
        // because versions can be ahead of the clocks.
        let age_ms = now_ns.saturating_sub(arrival.earliest_ns).max(0).unsigned_abs() / 1_000_000;
        let clock_ms = arrival.slowest_clock_ms.min(input.unix_ms.saturating_sub(age_ms + 1));
        let below_clocks = Timestamp::from_parts(clock_ms, 0).to_bits().saturating_sub(1);

        let earliest = version_at(arrival.earliest_ns);
        let end = rows.end_of_range(start);
        finding.is_final = earliest == version_at(arrival.latest_ns);
        finding.cutoff = Some(match earliest {
            PastVersion::Known(version) => {
                Cutoff { end, version: version.max(below_clocks), doubtful_version: 0 }
            }
            PastVersion::Before(doubtful_version) => {
                Cutoff { end, version: below_clocks, doubtful_version }
            }
        });
        finding
    }
}

fn list(start: &Bytes, deletion: &Deletion, rows: &Transaction<'_>) -> Result<Listing, Miss> {
    let mut range = Range::default();
    range.start = start.clone();
    range.end.clone_from(&deletion.cutoff.end);
    range.limit = Some(KEYS_PER_STEP);
    let page = rows.list(&range)?;
    let keys = page.rows.into_iter().map(|found| found.key).collect();
    Ok(Listing { keys, resume_after: page.resume_after })
}

fn delete(
    listing: &Listing,
    deletion: &Deletion,
    items: &mut Items<'_, '_>,
) -> Result<Progress, Miss> {
    // Load all rows together. They are judged as they are now, not as they were listed.
    let misses = listing.keys.iter().filter_map(|key| items.rows.get(key).err());
    if let Some(miss) = misses.reduce(Miss::and) {
        return Err(miss);
    }
    let mut progress = Progress { resume_after: listing.resume_after.clone(), doubtful_rows: 0 };
    for key in &listing.keys {
        match items.rows.get(key)?.map(|row| age_of(key, row, deletion)) {
            Some(Age::Earlier) => match deletion.expiry_ms {
                Some(expiry_ms) => expire_by(key, expiry_ms, items)?,
                None => items.rows.delete(key),
            },
            Some(Age::Unknown) => progress.doubtful_rows += 1,
            Some(Age::Later) | None => {}
        }
    }
    Ok(progress)
}

/// Moves a row's expiry forward. An item keeps its cas value, as with `touch`.
fn expire_by(key: &[u8], expiry_ms: u64, items: &mut Items<'_, '_>) -> Result<(), Miss> {
    let outlasts = |row: &&Row| row.expires_at_ms.is_none_or(|at_ms| at_ms > expiry_ms);
    let Some(mut row) = items.rows.get(key)?.filter(outlasts).cloned() else { return Ok(()) };
    row.expires_at_ms = Some(expiry_ms);
    let Some(mut item) = Item::of(&row) else {
        items.rows.put(key, row);
        return Ok(());
    };
    item.root.metadata.cas = Some(item.cas());
    items.put(key, &mut item).map_err(|stop| match stop {
        Stop::Miss(miss) => miss,
        _ => unreachable!("only an item with staged pages can be refused"),
    })
}

/// Whether a row's value was written before the flush.
fn age_of(key: &[u8], row: &Row, deletion: &Deletion) -> Age {
    let cas = Item::of(row).map_or(row.version, |item| item.cas());
    // A `touch` gives the row a new version, and keeps that of the value as its cas value. Without
    // this, an item that is often touched would outlast every flush. A cas value that a client has
    // chosen with the flag `E`, such as a counter, says nothing about the time.
    let written = if (OLDEST_VERSION..row.version).contains(&cas) { cas } else { row.version };
    if written <= deletion.cutoff.version
        || deletion.own_writes.binary_search(&fingerprint(key, cas)).is_ok()
    {
        Age::Earlier
    } else if written <= deletion.cutoff.doubtful_version {
        Age::Unknown
    } else {
        Age::Later
    }
}

#[cfg(test)]
mod tests {
    use kvorum_journal::Extent;
    use kvorum_redis::paged::{Metadata, StringRoot};

    use super::*;

    const CUTOFF: u64 = OLDEST_VERSION + 100;

    fn age(key: &[u8], version: u64, cas: Option<u64>) -> Age {
        let mut metadata = Metadata::default();
        metadata.cas = cas;
        let mut row = Row::new(StringRoot::inline(Bytes::new(), metadata).encode());
        row.extent = Some(Extent::new(1, 0));
        row.version = version;
        let cutoff = Cutoff { end: None, version: CUTOFF, doubtful_version: CUTOFF + 10 };
        let own_writes = vec![fingerprint(b"own", CUTOFF + 20)];
        age_of(key, &row, &Deletion { cutoff, own_writes, expiry_ms: None })
    }

    #[test]
    fn only_values_from_before_the_flush_are_deleted() {
        assert_eq!(age(b"key", CUTOFF, None), Age::Earlier);
        assert_eq!(age(b"key", CUTOFF + 1, None), Age::Unknown);
        assert_eq!(age(b"key", CUTOFF + 20, None), Age::Later);
        assert_eq!(age(b"own", CUTOFF + 20, None), Age::Earlier);
        assert_eq!(age(b"own", CUTOFF + 21, None), Age::Later);
    }

    #[test]
    fn neither_a_touch_nor_a_chosen_cas_value_changes_the_age() {
        assert_eq!(age(b"key", CUTOFF + 30, Some(CUTOFF)), Age::Earlier);
        assert_eq!(age(b"key", CUTOFF + 30, Some(CUTOFF + 20)), Age::Later);
        assert_eq!(age(b"key", CUTOFF + 30, Some(7)), Age::Later);
        assert_eq!(age(b"key", CUTOFF, Some(u64::MAX)), Age::Earlier);
    }
}
