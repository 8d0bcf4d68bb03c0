//! Compares a journal with the others, to find the transactions and moves that a rollback has left
//! on only one side.
//!
//! A journal keeps a [`Tally`] of its resolutions to and from each other journal. Only a new leader
//! can have been rolled back, so each begins with a *round*, in which it exchanges statements with
//! all journals. No request waits for that. `loss` deals with the differences.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Resolution, Serial, Statement, Tally};

use super::Asked;
use super::records::Subject;
use crate::format::peer::{Body, Comparison, PeerResponse};
use crate::format::{decode, encode};
use crate::journal::Journal;
use crate::range::map::{Holding, NOBODY};
use crate::{Corrupt, Mutant, RangeMap};

/// The pause after a journal has not responded, and between the rounds of a dispute.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A tally is compared again this long after it has changed. A resolution that was in flight during
/// a rollback may have arrived after the round.
const RECHECK_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Comparisons {
    tallies: BTreeMap<u32, Tally>,
    /// The journals whose tallies the open batch has to store.
    unstored: BTreeSet<u32>,
    /// When to ask each journal next.
    due: BTreeMap<u32, Duration>,
    /// A lower bound for the times in `due`.
    next_at: Duration,
    asking: BTreeSet<u32>,
    /// The number of the current round; 0 before the first.
    round: u64,
    /// The journals that this round includes, and those of them that have yet to respond.
    included: BTreeSet<u32>,
    awaited: BTreeSet<u32>,
    /// During a dispute, the ranges that the other journals own according to their own logs.
    holdings: Vec<Holding>,
}

impl Comparisons {
    /// For a journal that has slept within its term, and so cannot have been rolled back.
    pub(super) fn already_done() -> Self {
        Self { round: 1, ..Self::default() }
    }

    pub(super) fn is_at_rest(&self) -> bool {
        self.due.is_empty() && self.asking.is_empty()
    }

    pub(super) fn is_round_over(&self) -> bool {
        self.round > 0 && self.awaited.is_empty()
    }

    pub(super) fn take_holdings(&mut self) -> Vec<Holding> {
        core::mem::take(&mut self.holdings)
    }

    fn schedule(&mut self, journal: u32, at: Duration) {
        let due = self.due.entry(journal).or_insert(at);
        *due = at.min(*due);
        self.next_at = self.next_at.min(at);
    }

    fn include(&mut self, journal: u32, at: Duration) {
        if self.included.insert(journal) {
            self.awaited.insert(journal);
            self.schedule(journal, at);
        }
    }

    /// The tally with a journal, for a change that the open batch has to store.
    fn change_tally(&mut self, journal: u32, now: Duration) -> &mut Tally {
        self.unstored.insert(journal);
        self.schedule(journal, now + RECHECK_AFTER);
        self.tallies.entry(journal).or_default()
    }
}

impl<C> Journal<C> {
    /// Numbers the resolutions of a decision that goes into the open batch.
    pub(super) fn issue_serials(
        &mut self,
        participants: impl IntoIterator<Item = u32>,
        version: u64,
    ) -> BTreeMap<u32, Serial> {
        let mut serials = BTreeMap::new();
        if self.conditions.peers_are_current {
            let now = self.conditions.now;
            let comparisons = &mut self.across().comparisons;
            for journal in participants {
                serials.insert(journal, comparisons.change_tally(journal, now).issue(version));
            }
        }
        serials
    }

    /// Counts a resolution whose writes are in the open batch.
    pub(super) fn count_resolution(&mut self, resolution: &Resolution) {
        let Some(serial) = resolution.serial else { return };
        let coordinator = resolution.transaction.coordinator();
        let now = self.conditions.now;
        if self.across().comparisons.change_tally(coordinator, now).on_applied(serial).is_err() {
            self.on_torn(coordinator);
        }
    }

    /// Checks a resolution that has found no intent. Its confirmation makes the coordinator forget
    /// the writes, so they must have been applied before.
    pub(super) fn expect_resolved(&mut self, resolution: &Resolution) {
        let Some(serial) = resolution.serial else { return };
        let coordinator = resolution.transaction.coordinator();
        let now = self.conditions.now;
        let tally = self.across().comparisons.change_tally(coordinator, now);
        if tally.expect_applied(serial).is_err() {
            self.on_torn(coordinator);
        }
    }

    /// Asks all journals again, from the time `at` on. Earlier responses no longer count.
    pub(super) fn begin_round(&mut self, at: Duration) {
        let journals = self.other_journals();
        let comparisons = &mut self.across().comparisons;
        comparisons.round += 1;
        comparisons.holdings.clear();
        comparisons.awaited.clear();
        let earlier = core::mem::take(&mut comparisons.included);
        for journal in journals.into_iter().chain(earlier) {
            comparisons.include(journal, at);
        }
    }

