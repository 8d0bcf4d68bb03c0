//! A read at a low level could be answered by replicas that are all far behind, as in a data centre
//! that has just come back. It then also waits for one replica that is not.
//!
//! That replica counts for no quorum. If it fails or takes too long, the read responds without it.

use core::time::Duration;

use kvorum_quorum::{Effect, Input, Outcome, ReplicaSet};

use crate::RepairMutant;
use crate::shard::coordinator::Env;
use crate::shard::coordinator::preference::Preference;
use crate::shard::store::cursors::Freshness;

/// The longest wait beyond the round trip. The link is busy with repair, so it is generous.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The wait of one read for such a replica.
#[derive(Debug)]
pub(super) struct FreshReplica {
    pub(super) position: usize,
    pub(super) until: Duration,
    /// Whether the quorum has been reached meanwhile.
    is_holding: bool,
}

impl FreshReplica {
    /// `None` if the replicas in `first` will do, or if no better one is up.
    pub(super) fn choose(
        env: &Env<'_>,
        preference: &Preference,
        first: ReplicaSet,
        deadline: Duration,
    ) -> Option<Self> {
        let behind = &env.cx.view().conditions.behind;
        // A majority meets every write at a quorum anyway.
        if behind.is_empty()
            || 2 * first.len() > preference.len()
            || env.cx.omits_repair(RepairMutant::ReadsIgnoreBacklog)
        {
            return None;
        }
        let is_fresh = |position: &usize| {
            !behind.contains(&preference.replica(*position).id)
                || preference.is_me(*position)
                    && env.store.cursors().freshness(preference.partition()) == Freshness::UpToDate
        };
        if first.iter().any(|position| is_fresh(&position)) {
            return None;
        }
        let others = preference.all().difference(preference.unreadable()).difference(first);
        // After a cut with writes on both sides, all replicas are behind. Then each side has what
        // the other lacks.
        let is_remote = |position: &usize| !preference.is_local(*position);
        let position = others.iter().find(is_fresh).or_else(|| others.iter().find(is_remote))?;
        let now = env.cx.now().elapsed;
        let wait = MAX_WAIT + preference.round_trip(ReplicaSet::single(position));
        let until = now + wait.min(deadline.saturating_sub(now) / 2);
        Some(Self { position, until, is_holding: false })
    }

    /// Whether this input ends the wait.
    pub(super) fn is_settled_by(&self, input: Input) -> bool {
        let replica = self.position;
        input == Input::Answer { replica } || input == Input::Error { replica }
    }

    /// Holds back the success of the read, and a second request to this replica.
    pub(super) fn hold(&mut self, decisions: &mut Vec<Effect>) {
        decisions.retain(|decision| match decision {
            Effect::Done(Outcome::Reached) => {
                self.is_holding = true;
                false
            }
            Effect::Send { replica } => *replica != self.position,
            _ => true,
        });
    }

    /// Ends the wait.
    pub(super) fn release(self, decisions: &mut Vec<Effect>) {
        if self.is_holding {
            decisions.push(Effect::Done(Outcome::Reached));
        }
    }
}
