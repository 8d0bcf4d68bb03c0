//! Finds the leader of a partition, or has one elected. This affects only progress: whoever holds
//! the highest term is safe to use, and no other node can commit.
//!
//! Leaders are elected on demand. The first complete replica that responds is preferred. A replica
//! refuses a campaign while it reaches a working leader, and relays commands instead, so a partial
//! partition causes no duel.

use core::time::Duration;

use kvorum_cluster::Replica;
use kvorum_record::NodeId;
use kvorum_register::{Message, Term};
use kvorum_ring::PartitionId;

use super::Env;
use super::conditions::{allowance, allowance_for, is_bypassed};
use super::partitions::{call_register, on_leader_changed, request_strong_checkpoint, tell};
use super::probe::{Probe, responds};
use crate::message::strong::{Leadership, Reply};
use crate::shard::context::Requester;
use crate::shard::replica::clocks::is_clock_confirmed;
use crate::shard::store::registers::{group, places};
use crate::{FailureKind, Op, RequestError, Situation};

/// The least interval between the campaign requests of a replica. A random part of the same length
/// is added, so that rivals do not outbid each other forever.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(40);
/// After a replica has refused this node's campaign because it still reaches the leader, this node
/// sends its commands through that replica for this long.
const RELAY_PERIOD: Duration = Duration::from_secs(1);
/// How long the preferred replica follows another leader before it takes the partition back.
const TAKE_BACK_AFTER: Duration = Duration::from_secs(30);
/// How long one attempt to depose a working leader lasts, on a LAN.
const TAKE_BACK_PERIOD: Duration = Duration::from_millis(500);
const TAKE_OVER_INTERVAL: Duration = Duration::from_secs(10);

/// A replica's timers and hints for elections.
#[derive(Debug)]
pub(super) struct Election {
    /// The operations that wait for the result of a campaign.
    waiting: Vec<Op>,
    campaign_at: Duration,
    /// A replica that has refused this node's campaign because it reaches the leader, and the time
    /// until which commands are sent through that replica.
    relay: Option<(NodeId, Duration)>,
    /// When the leader last changed, or was last challenged.
    pub(super) stable_since: Duration,
    /// Until this time, this replica campaigns to depose a working leader, and the others may not
    /// refuse it in favour of that leader.
    takes_back_until: Duration,
    /// The earliest time at which this replica follows another request to take over. The pause
    /// keeps two replicas from handing the partition back and forth.
    takes_over_at: Duration,
}

/// Where a command goes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// This node leads.
    Here(Term),
    /// This node should lead.
    Campaign,
    Node(NodeId),
}

impl Election {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            waiting: Vec::new(),
            campaign_at: Duration::ZERO,
            relay: None,
            stable_since: now,
            takes_back_until: Duration::ZERO,
            takes_over_at: Duration::ZERO,
        }
    }

    /// Notes a change of the leader, and returns the waiting operations.
    pub(super) fn on_change(&mut self, now: Duration) -> Vec<Op> {
        self.stable_since = now;
        self.takes_back_until = Duration::ZERO;
        core::mem::take(&mut self.waiting)
    }
}

/// Chooses where a command goes next, among the replicas that are not `excluded`.
///
/// `is_chosen` means that another node has sent the command here. If this node then knows no usable
/// leader, it campaigns instead of forwarding the command to the preferred replica.
pub(super) fn destination(
    env: &Env<'_>,
    partition: PartitionId,
    is_chosen: bool,
    excluded: impl Fn(NodeId) -> bool,
) -> Option<Destination> {
    let me = env.cx.me().node;
    let state = env.state.partitions.get(partition);
    let is_usable = |replica: &Replica| {
        let responds = if replica.id == me {
            state.is_some() && reaches_quorum(env, partition)
        } else {
            responds(env, replica)
        };
        replica.is_complete()
            && !excluded(replica.id)
            && responds
            && !is_bypassed(env, partition, replica.id)
    };
    let mut usable = env.cx.view().replicas(partition).filter(is_usable).map(|replica| replica.id);
    let step = |node| if node == me { Destination::Campaign } else { Destination::Node(node) };
    let state = state.zip(env.store.register(partition));
    let Some((state, register)) = state.filter(|_| env.cx.holds(partition)) else {
        return usable.next().map(step);
    };
    let has = |node: &NodeId| usable.clone().any(|id| id == *node);
    if let Some(term) = register.term().filter(|_| has(&me)) {
        return Some(Destination::Here(term));
    }
    // This replica is taking the partition back. If it forwarded a command to the leader that it is
    // deposing, that node would campaign again in order to run the command.
    if env.cx.now().elapsed < state.election.takes_back_until && has(&me) {
        return Some(Destination::Campaign);
    }
    let presumed = register.presumed_leader().and_then(|place| env.cx.node_at(partition, place));
    let presumed = presumed.map(|replica| replica.id).filter(has);
    let relay = state.election.relay.filter(|(_, until)| env.cx.now().elapsed < *until);
    match (presumed, relay) {
        (Some(leader), _) if leader != me => Some(Destination::Node(leader)),
        (_, Some((relay, _))) => has(&relay).then_some(Destination::Node(relay)),
        (Some(_), None) => Some(Destination::Campaign),
        (None, None) if is_chosen && has(&me) => Some(Destination::Campaign),
        (None, None) => usable.next().map(step),
    }
}

