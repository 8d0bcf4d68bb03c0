//! Keeps a journal's range map, and redirects requests for keys that other journals own.
//!
//! The map is exact for the journal's own ranges, because those change only with its own commits.
//! If a rollback has lost some of these commits, `loss` deals with the difference. For all other
//! ranges the map is a *hint*: the journal that it names may answer with a newer map.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, Span};
use prost::Message;

use super::records::Subject;
use crate::feed::moves::Move;
use crate::format::peer::{Handover, ReportRequest, Wanted};
use crate::format::{Change, Kind, decode, encode};
use crate::journal::{BatchJob, Journal};
use crate::range::map::Assignment;
use crate::{Corrupt, Cursor, Mutant, Range, RangeMap, RangeReport, Reply, Watch};

/// A report lists a journal as the target of a move for this long after its last read.
const TARGET_MEMORY: Duration = Duration::from_secs(10);

#[derive(Message)]
pub(super) struct OwnershipRecord {
    #[prost(message, repeated, tag = "1")]
    ranges: Vec<Assignment>,
    #[prost(message, repeated, tag = "2")]
    pub(super) leftovers: Vec<Range>,
}

impl<C> Journal<C> {
    /// Gives the journal a range map that may know of later moves. It is merged at the next advance
    /// after recovery. News about the journal's own ranges waits while a handover is in progress.
    pub fn learn_ranges(&mut self, ranges: &Arc<RangeMap>) {
        let Some(across) = &mut self.across else { return };
        across.hints = match across.hints.take() {
            Some(earlier) => Some(earlier.merged(ranges).map_or(earlier, Arc::new)),
            None => Some(Arc::clone(ranges)),
        };
    }

    /// Like [`Self::learn_ranges`], for the map in another journal's response. Returns whether the
    /// response had a valid map.
    pub(super) fn learn(&mut self, ranges: Vec<Assignment>) -> bool {
        let Some(ranges) = RangeMap::from_assignments(ranges) else { return false };
        self.learn_ranges(&Arc::new(ranges));
        true
    }

    pub(super) fn adopt_hints(&mut self) {
        let trusts_maps = self.trusts_maps();
        let across = self.across();
        let Some(hints) = across.hints.take() else { return };
        let site = &mut across.site;
        let Some(merged) = site.ranges.merged(&hints) else {
            return self.set_disputes(Vec::new());
        };
        let mut changes = site.ranges.changes_for(site.number, &merged);
        if changes.is_empty() || trusts_maps && !site.locks.has_exclusive_span(&Span::default()) {
            site.ranges = Arc::new(merged);
            if !changes.is_empty() {
                self.invalidate_reads();
            }
            return self.set_disputes(Vec::new());
        }
        // The hints say that this journal's own ranges have changed, so merge only those about
        // other journals. A range that is locked for a handover waits for the resolution, which
        // also brings the counts to subtract. Any other change is a move that a rollback has taken
        // from this log. Believing it would serve a range without its rows, or abandon rows that
        // the new owner may need.
        site.ranges = Arc::new(site.ranges.with_hints_for_others(site.number, &merged));
        changes.retain(|change| {
            let is_awaited = change.journal != site.number
                && site.locks.has_exclusive_span(&change.range.span());
            !is_awaited && !trusts_maps
        });
        across.hints = Some(hints);
        self.set_disputes(changes);
    }

    fn trusts_maps(&self) -> bool {
        !self.conditions.peers_are_current || self.config.omits(Mutant::TrustMaps)
    }

    /// For a new leader that finds no stored map. This log has then taken no range over, so of its
    /// ranges in the caller's map it has only those that have never moved.
    pub(super) fn keep_first_ranges(&mut self) {
        if self.trusts_maps() {
            return;
        }
        let site = &mut self.across().site;
        let own = site.ranges.retaining(|journal, version| journal != site.number || version == 0);
        let given = core::mem::replace(&mut site.ranges, Arc::new(own));
        self.learn_ranges(&given);
    }

    /// A version above those of all moves that this journal has heard of.
    pub(super) fn after_all_moves(&mut self) -> u64 {
        let across = self.across();
        let maps = across.hints.iter().chain([&across.site.ranges]);
        maps.flat_map(|map| map.versions()).max().map_or(0, |version| version + 1)
    }

