//! Connects a shard to its scheduler of background work: names the kinds of work and their rates,
//! and times the ordinary requests to which they yield. See `docs/internals/background.md`.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_background::{SLOT_BYTES, Scheduler, Wait};

use super::overload::{Overload, Sample};
use super::{Context, Local, Origin};
use crate::Work;
use crate::shard::io::PAGE_BYTES;

/// A step of background work in flight.
pub(crate) type Step = kvorum_background::Step<Work>;

/// The slots of a full page.
pub(crate) const PAGE_SLOTS: u32 = PAGE_BYTES / SLOT_BYTES;
/// The keys of a purge or of a move that count as one slot.
pub(crate) const SLOT_ROWS: u32 = 8;

/// A request counts with at most this time. It then waits for something else than capacity, such as
/// a failover.
const LONGEST_TIMED: Duration = Duration::from_millis(500);
/// The bytes per second that scans for garbage may read.
const PURGE_SCAN_RATE: u64 = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct Background {
    scheduler: Scheduler<Work>,
    /// The request that is being timed.
    timed: Option<(Origin, Sample)>,
    overload: Overload,
    /// The bulk requests that have started, and have had no response.
    bulk: BTreeMap<Origin, Step>,
    /// How many of those are [`Work::ForwardedBulk`].
    forwarded: usize,
    /// Indexed by [`Work`].
    started_slots: [u64; Work::ALL.len()],
}

/// The slots of a request or a row of this size.
pub(crate) fn slots_for(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX).div_ceil(SLOT_BYTES).max(1)
}

impl Context {
    /// The most slots that a new step of `work` should take, or what it has to wait for.
    pub(crate) fn room(&mut self, work: Work) -> Result<u32, Wait> {
        let now = self.now.elapsed;
        if self.mutants().starved == Some(work) && self.are_requests_late() {
            return Err(Wait::Until(now + Duration::from_millis(100)));
        }
        self.apply_rate(work);
        self.background.scheduler.room(now, work)
    }

    /// The slots that `work` may have in flight, for work that never waits.
    pub(crate) fn slots(&mut self, work: Work) -> u32 {
        self.background.scheduler.slots(self.now.elapsed, work)
    }

    pub(crate) fn set_urgent(&mut self, work: Work, is_urgent: bool) {
        self.background.scheduler.set_urgent(work, is_urgent);
    }

    pub(crate) fn start_step(&mut self, work: Work, slots: u32) -> Step {
        self.background.started_slots[work as usize] += u64::from(slots);
        self.background.scheduler.start(self.now.elapsed, work, slots)
    }

    pub(crate) fn started_slots(&self) -> [u64; Work::ALL.len()] {
        self.background.started_slots
    }

    /// Frees the slots of a step. Its `bytes` count against the rate of its kind of work.
    pub(crate) fn finish_step(&mut self, step: Step, bytes: u64) {
        self.background.scheduler.finish(self.now.elapsed, step, bytes);
    }

    /// Accounts for a read that another node's repair has asked for, and has sized.
    pub(crate) fn note_read_for_peer(&mut self, slots: u32) {
        let step = self.start_step(Work::Source, slots);
        self.finish_step(step, 0);
    }

    /// Counts bytes against the rate of `work`, and returns when that allows the next step.
    pub(crate) fn charge(&mut self, work: Work, bytes: u64) -> Duration {
        self.apply_rate(work);
        let now = self.now.elapsed;
        self.background.scheduler.charge(now, work, bytes);
        match self.background.scheduler.room(now, work) {
            Err(Wait::Until(time)) => time,
            Ok(_) | Err(Wait::Full) => now,
        }
    }

