//! Deals with what a rollback has left on only one side. A journal has a *loss* while one of these
//! lasts, and then rejects all requests for its keys:
//!
//! - A transaction or a move with another journal is *torn*. An operator has to accept that.
//! - A newer map gives it a range that its log has not taken over. It takes that *missing* range
//!   from a journal whose log still owns it. If none does, an operator can let it start empty.
//! - A newer map takes a range that its log has not given away. The new owner can take the rows. If
//!   it has the range already, they are *outdated*, and an operator can have them deleted.
//!
//! The last two are *disputes*. Meanwhile the journal's own map stays as its log has it, so the
//! recovery of a range is an ordinary move.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode};
use prost::Message;

use super::comparison::RETRY_AFTER;
use super::leftovers::UNNOTICED_VERSION;
use super::records::Subject;
use crate::capacity::{Totals, Weighed};
use crate::format::peer::{Body, PeerResponse};
use crate::format::{Kind, decode, encode};
use crate::journal::{BatchJob, Chore, Journal};
use crate::range::map::{Assignment, Holding};
use crate::range::successor;
use crate::scan::Scan;
use crate::{Corrupt, PageRow, Range, Reply, Row};

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The journals with which a transaction or a move is torn.
    torn: BTreeSet<u32>,
    /// The disputed ranges, as the newer map assigns them.
    disputes: Vec<Holding>,
    /// Whether an operator has given up the disputed ranges that cannot be recovered.
    is_accepted: bool,
    /// The range whose outdated rows are being deleted, with its present owner.
    discarding: Option<Holding>,
    is_unstored: bool,
    /// The position of the commit in which this leader has first stored the loss.
    stored_at: Option<u64>,
    is_queued: bool,
}

#[derive(Message)]
struct LossRecord {
    #[prost(uint32, repeated, tag = "1")]
    torn: Vec<u32>,
    /// The newer map, if there are disputes.
    #[prost(message, repeated, tag = "2")]
    hints: Vec<Assignment>,
}

impl Losses {
    pub(super) fn has_disputes(&self) -> bool {
        !self.disputes.is_empty()
    }

    pub(super) fn is_any(&self) -> bool {
        self.has_disputes() || !self.torn.is_empty() || self.discarding.is_some()
    }
}

impl<C> Journal<C> {
    /// Whether the journal replies [`Reply::Incomplete`], because a rollback has left a move or a
    /// transaction on only one side. That needs [`Conditions::peers_are_current`].
    ///
    /// [`Conditions::peers_are_current`]: crate::Conditions::peers_are_current
    #[must_use]
    pub fn has_loss(&self) -> bool {
        // A deposed leader lacks the commits of its successor, and may take that for a loss. It
        // cannot commit its finding, so only a committed one counts.
        self.across.as_ref().is_some_and(|across| {
            across.losses.is_any()
                && across.losses.stored_at.is_some_and(|stored| stored <= self.applied.position)
        })
    }

    /// Goes on despite the [loss](Self::has_loss). Torn transactions stay as they are. Once all
    /// other journals have responded, a range that none of them has starts empty, and the outdated
    /// rows of a range that another has are deleted. Repeat this if the leader changes before that.
    pub fn accept_loss(&mut self) {
        if !self.has_loss() {
            return;
        }
        let losses = &mut self.across().losses;
        losses.is_unstored |= !losses.torn.is_empty();
        losses.torn.clear();
        losses.is_accepted = losses.has_disputes();
    }

    pub(super) fn on_torn(&mut self, journal: u32) {
        let losses = &mut self.across().losses;
        losses.is_unstored = true;
        // The lost transaction may be a move, of which only the other journal's map tells.
        if losses.torn.insert(journal) {
            self.begin_round(self.conditions.now);
        }
    }

    pub(super) fn set_disputes(&mut self, disputes: Vec<Holding>) {
        let losses = &mut self.across().losses;
        if losses.disputes == disputes {
            return;
        }
        let is_first = !losses.has_disputes();
        losses.disputes = disputes;
        losses.is_unstored = true;
        losses.is_accepted &= losses.has_disputes();
        if is_first {
            self.begin_round(self.conditions.now);
        }
    }

    /// Rejects a job that needs this journal's keys while it has a loss, and returns any other.
    pub(in crate::journal) fn reject_if_lost(&mut self, job: BatchJob<C>) -> Option<BatchJob<C>> {
        let Some(losses) = self.across.as_ref().map(|across| &across.losses) else {
            return Some(job);
        };
        let is_rejected = match job.peer.as_deref() {
            _ if !losses.is_any() => false,
            // A handover can end a dispute. It must not take torn or half deleted rows to a journal
            // that would serve them.
            Some(Body::Lock(request)) if let Some(range) = &request.wanted.handover => {
                // Only the owner in the newer map may take a disputed range. Any other target would
                // get outdated rows with the newest version. A map makes it give its move up.
                let target = request.transaction.coordinator();
                let mut disputes = losses.disputes.iter();
                if disputes.any(|other| other.journal != target && other.range.overlaps(range)) {
                    let ranges = self.map().assignments();
                    let response = PeerResponse { ranges, ..PeerResponse::default() };
                    return self.answer(job, Reply::Response(encode(&response)));
                }
                !losses.torn.is_empty() || losses.discarding.is_some()
            }
            Some(Body::Lock(_)) | None => true,
            // Such a report counts the keys for a client.
            Some(Body::Report(request)) => request.awaits_writers,
            Some(_) => false,
        };
        if is_rejected { self.answer(job, Reply::Incomplete) } else { Some(job) }
    }