    pub(super) fn map(&self) -> &RangeMap {
        &self.across.as_ref().expect("only a journal with ranges has a map").site.ranges
    }

    pub(in crate::journal) fn owns(&self, key: &[u8]) -> bool {
        self.across
            .as_ref()
            .is_none_or(|across| across.site.ranges.owner(key) == across.site.number)
    }

    pub(super) fn owns_all(&self, range: &Range) -> bool {
        self.across
            .as_ref()
            .is_none_or(|across| across.site.ranges.owns_all(across.site.number, range))
    }

    /// Whether a register holds a *stray* row: one whose key this journal does not own.
    pub(in crate::journal) fn is_stray(&self, register: &[u8]) -> bool {
        Kind::Row.holds(register) && !self.owns(&register[1..])
    }

    pub(super) fn owns_wanted(&self, wanted: &Wanted) -> bool {
        let number = self.across.as_ref().map(|across| across.site.number);
        let is_first_owner = |range| Some(self.map().first_portion(range).journal) == number;
        wanted.all_keys().all(|key| self.owns(key))
            && wanted.range.iter().all(is_first_owner)
            && wanted.handover.iter().all(|range| self.owns_all(range))
    }

    pub(in crate::journal) fn is_covered(&self, watch: &Watch) -> bool {
        self.across.as_ref().is_none_or(|across| watch.is_covered(&across.site.ranges))
    }

    /// At least the version of the move that brought the job's home key to this journal. It can be
    /// higher, even for a key that has never moved, if a neighbouring range has arrived later. 0 if
    /// the job has no home key, or the key is not owned here.
    pub(in crate::journal) fn arrival_of(&self, job: &BatchJob<C>) -> u64 {
        match (&self.across, &job.home) {
            (Some(across), Some(home)) if self.owns(home) => across.site.ranges.version_of(home),
            _ => 0,
        }
    }

    /// Checks a job against the current range map, and returns it if it can be evaluated here.
    /// Otherwise the job is redirected to the owner, or waits for a handover. Scans and locks that
    /// a move has invalidated are discarded.
    pub(in crate::journal) fn check_ownership(
        &mut self,
        mut job: BatchJob<C>,
    ) -> Option<BatchJob<C>> {
        let Some(across) = &self.across else { return Some(job) };
        let site = &across.site;
        let mut owner = site.number;
        if let Some(home) =
            job.home.as_ref().filter(|_| !self.config.omits(Mutant::RunAwayFromHome))
        {
            owner = site.ranges.owner(home);
            // The home key is locked for a handover, which the target may have committed already.
            // Wait for the outcome. Otherwise the job could leave a receipt here with a version
            // above the move's. The new owner would not suspect that, and would run a retry again.
            if job.attempt.is_some()
                && site.locks.is_locked(home, Mode::Shared, job.transaction())
                && site.locks.has_exclusive_span(&Range::of_key(home.clone()).span())
            {
                let claim = Claim::of_key(Mode::Shared, home.clone());
                self.wait_for_locks(job, claim);
                return None;
            }
        }

        let mut own_range = job.aside.as_ref().and_then(|aside| aside.range.clone());
        let mut has_outdated_scan = false;
        if let Some(scan) = job.scan.as_ref().filter(|scan| scan.portion.is_some()) {
            let portion = site.ranges.first_portion(&scan.range);
            has_outdated_scan = portion.journal != site.number || scan.portion != Some(portion);
            if job.ticket.is_none() {
                own_range = Some(scan.range.clone());
            }
        }
        if let Some(range) = own_range.as_ref().filter(|range| !range.of_pages) {
            owner = site.ranges.first_portion(range).journal;
        }
        if owner != site.number {
            self.end_run(&mut job);
            // Redirect a write only after this journal's pending notices are delivered. The
            // client's previous write may have run here, and its node, which expected the same
            // journal again, has not waited for that write's messages. Those of the redirected
            // write must not overtake them.
            match job.call {
                Some(call) if job.attempt.is_some() && !self.announcer.running.is_empty() => {
                    self.announcer.waiting.push((call, None, Reply::Moved(owner)));
                }
                call => self.reply(call, Reply::Moved(owner)),
            }
            return None;
        }

        let ranges = Arc::clone(&site.ranges);
        if has_outdated_scan {
            job.ticket = None;
            self.step_aside(&mut job).range = own_range;
        }
        // The map has changed during the run. Writes go to the journals that the new map names, so
        // abort the run unless those are still the journals that hold its locks.
        if let Some(run) = job.aside.as_mut().and_then(|aside| aside.run.as_mut())
            && !Arc::ptr_eq(&run.ranges, &ranges)
        {
            if run.foreign.fits(&ranges) {
                run.ranges = ranges;
                // The postponed requests name their journals by the old map.
                Arc::make_mut(&mut run.foreign).rest.clear();
            } else {
                self.end_run(&mut job);
                self.invalidate_reads();
            }
        }
        Some(job)
    }

