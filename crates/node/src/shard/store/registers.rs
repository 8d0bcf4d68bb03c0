//! Connects each partition's `kvorum_register::Replica` to the log and the network. Its promises
//! guard the writes to strong keys.

use kvorum_cluster::View;
use kvorum_record::Record;
use kvorum_register::{Acceptance, Effect, Group, Places, Replica};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::log::AfterDurable;
use super::overlay::Merged;
use super::{Source, Store, StoreEvent};
use crate::message::strong::{Leadership, Reply};
use crate::shard::context::Context;
use crate::{Body, FailureKind, Op};

pub(crate) const STARTING: &str = "has not loaded that partition's state yet; retry";

/// The stored version ceiling is raised to this far ahead of the clock. After a restart or a move,
/// versions continue from there.
const CEILING_AHEAD_MS: u64 = 10_000;

/// The least that it is raised beyond a version that is ahead of the clock.
const CEILING_STEP_MS: u64 = 100;

/// The places of a partition's replicas that satisfy `test`.
pub(crate) fn places(
    view: &View,
    partition: PartitionId,
    test: impl Fn(&kvorum_cluster::Replica) -> bool,
) -> Places {
    let replicas = (0..).zip(view.replicas(partition));
    replicas.filter(|(_, replica)| test(replica)).map(|(at, _)| at).collect()
}

pub(crate) fn group(view: &View, partition: PartitionId) -> Group {
    let me =
        places(view, partition, |replica| replica.id == view.me && !replica.removed).iter().next();
    let old = places(view, partition, |replica| !replica.joins);
    let mut group = Group::new(view.row_version(partition).0, me, old);
    group.new = places(view, partition, |replica| !replica.leaves);
    group.complete = places(view, partition, kvorum_cluster::Replica::is_complete);
    group
}

impl Store {
    /// A partition's register, once its marks are loaded.
    pub(crate) fn register(&self, partition: PartitionId) -> Option<&Replica> {
        self.partitions.get(partition).map(|state| &state.register)
    }

    /// Calls a partition's register, if it is loaded, and executes the effects.
    pub(crate) fn with_register<T>(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> Option<T> {
        let mut effects = Vec::new();
        let result = call(&mut self.partitions.get_mut(partition)?.register, &mut effects);
        for effect in effects {
            self.execute_register(cx, partition, effect);
        }
        Some(result)
    }

    pub(crate) fn execute_register(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        effect: Effect,
    ) {
        match effect {
            Effect::LeaderChanged => self.raise(cx, StoreEvent::LeaderChanged(partition)),
            _ if self.log.failure().is_some() => {}
            Effect::Save(_) => self.save_changed_marks(cx, partition),
            Effect::Send { to, message } => {
                let Some(to) = cx.node_at(partition, to).filter(|replica| replica.up) else {
                    return;
                };
                let request = Leadership::Register(message);
                let message = Box::new(Body::Leadership { op: Op::UNNAMED, partition, request });
                let row = cx.view().row_version(partition);
                // A message leaves only once the promise behind it is stored. A node that restarts
                // thus never uses a term twice, or breaks a promise.
                self.when_all_is_durable(cx, AfterDurable::Send { to: to.id, row, message });
            }
            Effect::Pull(pull) => {
                let Some(from) = cx.node_at(partition, pull.from) else { return };
                self.raise(cx, StoreEvent::Pull(partition, Source::Strong(from.id, pull)));
            }
            other => unreachable!("unknown register effect {other:?}"),
        }
    }

    /// Keeps the version ceiling above a strong record that is about to be appended.
    pub(super) fn cover_version(
        &mut self,
        cx: &mut Context,
        partition: PartitionId,
        record: &Record,
    ) {
        let version = record.time();
        let unix_ms = cx.unix_ms();
        let reserve = || {
            let step = version.millis().saturating_add(CEILING_STEP_MS);
            Timestamp::from_parts(step.max(unix_ms.saturating_add(CEILING_AHEAD_MS)), 0).to_bits()
        };
        self.with_register(cx, partition, |register, out| {
            register.observe_version(version.to_bits(), reserve, out);
        });
    }

    /// Decides on a proposal that is about to be merged into `stored`. Responds if it is refused.
    pub(super) fn accepts(
        &mut self,
        cx: &mut Context,
        then: Merged,
        partition: PartitionId,
        proposal: &Record,
        stored: Option<&Record>,
    ) -> bool {
        let proposal = proposal.ballot();
        let stored = stored.and_then(Record::ballot);
        // The promise is checked now, and not when the proposal arrived. A later one may have been
        // given while the stored record was loaded.
        let decide = |register: &mut Replica, out: &mut _| {
            register.accept(proposal.unwrap_or_default(), stored, out)
        };
        match (self.with_register(cx, partition, decide), then) {
            (Some(Acceptance::Accepted), _) => return true,
            (Some(Acceptance::Refused(term)), Merged::Reply(requester)) => {
                cx.reply(requester, Reply::Refused(term));
            }
            (_, Merged::Reply(requester)) => {
                cx.reject_request(requester, FailureKind::Rejected, STARTING);
            }
            (_, Merged::Notify(op)) => self.raise(cx, StoreEvent::NotStored(op)),
            (_, Merged::NoReply) => {}
        }
        false
    }
}