/// Whether this node leads a partition, or would if a command arrived.
pub(crate) fn would_lead(env: &Env<'_>, partition: PartitionId) -> bool {
    let destination = destination(env, partition, false, |_| false);
    matches!(destination, Some(Destination::Here(_) | Destination::Campaign))
}

/// Whether enough replicas are up for a quorum, according to gossip.
pub(super) fn has_quorum_up(env: &Env<'_>, partition: PartitionId) -> bool {
    let up = places(env.cx.view(), partition, |replica| replica.up);
    match env.store.register(partition) {
        Some(register) => register.group().is_quorum(up),
        None => group(env.cx.view(), partition).is_quorum(up),
    }
}

fn reaches_quorum(env: &Env<'_>, partition: PartitionId) -> bool {
    let responding = places(env.cx.view(), partition, |replica| responds(env, replica));
    env.store.register(partition).is_some_and(|register| register.group().is_quorum(responding))
}

/// Why this node cannot lead, if there is a reason. `needs_space` is false for reads and
/// deletes.
pub(super) fn obstacle_to_leading(env: &Env<'_>, needs_space: bool) -> Option<RequestError> {
    let fitness = env.cx.view().fitness();
    let name = || env.cx.my_name();
    (fitness.clock.map(|fault| fault.account(&name())))
        .or_else(|| fitness.bar.map(|bar| format!("{} is not ready: {bar}", name())))
        .or_else(|| env.store.log().failure().map(|error| format!("{}: {error}", name())))
        .map(|why| RequestError::new(FailureKind::Rejected, why))
        .or_else(|| env.store.space().shortage(|| !needs_space).map(|error| env.cx.own(error)))
}

/// Whether this node leads a partition, and can commit.
pub(super) fn is_working_leader(env: &Env<'_>, partition: PartitionId) -> bool {
    env.store.register(partition).is_some_and(|register| register.term().is_some())
        && is_fit_to_lead(env, partition)
}

/// Whether this node, as leader, could promptly commit every kind of command, including those that
/// need disk space or a confirmed clock.
fn is_fit_to_lead(env: &Env<'_>, partition: PartitionId) -> bool {
    reaches_quorum(env, partition)
        && obstacle_to_leading(env, true).is_none()
        && !is_bypassed(env, partition, env.cx.me().node)
        && is_clock_confirmed(env.cx, env.store, partition)
        && !env.store.histories.foreign().any(|name| name.0 == partition)
}

/// Campaigns if it is time to. `waiter` is notified when the leader changes.
pub(super) fn campaign(env: &mut Env<'_>, partition: PartitionId, waiter: Option<Op>) {
    let now = env.cx.now().elapsed;
    let jitter = (env.cx.draw() % 256) as u32;
    let interval = CAMPAIGN_INTERVAL + allowance(env.cx, partition) / 4;
    let Some(state) = env.state.partitions.get_mut(partition) else { return };
    let election = &mut state.election;
    election.waiting.extend(waiter);
    if now >= election.campaign_at {
        election.campaign_at = now + interval + interval * jitter / 256;
        call_register(env, partition, kvorum_register::Replica::campaign);
    }
}