    /// On the source: applies a handover that `target` has committed. The map now names `target` as
    /// the range's owner. The range's rows are subtracted from this journal's counts, and become
    /// leftovers.
    pub(in crate::journal) fn give_away(&mut self, handover: Handover, target: u32, version: u64) {
        let Handover { range, totals, locked_at } = handover;
        self.begin_chore();
        self.state.version = self.state.version.max(version);
        if !self.config.omits(Mutant::ForgetTotals) {
            self.remove_range(totals);
        }
        self.add_leftovers(range.clone());
        let mut ranges = self.map().with_move(&range, target, version);
        if self.config.omits(Mutant::KeepGivenRange) {
            ranges = self.map().clone();
        }
        let marker = self.change_owner(range.clone(), ranges);
        if let Some(locked_at) = locked_at {
            self.note_move(Move::departure(range, version, marker, locked_at, target));
        }
    }

    /// Adds a new map to the open batch, and a *marker* at which the feeds of the moved range stop.
    /// Returns the position just before the marker.
    pub(super) fn change_owner(&mut self, moved: Range, ranges: RangeMap) -> Cursor {
        let marker = self.cursor();
        // A commit keeps only the last image of each page. With later writes in it, a feed that
        // stops at the marker would show roots without their pages.
        self.batch.is_closed = true;
        self.across().site.ranges = Arc::new(ranges);
        self.batch
            .commit
            .changes
            .push(Change { moved: Some(Box::new(moved)), ..Change::default() });
        self.store_ownership();
        marker
    }

    pub(super) fn store_ownership(&mut self) {
        let record = self.ownership_record();
        self.store_record(Subject::Ownership(()), &record);
    }

    pub(super) fn ownership_record(&mut self) -> Bytes {
        let ranges = self.map().assignments();
        let leftovers = self.across().leftovers.ranges.clone();
        encode(&OwnershipRecord { ranges, leftovers })
    }

    pub(super) fn restore_ownership(&mut self, record: Bytes) -> Result<(), Corrupt> {
        let OwnershipRecord { ranges, leftovers } = decode(record)?;
        let stored = RangeMap::from_assignments(ranges);
        let stored = stored.ok_or_else(|| Corrupt("the ranges are out of order".to_owned()))?;
        if !self.config.omits(Mutant::ForgetOwnership) {
            let given = core::mem::replace(&mut self.across().site.ranges, Arc::new(stored));
            self.learn_ranges(&given);
        }
        self.across().leftovers.ranges = leftovers;
        Ok(())
    }

    /// Builds the journal's report. If the request asks for a move, starts that first.
    pub(super) fn report(&mut self, request: &ReportRequest) -> RangeReport {
        // A journal with a loss would reject the requests for that range too.
        let has_loss = self.across().losses.is_any();
        if let Some(range) = request.pull.as_ref().filter(|_| !has_loss) {
            self.begin_move(range, request.source);
        }
        if let Some(range) = &request.cancel {
            self.cancel_move(range);
        }
        let mut report = RangeReport {
            incoming: self.running_move(),
            cancelled: self.cancelled_move(),
            ranges: self.map().assignments(),
            keys: self.state.keys,
            bytes: self.fill().filter(|fill| fill.is_complete).map(|fill| fill.bytes),
            has_leftovers: self.has_leftovers(),
            has_loss,
            is_comparing: self.is_comparing(),
            ..RangeReport::default()
        };
        let now = self.conditions.now;
        let across = self.across();
        report.calls_per_second = across.sampler.calls_per_second(now);
        across.targets.retain(|_, read_at| now < *read_at + TARGET_MEMORY);
        report.targets.extend(across.targets.keys());
        if request.wants_samples {
            report.samples.extend(across.sampler.samples.iter().cloned());
        }
        report
    }
}
