//! Repairing replicas that a read has found behind: in the background, or before a strict read is
//! answered.

use core::time::Duration;

use kvorum_quorum::{self as quorum, Outcome, Requirement};

use super::Get;
use crate::shard::Common;
use crate::shard::coordinator::shortage::Standing;
use crate::shard::store::overlay::Merged;
use crate::{Failure, FailureKind, Message};

impl Get {
    /// Has as many replicas hold what was found as the client is promised, before it is answered.
    pub(super) fn make_last(&mut self, common: &mut Common, requirement: Requirement) {
        let place = &self.reading.place;
        self.repair = Some(Box::new(quorum::Repair::start(
            common.now.elapsed,
            requirement,
            place.all(),
            self.holders,
            self.behind,
            place.down(),
            self.reading.deadline,
            &mut self.decided,
        )));
        // What still answers the read says nothing of the repair.
        common.begin_anew();
    }

    /// Repairs those that hold less than what was found, unless that is done already.
    pub(super) fn repair_behind(&self, common: &mut Common) {
        if self.repair.is_none() {
            for replica in self.behind.iter() {
                self.repair_replica(common, replica, Merged::Quietly);
            }
        }
    }

    pub(super) fn send_repair(&mut self, common: &mut Common, replica: usize) {
        if !self.repair_replica(common, replica, Merged::Tell(self.op)) {
            self.repair_voted(common, quorum::Input::Error { replica });
        }
    }

    /// Merges what was found into a replica that holds less, and tells whether that can be done.
    /// Whoever does not wait for it has ended, and its answer is ignored.
    fn repair_replica(&self, common: &mut Common, replica: usize, then: Merged) -> bool {
        let Some(record) = self.newest.clone() else { return true };
        let place = &self.reading.place;
        if place.is_me(replica) {
            let has_room = common.log.failure().is_none() && common.no_room().is_none();
            if has_room {
                common.merge(&self.key, record, then);
            }
            return has_room;
        }
        let (node, row) = place.address(replica);
        let (op, key, minted, stand_in_for) = (self.op, self.key.clone(), None, None);
        let message = Message::Write { op, key, record, minted, stand_in_for, relay: Vec::new() };
        common.ask(node, row, Duration::MAX, message);
        true
    }

    /// A replica that was behind holds what a read returns, or will not.
    pub(super) fn repair_voted(&mut self, common: &mut Common, vote: quorum::Input) {
        let Some(repair) = &mut self.repair else { return };
        let mut decisions = common.decisions();
        repair.handle(common.now.elapsed, vote, &mut decisions);
        self.carry_out(common, decisions);
    }

    /// What a strict read says when what it found could not be made to last.
    pub(super) fn repair_failure(&self, repair: &quorum::Repair, outcome: Outcome) -> Failure {
        let is_late = outcome == Outcome::TimedOut;
        let kind = if is_late { FailureKind::TimedOut } else { FailureKind::Rejected };
        let (answered, failed, silent) = (repair.answered(), repair.failed(), repair.open());
        let place = &self.reading.place;
        let missing = place.missing(Standing { answered, failed, silent, outcome });
        let message = format!(
            "a strict read returns what {} of {} replicas durably hold, and {} do; {missing}. Try \
             again",
            repair.requirement().minimum(),
            place.len(),
            answered.len(),
        );
        Failure::new(kind, message)
    }
}
