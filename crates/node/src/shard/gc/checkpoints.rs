//! Starts checkpoints for the partitions whose garbage is below the horizon but above the floor.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_checkpoint::Round;
use kvorum_cluster::{GcTimes, Replica};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::Env;
use crate::message::repair::TreeNeed;
use crate::shard::store::marks::State;

/// The longest interval between the checkpoints of a partition with garbage. It is half the grace
/// period if that is shorter.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const RESEND_INTERVAL: Duration = Duration::from_secs(2);
/// A checkpoint that takes longer reports the replicas that it waits for.
const SLOW_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of checkpoints that a shard coordinates at the same time, apart from slow ones.
const MAX_CONCURRENT: usize = 64;

/// The timers of one partition's checkpoints.
#[derive(Debug, Default)]
struct Schedule {
    /// Since when a checkpoint has been needed, and the floor at that time.
    needed_since: Option<(Duration, u64)>,
    started_at: Option<Duration>,
    sent_at: Duration,
}

/// The checkpoints that this shard coordinates.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    schedules: BTreeMap<PartitionId, Schedule>,
    started: u64,
}

pub(super) fn interval(times: GcTimes) -> Duration {
    (times.grace / 2).min(MAX_INTERVAL)
}

impl Checkpoints {
    pub(super) fn started(&self) -> u64 {
        self.started
    }

    /// Starts the checkpoints that are due, and repeats unanswered messages.
    pub(super) fn run(&mut self, env: &mut Env<'_>, times: GcTimes) {
        let now = env.cx.now().elapsed;
        let interval = interval(times);
        let coordinated =
            env.store.partitions().iter().filter(|(_, state)| state.checkpoint().is_coordinating());
        let mut running =
            coordinated.filter(|(partition, _)| !self.is_slow(*partition, now)).count();
        let loaded: Vec<_> =
            env.store.partitions().iter().map(|(partition, _)| partition).collect();
        for partition in loaded {
            let replicas = env.cx.view().replicas(partition);
            let is_blocked = replicas.clone().any(|replica| replica.prevents_checkpoints());
            let position =
                replicas.take_while(|replica| replica.id != env.cx.me().node).count() as u32;
            if is_blocked {
                env.store.with_checkpoint(env.cx, partition, |replica, _| replica.reset());
            }
            let Some(state) = env.store.partitions().get(partition) else { continue };
            let Schedule { needed_since, started_at, sent_at } =
                self.schedules.entry(partition).or_default();
            if state.checkpoint().is_coordinating() {
                if now >= sent_at.saturating_add(RESEND_INTERVAL) {
                    *sent_at = now;
                    env.store.with_checkpoint(env.cx, partition, |own, out| own.resend(out));
                }
                continue;
            }
            if is_blocked || !needs_checkpoint(state, times) {
                *needed_since = None;
                continue;
            }
            // The first replica normally coordinates. The others step in if the floor stands still.
            let floor = state.checkpoint().marks().floor;
            needed_since.take_if(|(_, then)| *then != floor);
            let (since, _) = *needed_since.get_or_insert((now, floor));
            let turn = if position == 0 { since } else { since + interval * (position + 1) };
            let is_due = now >= turn && started_at.is_none_or(|at| now >= at + interval);
            env.store.trees_mut().want(partition, TreeNeed::Soon);
            if is_due && running < MAX_CONCURRENT && env.store.has_trees(env.cx, partition) {
                *started_at = Some(now);
                *sent_at = now;
                self.started += 1;
                running += usize::from(start(env, partition, times));
            }
        }
    }

    /// The replicas that keep garbage below the horizon from being purged.
    pub(super) fn waiting_for(&self, env: &Env<'_>, times: GcTimes) -> Vec<NodeId> {
        let mut nodes = BTreeSet::new();
        let needed =
            env.store.partitions().iter().filter(|(_, state)| needs_checkpoint(state, times));
        for (partition, state) in needed {
            let blocking = env.cx.view().replicas(partition).filter(Replica::prevents_checkpoints);
            nodes.extend(blocking.map(|replica| replica.id));
            if self.is_slow(partition, env.cx.now().elapsed) {
                nodes.extend(state.checkpoint().waiting_for());
            }
        }
        nodes.into_iter().collect()
    }

    fn is_slow(&self, partition: PartitionId, now: Duration) -> bool {
        let started_at = self.schedules.get(&partition).and_then(|schedule| schedule.started_at);
        started_at.is_some_and(|at| now >= at.saturating_add(SLOW_AFTER))
    }
}

fn needs_checkpoint(state: &State, times: GcTimes) -> bool {
    let floor = state.checkpoint().marks().floor;
    let needed = state.index().needed_floor_ms();
    state.is_complete() && needed.is_some_and(|due| floor < due && due <= times.horizon_ms)
}

/// Starts a checkpoint, and returns whether it is still running.
fn start(env: &mut Env<'_>, partition: PartitionId, times: GcTimes) -> bool {
    let mut round = Round::new(env.cx.draw(), times.horizon_ms);
    round.awaits_lost_replica = env.cx.view().layout.as_ref().is_some_and(|layout| {
        layout.exclusions().iter().any(|exclusion| exclusion.partitions.contains(&partition))
    });
    let peers: Vec<NodeId> = env.cx.peers_in(partition).map(|peer| peer.id).collect();
    let schema = env.cx.view().catalog.version();
    let is_running = env.store.with_checkpoint(env.cx, partition, |replica, out| {
        replica.start(round, peers, schema, out);
        replica.is_coordinating()
    });
    is_running.unwrap_or(false)
}
