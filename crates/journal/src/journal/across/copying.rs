//! Copies the pages of a large value to another journal, before the transaction that renames it
//! there commits. `transaction/relocation.rs` decides which values need that, and adopts the
//! copies.
//!
//! The coordinator reads the pages from their journal, the *source*, and has the *target* store
//! them under a hidden row. Either may be the coordinator itself. Only a few parts are in memory at
//! a time, and other jobs run in between.
//!
//! A copy belongs to the journal and not to a job, so the retry of a request that has timed out
//! goes on where that has stopped. A new leader starts again, and the hidden row of the old copy
//! expires.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kvorum_commit::{Claim, Mode, Requester, TransactionId};

use super::{Asked, Run};
use crate::extent::{number_of_page, page_key};
use crate::format::parts::CopyPart;
use crate::format::peer::{Body, PeerResponse};
use crate::journal::{BatchJob, Journal};
use crate::transaction::relocation::Original;
use crate::{Extent, Page, Range};

/// The most copies that advance at the same time.
const MAX_COPIES: usize = 4;
/// The most parts of a copy that wait for the target. With two, one travels while the other
/// commits.
const MAX_STORING: usize = 2;
/// The pause after a request has failed.
const RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Copying {
    /// The values that each run still waits for, the last one first. Its job is in `asking`.
    waiting: BTreeMap<TransactionId, Vec<Original>>,
    transfers: Vec<Transfer>,
    last_number: u64,
    /// The entries of `Site::copies`, oldest first, each with the time at which it is forgotten.
    finished: VecDeque<(Duration, Original)>,
}

/// A copy that is not complete yet.
#[derive(Debug)]
struct Transfer {
    /// Tells the responses for this transfer from those for an earlier one of the same value.
    number: u64,
    original: Original,
    /// The copy's id, and the number of pages that the target has confirmed.
    stored: Option<Extent>,
    /// The first page that is not on its way.
    next: u32,
    is_reading: bool,
    storing: usize,
    retry_at: Duration,
    forget_at: Duration,
}

/// The purpose of a transfer's request.
#[derive(Clone, Copy, Debug)]
pub(in crate::journal) enum CopyStep {
    Read { first: u32 },
    Store { end: u32 },
}

impl Transfer {
    /// The next request, and the journal that gets it.
    fn next_request(&mut self, most_pages: u32) -> Option<(u32, Body, CopyStep)> {
        let Original { source, extent, .. } = self.original;
        if self.stored.is_none() && self.storing == 0 {
            return Some(self.store(CopyPart { extent, begins_copy: true, ..CopyPart::default() }));
        }
        let is_busy = self.stored.is_none() || self.is_reading || self.storing >= MAX_STORING;
        if is_busy || self.next >= extent.count {
            return None;
        }
        self.is_reading = true;
        let range = Range {
            start: page_key(extent.id(), self.next).slice(1..),
            end: Some(page_key(extent.id(), extent.count).slice(1..)),
            limit: Some(most_pages),
            of_pages: true,
            ..Range::default()
        };
        Some((source, Body::ReadPages(range), CopyStep::Read { first: self.next }))
    }

    /// Takes the pages from `first` on, and returns the request that stores them, unless the
    /// transfer has gone back to earlier pages meanwhile.
    fn on_read(&mut self, first: u32, found: Page) -> Option<(u32, Body, CopyStep)> {
        let copy = self.stored.filter(|_| first == self.next)?;
        let last = found.resume_after.and_then(|last| number_of_page(&last));
        let end = last.map_or(self.original.extent.count, |last| last.saturating_add(1));
        self.next = end;
        let extent = Extent::new(copy.id(), first);
        Some(self.store(CopyPart { extent, end, pages: found.rows, ..CopyPart::default() }))
    }

    fn store(&mut self, part: CopyPart) -> (u32, Body, CopyStep) {
        self.storing += 1;
        let step = CopyStep::Store { end: part.end };
        let part = CopyPart { key: self.original.new_key.clone(), ..part };
        (self.original.target, Body::StoreCopy(Box::new(part)), step)
    }

    /// Takes the target's progress after a part that ends at `end`.
    fn on_stored(&mut self, end: u32, copy: Extent) {
        self.stored = Some(copy);
        // The target takes parts only in order. If it lacks this one, go back.
        self.next = if copy.count < end { copy.count } else { self.next.max(copy.count) };
    }
}

