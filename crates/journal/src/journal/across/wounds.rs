//! Breaks the deadlocks of transactions that queue for each other's locks.
//!
//! A request that waits for a younger transaction *wounds* it. A wounded run goes on, but follows
//! wait-die: wherever it would wait for an older request, it aborts. In a cycle of waits, an older
//! request waits for the youngest run, which itself waits for an older one. So that run aborts, and
//! the runs that merely queue for a hot key never do.
//!
//! A wound goes to the run's coordinator, and from there to the journals where its requests may be
//! queued. It affects only progress, and is repeated for as long as the wait lasts.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_commit::{Claim, TransactionId, Waiter};

use super::Asked;
use crate::Mutant;
use crate::format::peer::{Body, Transactions};
use crate::journal::Journal;

const REVIEW_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Wounds {
    /// The wounded runs of this coordinator.
    received: BTreeSet<TransactionId>,
    /// The runs that this journal has wounded since the last review.
    inflicted: BTreeSet<TransactionId>,
    review_at: Duration,
}

impl<C> Journal<C> {
    /// Whether a run of this journal may wait for older requests although it holds locks. `None`
    /// stands for a run that has yet to begin.
    pub(super) fn is_queueing(&mut self, run: Option<TransactionId>) -> bool {
        self.conditions.peers_are_current
            && run.is_none_or(|id| !self.across().wounds.received.contains(&id))
    }

    /// Wounds the younger transactions that a request waits for.
    pub(super) fn wound_holders(&mut self, waiter: Waiter) {
        if !self.conditions.peers_are_current || self.config.omits(Mutant::NoWounds) {
            return;
        }
        for id in self.across().site.locks.younger_holders(waiter) {
            if !self.across().wounds.inflicted.insert(id) {
                continue;
            }
            if id.coordinator() == self.across().site.number {
                self.on_wound(id);
            } else {
                self.send_wound(id.coordinator(), id);
            }
        }
    }

    pub(super) fn on_wound(&mut self, id: TransactionId) {
        let passes_on = !self.config.omits(Mutant::WoundStaysAtCoordinator);
        let across = self.across();
        if id.coordinator() == across.site.number {
            across.wounds.received.insert(id);
            for journal in across.requested_from(id) {
                if passes_on {
                    self.send_wound(journal, id);
                }
            }
        }
        // Queue the run's requests again under wait-die, which aborts those behind an older one.
        for mut job in self.take_waiting(id) {
            if let Some(Body::Lock(request)) = job.peer.as_deref_mut() {
                request.may_queue = false;
            }
            self.wait_for_locks(job, Claim::default());
        }
    }

    /// Repeats the wounds of all waits, and ends the overdue waits for optional locks. A wound may
    /// have been lost, or may have overtaken the request that it was meant for.
    pub(super) fn review_waits(&mut self) {
        let now = self.conditions.now;
        let across = self.across();
        if now < across.wounds.review_at {
            return;
        }
        across.wounds.review_at = now + REVIEW_INTERVAL;
        across.wounds.inflicted.clear();
        across.wounds.received.retain(|id| !across.coordinator.is_over(*id));
        let waiters: Vec<_> = across.waiting.keys().copied().collect();
        for waiter in waiters {
            self.wound_holders(waiter);
        }
        self.drop_overdue_optional_locks();
    }

    fn send_wound(&mut self, journal: u32, id: TransactionId) {
        self.send(journal, Body::Wound(Transactions { ids: vec![id] }), Asked::Wound);
    }
}
