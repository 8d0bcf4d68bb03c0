//! *Optional* locks, with which a pipeline runs as one transaction although its keys are in several
//! journals.
//!
//! The commands of a pipeline are independent, so a job can end after any of them. It therefore
//! never queues for these locks, and never waits for another lock while it holds them. If a key is
//! taken or its journal does not respond, the job runs only the commands before that key.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_commit::{Claim, Participant};

use crate::format::peer::{LockRequest, Locked, Wanted};
use crate::journal::{BatchJob, Journal};
use crate::transaction::Need;
use crate::transaction::foreign::Wants;
use crate::{Miss, Mutant, Transaction};

/// A job waits this long for the responses. Meanwhile, a journal that is down keeps the job's keys
/// in all others locked.
pub(super) const OPTIONAL_WAIT: Duration = Duration::from_millis(500);
/// The limit on the values that one journal sends for optional locks. Larger ones take longer to
/// copy than the commits that the transaction saves.
pub(super) const OPTIONAL_BYTES: usize = 1 << 20;

impl Transaction<'_> {
    /// Locks those of the keys in other journals that are free, all in one round. This is for an
    /// evaluator with several independent commands, which ends its transaction before the first
    /// whose miss [steps aside](Miss::steps_aside).
    ///
    /// It has no effect if the request has tried it before, holds other locks, or runs without
    /// [`Conditions::peers_are_current`](crate::Conditions::peers_are_current).
    ///
    /// # Errors
    ///
    /// The other journals have yet to be asked.
    pub fn lock_if_free<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Result<(), Miss> {
        let Some(access) = self.earlier.access.filter(|access| access.may_try_optional) else {
            return Ok(());
        };
        let optional = || Wanted { is_optional: true, ..Wanted::default() };
        let mut wants = Wants::new();
        for key in keys {
            let owner = access.site.ranges.owner(key);
            if owner != access.site.number {
                wants.entry(owner).or_insert_with(optional).keys.push(key.clone());
            }
        }
        if wants.is_empty() { Ok(()) } else { Err(Miss(Need::Foreign(wants))) }
    }
}

impl<C> Journal<C> {
    /// Removes the keys that a participant has skipped from a request. The run would otherwise take
    /// them for absent, and would write them without a lock.
    pub(super) fn remove_skipped(&self, wanted: &mut Wanted, locked: &Locked) {
        if !locked.skipped.is_empty() && !self.config.omits(Mutant::UseSkippedKeys) {
            let skipped: BTreeSet<_> = locked.skipped.iter().collect();
            wanted.keys.retain(|key| !skipped.contains(key));
        }
    }

    pub(super) fn drop_optional_locks(&mut self, job: &mut BatchJob<C>) {
        if job.run().is_some_and(|run| run.optional_until.is_some()) {
            self.end_run(job);
        }
    }

    /// Lets the jobs go on without their optional locks, if some journal has not granted them in
    /// time.
    pub(super) fn drop_overdue_optional_locks(&mut self) {
        let now = self.conditions.now;
        let across = self.across();
        let mut overdue = Vec::new();
        for run in across.asking.values().filter_map(BatchJob::run) {
            if run.optional_until.is_some_and(|until| now >= until)
                && !across.requested_from(run.id).is_empty()
            {
                overdue.push(run.id);
            }
        }
        for id in overdue {
            self.restart(id);
        }
    }
}

/// The keys that a participant has to lock for a request. Those of an optional request that are not
/// free go to `skipped` instead.
pub(super) fn select_keys(
    request: &LockRequest,
    locks: &Participant,
    skipped: &mut Vec<Bytes>,
) -> Vec<Bytes> {
    let mut keys = request.wanted.keys.clone();
    if request.wanted.is_optional {
        skipped.extend(keys.extract_if(.., |key| {
            !locks.may_lock(request.requester(), &Claim::of_key(request.mode(), key.clone()))
        }));
    }
    keys
}