    fn apply_rate(&mut self, work: Work) {
        let limits = self.limits();
        let repair_rate = limits.repair_rate.unwrap_or(limits.pull_bytes_per_second);
        let rate = match work {
            Work::Repair => Some(repair_rate),
            Work::Stream | Work::Move => limits.transfer_rate.or(Some(repair_rate)),
            Work::Verification => Some(self.config.verify_rate),
            Work::Hints => Some(limits.hints.bytes_per_second),
            Work::Purge => Some(PURGE_SCAN_RATE),
            Work::Flush | Work::Conversion | Work::Bulk | Work::ForwardedBulk | Work::Source => {
                None
            }
        };
        self.background.scheduler.set_rate(work, rate);
    }

    pub(crate) fn are_requests_late(&mut self) -> bool {
        self.background.scheduler.are_requests_late(self.now.elapsed)
    }

    /// Notes that this shard has rejected an ordinary request as overload, or that a node from
    /// which it fetches has late requests.
    pub(crate) fn note_overload(&mut self) {
        self.background.scheduler.record_overload(self.now.elapsed);
    }

    /// Starts to time an ordinary request, unless another one is being timed.
    pub(crate) fn time_request(&mut self, origin: Origin, timeout: Duration, operations: usize) {
        let now = self.now.elapsed;
        let Background { scheduler, timed, .. } = &mut self.background;
        let age = |sample: &Sample| now.saturating_sub(sample.started_at);
        if timed.take_if(|(_, sample)| age(sample) > LONGEST_TIMED).is_some() {
            scheduler.record_request(now, LONGEST_TIMED);
        }
        timed.get_or_insert((origin, Sample { started_at: now, timeout, operations }));
    }

    /// Leaves out a request that is slow because this node is behind. Repair must not yield to it.
    pub(crate) fn stop_timing(&mut self, origin: Origin) {
        self.background.timed.take_if(|(timed, _)| *timed == origin);
    }

    /// Whether an ordinary request is likely to end in time behind this many operations.
    pub(crate) fn can_finish(&self, timeout: Duration, operations: usize) -> bool {
        self.background.overload.admits(self.now.elapsed, timeout, operations)
    }

    /// Has a bulk request hold its slots until its response.
    pub(crate) fn hold_for_bulk(&mut self, origin: Origin, step: Step) {
        self.background.forwarded += usize::from(step.work() == Work::ForwardedBulk);
        if let Some(repeated) = self.background.bulk.insert(origin, step) {
            self.finish_bulk(repeated);
        }
    }

    fn finish_bulk(&mut self, step: Step) {
        self.background.forwarded -= usize::from(step.work() == Work::ForwardedBulk);
        self.finish_step(step, 0);
        self.send_local(Local::BulkEnded);
    }

    /// Number of bulk requests that have started, and have had no response.
    pub(crate) fn bulk_in_flight(&self) -> usize {
        self.background.bulk.len()
    }

    /// The same for one of the two kinds of bulk requests.
    pub(crate) fn bulk_in_flight_of(&self, work: Work) -> usize {
        let Background { bulk, forwarded, .. } = &self.background;
        if work == Work::ForwardedBulk { *forwarded } else { bulk.len() - forwarded }
    }

    /// Whether a request keeps its mark as bulk work when it is forwarded, and so waits for slots
    /// again. That holds only for its first hop. Otherwise the forwarded requests of two nodes
    /// could hold all slots, and each wait for those of the other.
    pub(crate) fn forwards_as_bulk(&self, origin: Origin) -> bool {
        self.background.bulk.get(&origin).is_some_and(|step| step.work() == Work::Bulk)
    }

    pub(super) fn note_response(&mut self, origin: Origin) {
        let now = self.now.elapsed;
        if let Some((_, sample)) = self.background.timed.take_if(|(timed, _)| *timed == origin) {
            let took = now.saturating_sub(sample.started_at).min(LONGEST_TIMED);
            self.background.scheduler.record_request(now, took);
            self.background.overload.record(now, sample);
        }
        // A bulk request can be the timed one too, since it loses its mark if it is routed afresh.
        if let Some(step) = self.background.bulk.remove(&origin) {
            self.finish_bulk(step);
        }
    }
}
