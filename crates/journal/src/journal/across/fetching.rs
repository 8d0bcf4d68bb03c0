//! Keeps each lock request and its response small, however much a transaction needs.
//!
//! The coordinator asks for a limited number of rows at a time, and the participant *cuts* a
//! request short once the values are large enough. The *rest* is asked for in further requests,
//! before the job is evaluated again.

use std::sync::Arc;

use kvorum_commit::Claim;

use super::Run;
use crate::extent::{id_of_page, number_of_page, pages_around};
use crate::format::peer::{Body, Wanted};
use crate::journal::{BatchJob, Journal};
use crate::transaction::foreign::{Foreign, Wants};

/// A request has at most as many rows and pages as this many loads can fetch.
const LOADS_PER_REQUEST: usize = 4;
/// A transaction that has fetched little gets this many values even if it has not asked for them.
/// It may read them next, as after a test whether a key exists.
const UNASKED_VALUES: usize = 4;

impl<C> Journal<C> {
    /// Fetches what an evaluation has missed in other journals.
    pub(in crate::journal) fn fetch(
        &mut self,
        mut job: BatchJob<C>,
        wants: Wants,
        read_here: Claim,
    ) {
        if let Some(foreign) = foreign_of(&mut job) {
            foreign.rounds += 1;
        }
        self.ask(job, wants, read_here);
    }

    /// Asks for the next part of what a job's earlier requests have left out. Returns the job if
    /// there is none.
    pub(in crate::journal) fn fetch_rest(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        if job.run().is_none_or(|run| run.foreign.rest.is_empty()) {
            return Some(job);
        }
        let foreign = foreign_of(&mut job).expect("the job has a run");
        let mut wants = core::mem::take(&mut foreign.rest);
        for (journal, wanted) in &mut wants {
            foreign.postpone(*journal, wanted.keep_last(LOADS_PER_REQUEST * self.config.load_keys));
        }
        self.ask(job, wants, Claim::default());
        None
    }

    /// Makes a request of what a run wants from a journal. Whatever does not fit is postponed.
    pub(super) fn fit_request(&self, run: &mut Run, journal: u32, wanted: &mut Wanted) {
        let is_small =
            wanted.described.len() <= UNASKED_VALUES && run.foreign.bytes < self.config.entry_bytes;
        if is_small || !self.conditions.peers_are_current {
            wanted.keys.append(&mut wanted.described);
        }
        for keys in [&mut wanted.keys, &mut wanted.described] {
            keys.sort_unstable();
            keys.dedup();
        }
        // A request for optional locks has its own limits, and is never continued.
        if wanted.is_optional {
            return;
        }
        read_ahead(run, wanted, self.config.load_keys as u32);
        wanted.may_be_cut = self.conditions.peers_are_current;
        let rest = wanted.keep_last(LOADS_PER_REQUEST * self.config.load_keys);
        if !rest.is_empty() {
            Arc::make_mut(&mut run.foreign).postpone(journal, rest);
        }
    }

    /// On a participant: if the job is a lock request whose loaded values fill a response, drops
    /// its other rows and pages. The coordinator asks for those again.
    pub(in crate::journal) fn cut_request(&self, job: &mut BatchJob<C>) {
        if job.ready.bytes >= self.config.write_bytes()
            && let Some(Body::Lock(request)) = job.peer.as_deref_mut()
            && request.wanted.may_be_cut
            && job.ready.keys < request.wanted.len()
        {
            request.wanted.keep_first(job.ready.keys);
            job.keys.truncate(job.ready.keys);
        }
    }
}

fn foreign_of<C>(job: &mut BatchJob<C>) -> Option<&mut Foreign> {
    Some(Arc::make_mut(&mut job.aside.as_mut()?.run.as_mut()?.foreign))
}

/// Adds its neighbours to a request for a single page, four times as many with each round and up to
/// `most`. Later evaluations are likely to need them.
fn read_ahead(run: &Run, wanted: &mut Wanted, most: u32) {
    let [page] = &wanted.pages[..] else { return };
    let Some(extent) = id_of_page(page).and_then(|id| run.foreign.extents.get(&id)) else { return };
    let mut around = pages_around(page, 4_u32.saturating_pow(run.page_rounds).min(most));
    around.retain(|other| {
        number_of_page(other) < Some(extent.count) && !run.foreign.has_register(other)
    });
    wanted.pages.extend(around);
}
