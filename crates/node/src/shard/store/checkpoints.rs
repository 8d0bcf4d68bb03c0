//! Connects each partition's `kvorum_checkpoint::Replica` to the log and the network.

use kvorum_checkpoint::{Effect, Message, Pull, Replica};
use kvorum_cluster::GcMutant;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::log::AfterDurable;
use super::marks::State;
use super::{Source, Store, StoreEvent};
use crate::Body;
use crate::message::repair::TreeNeed;
use crate::shard::context::Context;

impl Store {
    /// Calls a partition's checkpoint state, if it is loaded, and executes the effects.
    pub(crate) fn with_checkpoint<T>(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        call: impl FnOnce(&mut Replica<NodeId>, &mut Vec<Effect<NodeId>>) -> T,
    ) -> Option<T> {
        let mut effects = Vec::new();
        let result = call(&mut self.partitions.get_mut(partition)?.replica, &mut effects);
        self.execute_checkpoint(cx, partition, effects);
        Some(result)
    }

    /// Handles a checkpoint message that was sent under the current replica set version. The
    /// coordinator repeats a message that is ignored here.
    pub(crate) fn on_checkpoint_message(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        partition: PartitionId,
        message: Message,
    ) {
        self.trees.want(partition, TreeNeed::Soon);
        if cx.peers_in(partition).any(|peer| peer.id == from && peer.is_complete())
            && self.partitions.get(partition).is_some_and(State::is_complete)
            && self.has_trees(cx, partition)
        {
            let schema = cx.view().catalog.version();
            self.with_checkpoint(cx, partition, |replica, out| {
                replica.handle(from, message, schema, out);
            });
        }
    }

    /// Whether a checkpoint or a leader still needs a pull.
    pub(crate) fn needs_pull(&self, partition: PartitionId, source: &Source) -> bool {
        self.partitions.get(partition).is_some_and(|state| match source {
            Source::Checkpoint(pull) => state.replica.needs(pull),
            Source::Strong(_, pull) => state.register.needs(pull),
        })
    }

    /// Continues a checkpoint or a catch-up after one of its pulls.
    pub(crate) fn on_pulled(&mut self, cx: &mut Context, partition: PartitionId, source: &Source) {
        match source {
            Source::Checkpoint(pull) => {
                self.with_checkpoint(cx, partition, |replica, out| replica.pulled(pull, out))
            }
            Source::Strong(_, pull) => {
                self.with_register(cx, partition, |register, out| register.pulled(pull, out))
            }
        };
    }

    pub(super) fn execute_checkpoint(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        effects: Vec<Effect<NodeId>>,
    ) {
        if self.log.failure().is_some() {
            return;
        }
        for effect in effects {
            match effect {
                Effect::Save(_) => {
                    self.save_changed_marks(cx, partition);
                    self.raise(cx, StoreEvent::MarksChanged);
                }
                Effect::Send { to, message } => {
                    let message = Box::new(Body::Checkpoint { partition, message });
                    let row = cx.view().row_version(partition);
                    self.when_all_is_durable(cx, AfterDurable::Send { to, row, message });
                }
                Effect::Pull(pull) if self.omits_pull(cx, partition, &pull) => {
                    self.on_pulled(cx, partition, &Source::Checkpoint(pull));
                }
                Effect::Pull(pull) => {
                    self.raise(cx, StoreEvent::Pull(partition, Source::Checkpoint(pull)));
                }
                other => unreachable!("unknown checkpoint effect {other:?}"),
            }
        }
    }

    /// Whether a partition can be compared without sending all of its data. On a full disk trees
    /// are not built, and purging is worth that cost.
    pub(crate) fn has_trees(&self, cx: &Context, partition: PartitionId) -> bool {
        let is_built = |keyspace| self.trees.tree((keyspace, partition)).is_some();
        !self.trees.are_kept()
            || self.space.is_low()
            || cx.peers_in(partition).next().is_none()
            || cx.view().catalog.storage_ids().all(is_built)
    }

    /// Whether a simulation skips this pull.
    fn omits_pull(&self, cx: &Context, partition: PartitionId, pull: &Pull<NodeId>) -> bool {
        let last = || cx.view().replicas(partition).last().map(|replica| replica.id);
        cx.omits_gc(GcMutant::GatherMajority) && last() == Some(pull.from)
            || cx.omits_gc(GcMutant::ConfirmMajority) && last() == Some(cx.me().node)
    }
}