/// Gives a rival that has outbid this replica's campaign the time to win.
///
/// Two replicas that are near each other, and far from the rest, would otherwise outbid each other
/// again before the promises of a majority can arrive.
pub(super) fn yield_if_outbid(env: &mut Env<'_>, partition: PartitionId) {
    let Some(register) = env.store.register(partition) else { return };
    let promised = register.presumed_leader().and_then(|place| env.cx.node_at(partition, place));
    if promised.is_none_or(|replica| replica.id == env.cx.me().node) {
        return;
    }
    // The rival needs one round trip for its promises. The other replicas need another before that,
    // to probe the previous leader.
    let until = env.cx.now().elapsed + 2 * allowance(env.cx, partition);
    if let Some(state) = env.state.partitions.get_mut(partition)
        && !state.election.waiting.is_empty()
    {
        state.election.campaign_at = state.election.campaign_at.max(until);
        env.cx.situations.insert(Situation::CandidateOutbid);
    }
}

/// Removes an operation that no longer waits for a campaign.
pub(super) fn stop_waiting(env: &mut Env<'_>, partition: PartitionId, waiter: Op) {
    if let Some(state) = env.state.partitions.get_mut(partition) {
        state.election.waiting.retain(|op| *op != waiter);
    }
}

/// Call while another node leads. If this is the preferred replica, and the leader has neither
/// changed nor been challenged for [`TAKE_BACK_AFTER`], tries to depose it.
pub(super) fn take_back(env: &mut Env<'_>, partition: PartitionId) {
    if is_due_to_take_back(env, partition) {
        depose_leader(env, partition);
    }
}

pub(super) fn is_due_to_take_back(env: &Env<'_>, partition: PartitionId) -> bool {
    let now = env.cx.now().elapsed;
    let is_due = |election: &Election| now >= election.stable_since.saturating_add(TAKE_BACK_AFTER);
    let preferred =
        env.cx.view().replicas(partition).find(|replica| replica.up && replica.is_complete());
    preferred.is_some_and(|replica| replica.id == env.cx.me().node)
        && env.state.partitions.get(partition).is_some_and(|state| is_due(&state.election))
}

/// On a journal's leader whose own copy is far behind another replica's: asks that replica to take
/// over. Until a leader has caught up, each of its reads takes a round trip to a quorum.
pub(super) fn hand_over_if_lagging(env: &mut Env<'_>, partition: PartitionId) {
    let Some(register) = env.store.register(partition) else { return };
    if register.term().is_some()
        && !register.is_up_to_date(None)
        && let Some(source) = env.store.cursors().far_behind(env.cx, partition)
        && env.cx.view().is_up(source)
    {
        tell(env.cx, source, partition, Leadership::TakeOver);
    }
}

/// On a leader that is about to stop: asks the next replica to take over, without waiting for a
/// command that needs it.
pub(super) fn hand_over(env: &mut Env<'_>, partition: PartitionId) {
    if env.store.register(partition).is_some_and(|register| register.term().is_some())
        && let Some(Destination::Node(successor)) = destination(env, partition, false, |_| false)
    {
        tell(env.cx, successor, partition, Leadership::TakeOver);
    }
}

fn take_over(env: &mut Env<'_>, partition: PartitionId) {
    let now = env.cx.now().elapsed;
    if let Some(state) = env.state.partitions.get_mut(partition)
        && now >= state.election.takes_over_at
    {
        state.election.takes_over_at = now + TAKE_OVER_INTERVAL;
        depose_leader(env, partition);
    }
}

/// Campaigns against a working leader, unless this replica is unfit to lead or far behind.
fn depose_leader(env: &mut Env<'_>, partition: PartitionId) {
    if !is_fit_to_lead(env, partition)
        || env.store.cursors().far_behind(env.cx, partition).is_some()
    {
        return;
    }
    let now = env.cx.now().elapsed;
    let period = TAKE_BACK_PERIOD + allowance(env.cx, partition);
    let Some(state) = env.state.partitions.get_mut(partition) else { return };
    state.election.stable_since = now;
    state.election.takes_back_until = now.saturating_add(period);
    campaign(env, partition, None);
}

/// Whether this node's campaign is *polite*: a replica that still reaches a working leader may
/// refuse it, as with Raft's pre-vote. A campaign that is meant to depose the leader is not.
pub(super) fn is_polite(env: &Env<'_>, partition: PartitionId) -> bool {
    let state = env.state.partitions.get(partition);
    env.store.register(partition).is_some_and(|register| register.term().is_none())
        && state.is_some_and(|state| env.cx.now().elapsed >= state.election.takes_back_until)
}