impl<C> Journal<C> {
    /// Lets a job step aside until these values are copied.
    pub(in crate::journal) fn await_copies(&mut self, mut job: BatchJob<C>, values: Vec<Original>) {
        self.step_aside(&mut job);
        if self.needs_exclusive_locks(&mut job) {
            return self.queue.push_back(job);
        }
        // Only the originals have to stay unchanged during the copy. If they are all here, release
        // the other locks, so that the keys which the transaction will overwrite remain in use.
        let number = self.across().site.number;
        if values.iter().all(|value| value.source == number) {
            self.end_run(&mut job);
        }
        let now = self.conditions.now;
        let aside = self.step_aside(&mut job);
        let across = self.across();
        let run = aside.run.get_or_insert_with(|| Run {
            id: across.coordinator.begin(),
            foreign: Arc::default(),
            ranges: Arc::clone(&across.site.ranges),
            page_rounds: 0,
            unanswered: 0,
            optional_until: None,
        });
        let mut claim = Claim::new(Mode::Shared);
        for value in &values {
            // If there is a finished copy, the evaluation has found that it has expired.
            across.site.copies.remove(value);
            if value.source == number {
                claim.add_key(value.key.clone());
            }
        }
        // Without this lock, a busy value would change during every copy. Safety does not need the
        // lock: a copy is adopted only if the original still has the same version.
        let requester = Requester::holder(run.id, aside.age);
        if claim != Claim::default() && across.site.locks.may_lock(requester, &claim) {
            across.site.locks.lock(requester, claim, now);
        }
        let id = run.id;
        across.copying.waiting.insert(id, values);
        across.asking.insert(id, job);
        self.advance_copies();
    }

    /// Queues the jobs whose copies are complete, and sends the next requests for the others.
    pub(super) fn advance_copies(&mut self) {
        let now = self.conditions.now;
        let forget_at = now.saturating_add(self.config.copy_lifetime);
        let most_pages = self.config.load_keys as u32;
        let across = self.across();
        let Copying { waiting, transfers, last_number, finished } = &mut across.copying;
        let copies = &mut across.site.copies;
        while let Some((_, value)) = finished.pop_front_if(|(at, _)| *at <= now) {
            copies.remove(&value);
        }
        let mut ready = Vec::new();
        waiting.retain(|id, values| {
            while values.pop_if(|value| copies.contains_key(value)).is_some() {}
            if values.is_empty() {
                ready.extend(across.asking.remove(id));
            }
            across.asking.contains_key(id)
        });
        let mut requests = Vec::new();
        for value in waiting.values().filter_map(|values| values.last()).take(MAX_COPIES) {
            let known = transfers.iter().position(|transfer| transfer.original == *value);
            if known.is_none() {
                *last_number += 1;
                transfers.push(Transfer {
                    number: *last_number,
                    original: value.clone(),
                    stored: None,
                    next: 0,
                    is_reading: false,
                    storing: 0,
                    retry_at: Duration::ZERO,
                    forget_at,
                });
            }
            let index = known.unwrap_or(transfers.len() - 1);
            let transfer = &mut transfers[index];
            transfer.forget_at = forget_at;
            if now >= transfer.retry_at
                && let Some(request) = transfer.next_request(most_pages)
            {
                requests.push((transfer.number, request));
            }
        }
        transfers.retain(|transfer| now <= transfer.forget_at);
        self.queue.extend(ready);
        for (number, (journal, body, step)) in requests {
            self.send(journal, body, Asked::Copy(number, step));
        }
    }

    /// Takes the response for the transfer with this number. If the request has failed, returns the
    /// call of a job that waits for the transfer, so that its client learns why.
    pub(super) fn on_copy_response(
        &mut self,
        number: u64,
        step: CopyStep,
        response: Option<PeerResponse>,
    ) -> Option<C> {
        let now = self.conditions.now;
        let forget_at = now.saturating_add(self.config.copy_lifetime);
        let across = self.across();
        let Copying { waiting, transfers, finished, .. } = &mut across.copying;
        let index = transfers.iter().position(|transfer| transfer.number == number)?;
        let transfer = &mut transfers[index];
        match step {
            CopyStep::Read { .. } => transfer.is_reading = false,
            CopyStep::Store { .. } => transfer.storing -= 1,
        }
        match (step, response) {
            (CopyStep::Read { first }, Some(PeerResponse { page: Some(found), .. })) => {
                let (journal, body, step) = transfer.on_read(first, found)?;
                self.send(journal, body, Asked::Copy(number, step));
            }
            (CopyStep::Store { end }, Some(PeerResponse { copy: Some(copy), .. })) => {
                transfer.on_stored(end, copy);
                if copy.count >= transfer.original.extent.count {
                    let original = transfers.swap_remove(index).original;
                    across.site.copies.insert(original.clone(), copy.id());
                    finished.push_back((forget_at, original));
                }
            }
            // The copy has expired at the target. The next advance begins another.
            (CopyStep::Store { .. }, Some(_)) if transfer.stored.is_some() => {
                transfers.swap_remove(index);
            }
            _ => {
                transfer.next = transfer.stored.map_or(0, |stored| stored.count);
                transfer.retry_at = now + RETRY_AFTER;
                let mut runs = waiting.iter();
                let (&id, _) =
                    runs.find(|(_, values)| values.last() == Some(&transfer.original))?;
                return self.give_up(id)?.call;
            }
        }
        None
    }
}
