//! Read repair: updates stale replicas in the background, or before a strict read responds.

use core::time::Duration;

use kvorum_quorum::{self as quorum, Outcome, Requirement};

use super::Get;
use crate::shard::Common;
use crate::shard::coordinator::shortage::Standing;
use crate::shard::store::overlay::Merged;
use crate::{Failure, FailureKind, Message};

impl Get {
    /// Starts the write-back, which makes the result durable on `requirement` before the read
    /// responds.
    pub(super) fn start_write_back(&mut self, common: &mut Common, requirement: Requirement) {
        let preference = &self.reading.preference;
        self.repair = Some(Box::new(quorum::Repair::start(
            common.now.elapsed,
            requirement,
            preference.all(),
            self.holders,
            self.behind,
            preference.down(),
            self.reading.deadline,
            &mut self.decided,
        )));
        // Late responses to the read must not count towards the write-back.
        common.restart();
    }

    /// Repairs stale replicas in the background, unless a write-back has covered them.
    pub(super) fn repair_behind(&self, common: &mut Common) {
        if self.repair.is_none() {
            for replica in self.behind.iter() {
                self.repair_replica(common, replica, Merged::NoReply);
            }
        }
    }

    pub(super) fn send_repair(&mut self, common: &mut Common, replica: usize) {
        if !self.repair_replica(common, replica, Merged::Notify(self.op)) {
            self.repair_voted(common, quorum::Input::Error { replica });
        }
    }

    /// Merges the result into a stale replica, and returns false if that is not possible. With
    /// background repair, the operation has ended by the time of the response, which is ignored.
    fn repair_replica(&self, common: &mut Common, replica: usize, then: Merged) -> bool {
        let Some(record) = self.newest.clone() else { return true };
        let preference = &self.reading.preference;
        if preference.is_me(replica) {
            let can_store =
                common.log.failure().is_none() && common.write_backpressure(&record).is_none();
            if can_store {
                common.merge(&self.key, record, then);
            }
            return can_store;
        }
        let (node, row) = preference.address(replica);
        let (op, key, minted, stand_in_for) = (self.op, self.key.clone(), None, None);
        let message = Message::Write { op, key, record, minted, stand_in_for, relay: Vec::new() };
        common.ask(node, row, Duration::MAX, message);
        true
    }

    /// Counts a replica's acknowledgement or failure towards the write-back.
    pub(super) fn repair_voted(&mut self, common: &mut Common, vote: quorum::Input) {
        let Some(repair) = &mut self.repair else { return };
        let mut decisions = common.decisions();
        repair.handle(common.now.elapsed, vote, &mut decisions);
        self.execute(common, decisions);
    }

    /// The error of a strict read whose write-back failed.
    pub(super) fn repair_failure(&self, repair: &quorum::Repair, outcome: Outcome) -> Failure {
        let is_late = outcome == Outcome::TimedOut;
        let kind = if is_late { FailureKind::TimedOut } else { FailureKind::Rejected };
        let (answered, failed, silent) = (repair.answered(), repair.failed(), repair.open());
        let preference = &self.reading.preference;
        let missing = preference.missing(Standing { answered, failed, silent, outcome });
        let message = format!(
            "a strict read needs its result to be durable on {} of {} replicas, but it is on {}; \
             {missing}. Try again",
            repair.requirement().minimum(),
            preference.len(),
            answered.len(),
        );
        Failure::new(kind, message)
    }
}