    pub(super) fn queue_loss_chore(&mut self) {
        let can_settle = self.can_settle_disputes();
        let losses = &mut self.across().losses;
        if (losses.is_unstored || can_settle) && !losses.is_queued {
            losses.is_queued = true;
            self.queue.push_back(BatchJob::of_chore(Chore::Loss));
        }
    }

    fn can_settle_disputes(&mut self) -> bool {
        let across = self.across();
        across.losses.has_disputes()
            && across.losses.discarding.is_none()
            && across.comparisons.is_round_over()
    }

    /// Has the open batch sent, which stores the findings, and takes the next step in the disputes.
    pub(in crate::journal) fn run_loss_chore(&mut self, job: BatchJob<C>) {
        self.across().losses.is_queued = false;
        self.answer::<()>(job, Reply::Done);
        self.adopt_hints();
        if !self.can_settle_disputes() {
            return;
        }
        let holdings = self.across().comparisons.take_holdings();
        for dispute in self.across().losses.disputes.clone() {
            let holders = holdings.iter().filter_map(|holding| holding.within(&dispute.range));
            let newest = holders.max_by_key(|holding| holding.version);
            if dispute.journal == self.across().site.number {
                self.settle_missing(&dispute, newest);
            } else if let Some(holder) = newest {
                self.settle_outdated(holder);
            }
        }
        self.begin_round(self.conditions.now + RETRY_AFTER);
    }

    /// For a range that this journal should have, and that the log of `holder` owns a part of.
    fn settle_missing(&mut self, missing: &Holding, holder: Option<Holding>) {
        if let Some(holder) = holder {
            return self.begin_move(&holder.range, holder.journal);
        }
        // An unfinished copy is no state that the range has ever had, and its values may lack
        // pages. It must be deleted first, or its rows would be served.
        let across = self.across();
        let incoming = across.incoming.as_ref().map(|incoming| &incoming.progress.range);
        let mut stray = across.leftovers.ranges.iter().chain(incoming);
        if across.losses.is_accepted && !stray.any(|range| range.overlaps(&missing.range)) {
            let ranges = &mut across.site.ranges;
            *ranges = Arc::new(ranges.with_move(&missing.range, missing.journal, missing.version));
            across.is_ownership_unstored = true;
        }
    }

    /// For a range that this journal should not have, and that the log of `holder` owns too.
    fn settle_outdated(&mut self, holder: Holding) {
        let across = self.across();
        // Delete the rows only if that log has got the range later. A newer map alone proves
        // nothing: the journal that it names may have lost the range, and need these rows.
        let is_newer = holder.version > across.site.ranges.version_of(&holder.range.start);
        let claim = Claim::of_span(Mode::Exclusive, holder.range.span());
        if across.losses.is_accepted
            && across.losses.discarding.is_none()
            && is_newer
            && !across.site.locks.conflicts(&claim, None)
        {
            let range = holder.range.clone();
            across.losses.discarding = Some(holder);
            self.scan_outdated(range);
        }
    }

    fn scan_outdated(&mut self, range: Range) {
        let limit = Some(self.config.load_keys as u32);
        let scan = Scan::new(Kind::Row, Range { limit, ..range });
        self.start_scan(BatchJob::of_chore(Chore::Discard), scan);
    }

    /// Deletes a page of outdated rows, and gives their range up after the last. Until then the
    /// rows are this journal's, because no handover tells how much to subtract from its counts.
    pub(in crate::journal) fn discard_outdated(&mut self, job: &BatchJob<C>) {
        let page = self.page(job);
        let mut totals = Totals::default();
        for PageRow { key, row } in page.rows {
            totals.add(Weighed::of(&key, &row, self.config.paged_bytes));
            self.delete_stray(Row::register(&key), &row, UNNOTICED_VERSION);
        }
        self.begin_chore();
        self.remove_range(totals);
        let losses = &mut self.across().losses;
        let holder = losses.discarding.clone().expect("only its last page ends a discard");
        if let Some(last) = page.resume_after {
            return self.scan_outdated(Range { start: successor(&last), ..holder.range });
        }
        losses.discarding = None;
        losses.is_unstored = true;
        let ranges = self.map().with_move(&holder.range, holder.journal, holder.version);
        self.change_owner(holder.range, ranges);
    }

    pub(super) fn store_losses(&mut self) {
        let position = self.batch_position();
        let across = self.across();
        let losses = &mut across.losses;
        if !core::mem::take(&mut losses.is_unstored) {
            return;
        }
        let mut record = LossRecord::default();
        record.torn.extend(&losses.torn);
        if let Some(hints) = across.hints.as_ref().filter(|_| losses.has_disputes()) {
            record.hints = hints.assignments();
        }
        let record = encode(&record);
        if record.is_empty() {
            losses.stored_at = None;
        } else {
            losses.stored_at.get_or_insert(position);
        }
        self.replace_record(Subject::Loss(()), &record);
    }

    pub(super) fn restore_losses(&mut self, record: Bytes) -> Result<(), Corrupt> {
        let LossRecord { torn, hints } = decode(record)?;
        self.learn(hints);
        let losses = &mut self.across().losses;
        losses.torn.extend(torn);
        losses.is_unstored = true;
        Ok(())
    }
}
