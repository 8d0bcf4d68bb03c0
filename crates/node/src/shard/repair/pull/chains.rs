//! The first step of a stream, a strong checkpoint or a leader's catch-up: takes the chains of the
//! sources' journals. Equal trees cause no fetch, so no page may bring them. But a leader must
//! extend the newest chain, and a floor must pass no link that a replica lacks.

use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::shard::context::journals::stamped_in;
use crate::shard::context::{Context, NoResponse};
use crate::shard::operation::InFlight;
use crate::shard::repair::steps::{Subject, finish};
use crate::shard::repair::{Env, Outcome, Steps};
use crate::shard::replica::standings::Poll;
use crate::shard::store::histories::stamps::{self, Takes};
use crate::{Body, Op};

#[derive(Debug)]
pub(crate) struct TakeChains(Poll);

impl TakeChains {
    /// `None` if the partition has no journals.
    pub(crate) fn new(cx: &Context, partition: PartitionId, sources: Vec<NodeId>) -> Option<Self> {
        if stamped_in(cx, partition).is_empty() {
            return None;
        }
        Some(Self(Poll::new(cx, partition, sources)))
    }

    fn end_if_over(&self, env: &mut Env<'_>) {
        if self.0.is_over(env.cx) {
            let are_taken = self.0.has_all() && self.0.is_current(env.cx) && self.take(env);
            finish(env, Subject::Partition(self.0.partition), Outcome::ChainsTaken(are_taken));
        }
    }

    /// Returns whether all copies agree.
    fn take(&self, env: &mut Env<'_>) -> bool {
        let mut all_agree = true;
        for name in stamped_in(env.cx, self.0.partition) {
            // A stream must not begin before a foreign copy is gone.
            all_agree &= stamps::own(env.cx, env.store, name).is_some();
            // The second pass compares each source with the chains of the later ones.
            for takes in [Takes::Chain, Takes::Nothing] {
                for (_, standing) in self.0.about(name.1) {
                    let theirs = standing.stamp.as_ref();
                    all_agree &= stamps::admit(env.cx, env.store, name, theirs, takes);
                }
            }
        }
        all_agree
    }
}

impl InFlight<Steps> for TakeChains {
    fn partition(&self) -> Option<PartitionId> {
        Some(self.0.partition)
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.0.start(env.cx, op, false);
        self.end_if_over(env);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.0.waits_for(node)
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        self.0.record(from, Some(response));
        self.end_if_over(env);
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        self.0.record(from, None);
        self.end_if_over(env);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        self.end_if_over(env);
    }
}