/// Handles a message about leadership. The caller has checked that the sender has the same version
/// of the replica set as this node.
pub(crate) fn on_leadership(
    env: &mut Env<'_>,
    requester: Requester,
    partition: PartitionId,
    request: Leadership,
) {
    let from = requester.shard.node;
    match request {
        Leadership::Register(message) => {
            let Some(place) = env.cx.place_of(partition, from) else { return };
            let schema = env.cx.view().catalog.version();
            call_register(env, partition, |register, out| {
                register.handle(place, message, schema, out);
            });
        }
        Leadership::Campaign(term) => on_campaign(env, from, partition, term),
        Leadership::LeaderIsAlive(term) => on_leader_alive(env, from, partition, term),
        Leadership::Collect => match destination(env, partition, true, |node| node == from) {
            Some(Destination::Campaign) => campaign(env, partition, None),
            _ => request_strong_checkpoint(env, partition),
        },
        Leadership::TakeOver => take_over(env, partition),
        Leadership::Standings { .. } => unreachable!("the replica answers it"),
        Leadership::Probe => {
            let is_working_leader = is_working_leader(env, partition);
            let busy = env.state.journals.busy_until.saturating_sub(env.cx.now().elapsed);
            let reply = if is_working_leader && !busy.is_zero() {
                Reply::Busy { for_ms: busy.as_millis() as u32 }
            } else {
                Reply::Standing { is_working_leader }
            };
            env.cx.reply(requester, reply);
        }
    }
}

/// Handles a polite campaign: promises the term, unless the presumed leader still works. If that
/// leader is another node, a probe finds out first.
pub(super) fn on_campaign(
    env: &mut Env<'_>,
    candidate: NodeId,
    partition: PartitionId,
    term: Term,
) {
    let Some(register) = env.store.register(partition) else { return };
    let leader = register.presumed_leader().filter(|_| term > register.promised());
    let leader = leader.and_then(|place| env.cx.node_at(partition, place));
    let leader = leader.filter(|leader| !is_bypassed(env, partition, leader.id));
    match leader.filter(|leader| leader.id != candidate && responds(env, leader)) {
        Some(leader) if leader.id != env.cx.me().node => {
            env.spawn(Probe::new(leader.id, partition, Some(term)));
        }
        _ => decide_campaign(env, partition, term, is_working_leader(env, partition)),
    }
}

pub(super) fn decide_campaign(
    env: &mut Env<'_>,
    partition: PartitionId,
    term: Term,
    has_leader: bool,
) {
    let is_current =
        env.store.register(partition).is_some_and(|register| register.group().epoch == term.epoch);
    let Some(candidate) = env.cx.node_at(partition, term.place).filter(|_| is_current) else {
        return;
    };
    if has_leader {
        return tell(env.cx, candidate.id, partition, Leadership::LeaderIsAlive(term));
    }
    let prepare = Message::Prepare(term);
    let schema = env.cx.view().catalog.version();
    call_register(env, partition, |register, out| {
        register.handle(term.place, prepare, schema, out);
    });
}

/// Ends this node's campaign, which `relay` has refused because it reaches a working leader.
/// Commands go through `relay` for a while.
pub(super) fn on_leader_alive(
    env: &mut Env<'_>,
    relay: NodeId,
    partition: PartitionId,
    term: Term,
) {
    let until = env.cx.now().elapsed.saturating_add(RELAY_PERIOD + allowance_for(env.cx, relay));
    if env.store.register(partition).is_some_and(|register| register.term().is_none()) {
        call_register(env, partition, |register, _| register.withdraw(term));
        let Some(state) = env.state.partitions.get_mut(partition) else { return };
        state.election.relay = Some((relay, until));
        on_leader_changed(env, partition);
    }
}

/// Asks the partition's leader for a checkpoint. If this node should lead, it campaigns instead.
pub(super) fn ask_leader_to_collect(env: &mut Env<'_>, partition: PartitionId) {
    match destination(env, partition, false, |_| false) {
        Some(Destination::Node(leader)) => tell(env.cx, leader, partition, Leadership::Collect),
        Some(Destination::Campaign) => campaign(env, partition, None),
        Some(Destination::Here(_)) | None => {}
    }
}