    /// The journals that own ranges, and those that this one has had transactions or moves with.
    fn other_journals(&mut self) -> BTreeSet<u32> {
        let across = self.across();
        let mut journals = across.site.ranges.journals();
        journals.extend(across.hints.iter().flat_map(|hints| hints.journals()));
        journals.extend(across.comparisons.tallies.keys());
        journals.remove(&across.site.number);
        journals.remove(&NOBODY);
        journals
    }

    /// Whether a loss may still be found by the round that is running, or has yet to begin.
    pub(super) fn is_comparing(&mut self) -> bool {
        self.conditions.peers_are_current && !self.across().comparisons.is_round_over()
    }

    pub(super) fn send_comparisons(&mut self) {
        let now = self.conditions.now;
        if self.conditions.peers_are_current && self.across().comparisons.round == 0 {
            self.begin_round(now);
        }
        let Comparisons { due, next_at, asking, round, .. } = &mut self.across().comparisons;
        if now < *next_at {
            return;
        }
        let round = *round;
        let ready = due.extract_if(.., |journal, at| *at <= now && !asking.contains(journal));
        let ready: Vec<u32> = ready.map(|(journal, _)| journal).collect();
        asking.extend(&ready);
        *next_at = due.values().copied().min().unwrap_or(Duration::MAX);
        for journal in ready {
            let statement = self.statement_for(journal);
            let across = self.across();
            let request = Comparison {
                journal: across.site.number,
                statement,
                is_for_round: across.comparisons.awaited.contains(&journal),
            };
            self.send(journal, Body::Compare(Box::new(request)), Asked::Comparison(round));
        }
    }

    fn statement_for(&mut self, journal: u32) -> Statement {
        let counts_unconfirmed = self.config.omits(Mutant::ExpectUnconfirmed);
        let across = self.across();
        let Some(tally) = across.comparisons.tallies.get(&journal) else {
            return Statement::default();
        };
        // A resolution that is not confirmed may still be on its way, so its absence is no loss.
        let unconfirmed = across.coordinator.unconfirmed(journal).filter(|_| !counts_unconfirmed);
        tally.statement(unconfirmed)
    }

    fn compare(&mut self, journal: u32, statement: &Statement) {
        if *statement == Statement::default() || self.config.omits(Mutant::IgnoreStatements) {
            return;
        }
        let comparisons = &mut self.across().comparisons;
        if comparisons.tallies.entry(journal).or_default().compare(statement).is_err() {
            comparisons.unstored.insert(journal);
            self.on_torn(journal);
        }
    }

    /// Answers another journal's comparison. The response waits for the open batch, so the ranges
    /// that it lists as this journal's are committed.
    pub(super) fn answer_comparison(&mut self, request: &Comparison) -> PeerResponse {
        self.compare(request.journal, &request.statement);
        let statement = Some(self.statement_for(request.journal));
        let mut response = PeerResponse { statement, ..PeerResponse::default() };
        if request.is_for_round {
            // A journal that has given all its ranges away is in no map. Only those that have dealt
            // with it can name it.
            response.journals.extend(self.other_journals());
            let pair = [self.across().site.number, request.journal];
            let ranges = self.map().retaining(|journal, _| pair.contains(&journal));
            response.ranges = ranges.assignments();
        }
        response
    }

    pub(super) fn on_compared(&mut self, journal: u32, round: u64, response: PeerResponse) {
        let now = self.conditions.now;
        let comparisons = &mut self.across().comparisons;
        comparisons.asking.remove(&journal);
        let Some(statement) = response.statement else {
            return comparisons.schedule(journal, now + RETRY_AFTER);
        };
        self.compare(journal, &statement);
        let Some(ranges) = RangeMap::from_assignments(response.ranges) else { return };
        let ranges = Arc::new(ranges);
        self.learn_ranges(&ranges);
        let across = self.across();
        let comparisons = &mut across.comparisons;
        if round != comparisons.round || !comparisons.awaited.remove(&journal) {
            return;
        }
        for other in response.journals.into_iter().filter(|other| *other != across.site.number) {
            comparisons.include(other, now);
        }
        if across.losses.has_disputes() {
            comparisons.holdings.extend(ranges.holdings_of(journal));
        }
    }

    pub(super) fn store_tallies(&mut self) {
        while let Some(journal) = self.across().comparisons.unstored.pop_first() {
            let record = encode(&self.across().comparisons.tallies[&journal]);
            self.replace_record(Subject::Tally(journal), &record);
        }
    }

    pub(super) fn restore_tally(&mut self, journal: u32, record: Bytes) -> Result<(), Corrupt> {
        if !self.config.omits(Mutant::ForgetTallies) {
            self.across().comparisons.tallies.insert(journal, decode(record)?);
        }
        Ok(())
    }
}
