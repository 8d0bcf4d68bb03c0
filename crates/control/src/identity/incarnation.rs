//! Decides whether this process may act as its node, and tracks the incarnations of other nodes.
//!
//! **Startup check.** Before it serves, a restarted process asks its peers for their record of its
//! node. Members gossip their clock high-water mark. A process that starts with a lower mark than a
//! peer remembers runs on an older copy of its data directory, and must recover. It raises its own
//! mark only after the check. Unreachable peers are asked when they come back, so recovery can
//! start late. The responses also verify the clock, so that a ready node can coordinate writes.
//!
//! **Duplicates.** Two live processes with one id see each other as a `Superseded` gossip event.
//! The *younger* one is the one that started later ([`meta::Process`]), which both can determine.
//! The older one refutes the younger with the next incarnation number. The younger must find out
//! whether the older is alive or only remembered. Each process therefore starts with an unguessable
//! incarnation: its boot number, followed by bits of its random actor id. A number just above it
//! can only come from a live process that has seen it, so the younger process fences itself
//! permanently. Any other number may be the record of a run that the data directory predates. The
//! younger process then starts recovery, claims a higher unguessable incarnation, and waits for a
//! refutation.
//!
//! A fenced duplicate keeps running, without sending messages, to report the problem. If it exited,
//! a service manager would restart it, and it would disturb the cluster each time.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Address, Bar, Cluster};
use kvorum_gossip::{Incarnation, Record};
use kvorum_record::{ActorId, NodeId};
use kvorum_vclock::Timestamp;

use super::peer_ceilings::{PeerCeiling, PeerCeilings};
use crate::context::Context;
use crate::membership::{Membership, meta};
use crate::topology::Topology;
use crate::{ControlBody, ControlConfig, MemberMeta, Note};

/// How long the startup check waits for peers, which may all be down.
const STARTUP_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for a refutation if the node was recently alive: a few gossip round trips.
const REFUTATION_TIMEOUT: Duration = Duration::from_millis(800);
/// A process whose last heartbeat is this old is presumed dead.
const PRESUMED_DEAD_AFTER: Duration = Duration::from_secs(1);
/// How long a claimed incarnation must go unrefuted.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);
/// The range above an incarnation in which refutations of it fall. Each one adds 1.
const REFUTATION_RANGE: u64 = 1024;
/// How long a peer that has responded may take to gossip its cluster version.
const VERSION_GOSSIP_TIMEOUT: Duration = Duration::from_secs(3);

/// A peer's record of a node's earlier processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The actor id of the process that asked. The response may reach a later process, which must
    /// ignore it.
    pub by: ActorId,
    /// The highest clock high-water mark of the earlier processes; `None` if the peer knows none.
    pub ceiling: Option<Timestamp>,
    /// The same, including what the peer has saved on its disk. That can be far out of date, so it
    /// does not end the wait for other peers.
    pub saved_ceiling: Option<Timestamp>,
    /// Milliseconds since the last heartbeat of the latest of them; `None` if unknown.
    pub silent_ms: Option<u64>,
}

/// This node's record of another node's processes.
#[derive(Clone, Debug)]
struct ProcessHistory {
    marks: PeerCeiling,
    /// The peer and client addresses.
    at: (Address, Address),
    /// The previous process's addresses, and until when they stay in use. The new process may be a
    /// duplicate that is about to be fenced, and must not get responses meant for the original.
    previous: Option<((Address, Address), Duration)>,
}

#[derive(Debug)]
pub(crate) struct IncarnationGuard {
    started: Duration,
    is_later_boot: bool,
    stage: Stage,
    /// The highest boot number that this node has reached.
    boot: u64,
    /// The incarnation that this process started with, or claimed last.
    claim: Incarnation,
    floor: Timestamp,
    /// The peers' responses to the startup check.
    responses: BTreeMap<NodeId, CheckResponse>,
    histories: BTreeMap<NodeId, ProcessHistory>,
    /// Unlike `histories`, these outlast this process, and the time until gossip forgets a node.
    saved: PeerCeilings,
}

#[derive(Clone, Copy, Debug)]
struct CheckResponse {
    at: Duration,
    remembers: bool,
    is_quiet: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The startup check is waiting for peers.
    Checking,
    /// Peers knew a later incarnation. This process has claimed a higher one, and awaits
    /// refutation.
    Claiming { until: Duration },
    /// This process acts as its node, but knows no other member to check with.
    Alone,
    /// This process acts as its node.
    Active,
    /// An older process acts as this node, so this one is fenced.
    Fenced,
}

/// An unguessable incarnation above those of all earlier boots.
fn claim(boot: u64, actor: ActorId) -> Incarnation {
    // Use only 31 random bits, to leave space for refutations within the same boot.
    Incarnation(boot << 32 | (actor.0 >> 33))
}

/// The time that slow links add to each timeout here: news travels to another process through a
/// peer, and its reaction travels back.
fn gossip_time(members: &Membership) -> Duration {
    3 * members.longest_round_trip()
}

impl IncarnationGuard {
    /// A node's first process skips the startup check.
    pub(crate) fn new(config: &ControlConfig, started: Duration) -> Self {
        let (boot, actor) = (config.boot, config.meta.actor);
        let is_first = boot <= 1;
        let stage = if is_first { Stage::Active } else { Stage::Checking };
        Self {
            started,
            is_later_boot: !is_first,
            stage,
            boot,
            claim: claim(boot, actor),
            floor: config.clock_floor,
            responses: BTreeMap::new(),
            histories: BTreeMap::new(),
            saved: config.peer_ceilings.clone(),
        }
    }

    pub(crate) fn bar(&self) -> Option<Bar> {
        match self.stage {
            Stage::Checking => Some(Bar::ComparingNotes),
            Stage::Claiming { .. } => Some(Bar::Claiming),
            Stage::Alone | Stage::Active => None,
            Stage::Fenced => Some(Bar::Twin),
        }
    }

    /// Whether the startup check is incomplete. A node that is alone may have peers it does not
    /// know.
    pub(crate) fn is_checking(&self) -> bool {
        matches!(self.stage, Stage::Checking | Stage::Alone)
    }

    /// Whether this process knows no other member, and therefore never raises its mark.
    pub(crate) fn is_alone(&self) -> bool {
        self.stage == Stage::Alone
    }

    /// The peers that have responded to the startup check, and when.
    fn responded(&self) -> impl Iterator<Item = (&NodeId, Duration)> {
        self.responses.iter().map(|(id, response)| (id, response.at))
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.stage == Stage::Fenced
    }

    /// Records a member's current process from its gossip metadata.
    pub(crate) fn remember(
        &mut self,
        id: NodeId,
        address: &Address,
        meta: &MemberMeta,
        members: &Membership,
        now: Duration,
    ) {
        // The member's metadata is still incomplete.
        if meta.actor == ActorId(0) {
            return;
        }
        let at = (Address::clone(address), Address::clone(&meta.client));
        let marks = PeerCeiling::new(meta.actor, meta.ceiling);
        self.saved.entry(id).or_insert(marks).observe(meta.actor, meta.ceiling);
        let new = || ProcessHistory { marks, at: at.clone(), previous: None };
        let history = self.histories.entry(id).or_insert_with(new);
        if history.marks.actor != meta.actor {
            let before =
                history.previous.take().map_or_else(|| history.at.clone(), |(before, _)| before);
            history.previous =
                (before != at).then(|| (before, now + REFUTATION_TIMEOUT + gossip_time(members)));
        }
        history.marks.observe(meta.actor, meta.ceiling);
        history.at = at;
    }

    /// The marks to save. Those of nodes that have left both gossip and `current` are dropped.
    pub(crate) fn peer_ceilings(&mut self, current: Option<&Cluster>) -> PeerCeilings {
        if let Some(current) = current {
            self.saved.retain(|id, _| {
                self.histories.contains_key(id)
                    || current.members().iter().any(|member| member.id == *id)
            });
        }
        self.saved.clone()
    }

    /// The members whose previous addresses are still in use although a new process has announced
    /// others.
    pub(crate) fn previous_addresses(&self) -> impl Iterator<Item = (NodeId, &(Address, Address))> {
        self.histories.iter().filter_map(|(id, history)| Some((*id, &history.previous.as_ref()?.0)))
    }

    /// Expires previous addresses. Returns whether any expired.
    fn release(&mut self, now: Duration) -> bool {
        let mut released = false;
        for history in self.histories.values_mut() {
            released |= history.previous.take_if(|(_, until)| *until <= now).is_some();
        }
        released
    }

    pub(crate) fn forget(&mut self, id: NodeId) {
        self.histories.remove(&id);
    }

    /// Whether the startup check is complete.
    fn is_check_complete(
        &self,
        others: &[NodeId],
        is_clock_checked: bool,
        topo: Topology<'_>,
    ) -> bool {
        let waited = topo.now.saturating_sub(self.started + gossip_time(topo.members));
        let mut responses = self.responses.values();
        let responded = responses.any(|response| response.remembers)
            || others.iter().all(|id| self.responses.contains_key(id));
        let is_quiet = self.responses.values().all(|response| response.is_quiet);
        waited >= STARTUP_CHECK_TIMEOUT
            || responded && is_clock_checked && (is_quiet || waited >= REFUTATION_TIMEOUT)
    }

    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    /// The incarnation number that this process has claimed.
    pub(crate) fn number(&self) -> Incarnation {
        self.claim
    }

    /// Asks the peers that have not responded yet for their record of this node.
    pub(crate) fn query_peers(&self, topo: Topology<'_>, cx: &mut Context) {
        if self.is_fenced() || !self.is_later_boot {
            return;
        }
        // Ask an unreachable peer once it is back: it may be the only one with a later record.
        let asks = |id: &NodeId| {
            let is_live = || topo.members.get(id).is_some_and(|member| member.state().is_live());
            *id != topo.me
                && !self.responses.contains_key(id)
                && (self.stage == Stage::Checking || is_live())
        };
        for (_, address) in topo.members.known().iter().filter(|(id, _)| asks(id)) {
            cx.send(Address::clone(address), ControlBody::Recall { actor: topo.own().actor });
        }
    }

    /// This node's record of the processes of node `id` before `actor`.
    pub(crate) fn recall(&self, id: NodeId, actor: ActorId, topo: Topology<'_>) -> Remembered {
        let marks = self.histories.get(&id).map(|history| history.marks);
        let remembered = Remembered {
            by: actor,
            ceiling: marks.and_then(|marks| marks.before(actor)),
            saved_ceiling: self.saved.get(&id).and_then(|marks| marks.before(actor)),
            silent_ms: None,
        };
        if marks.is_none_or(|marks| marks.actor == actor) {
            return remembered;
        }
        // Heartbeats of unmonitored members arrive irregularly, so their age proves nothing.
        let is_watched = topo.members.gossip().watched().any(|watched| *watched == id);
        let heartbeat_age = topo.members.get(&id).map(|member| {
            if is_watched || !member.state().is_live() {
                member.heartbeat_age(topo.now)
            } else {
                Duration::ZERO
            }
        });
        Remembered {
            silent_ms: heartbeat_age
                .map(|heartbeat_age| u64::try_from(heartbeat_age.as_millis()).unwrap_or(u64::MAX)),
            ..remembered
        }
    }

    /// Handles a peer's record of this node. If it shows that the data directory is an older copy,
    /// returns the mark that the peer knows.
    pub(crate) fn recalled(
        &mut self,
        from: NodeId,
        remembered: Remembered,
        topo: Topology<'_>,
    ) -> Option<Timestamp> {
        let Remembered { by, ceiling, saved_ceiling, silent_ms } = remembered;
        if by != topo.own().actor {
            return None;
        }
        // Once most members have started together on these directories, they were all restored on
        // purpose, and may have new writes. A late peer's disk must not take them out of service.
        let members = topo.current().map_or(usize::MAX, |current| current.members().len());
        let is_accepted = !self.is_checking() && 2 * (self.responses.len() + 1) > members;
        let saved_ceiling = saved_ceiling.filter(|_| !is_accepted);
        let is_quiet = silent_ms.is_some_and(|heartbeat_age| {
            Duration::from_millis(heartbeat_age) >= PRESUMED_DEAD_AFTER
        });
        let response = CheckResponse {
            at: topo.now,
            remembers: ceiling.is_some(),
            is_quiet: is_quiet || ceiling.is_none(),
        };
        self.responses.insert(from, response);
        ceiling.max(saved_ceiling).filter(|known| *known > self.floor)
    }

    /// Advances the startup check and the timers.
    pub(crate) fn settle(&mut self, topo: Topology<'_>, is_clock_checked: bool, cx: &mut Context) {
        let now = topo.now;
        if self.release(now) {
            cx.invalidate_view();
        }
        match self.stage {
            stage @ (Stage::Checking | Stage::Alone) => {
                // Without a cluster state there are no peers to check with.
                let Some(current) = topo.current() else { return };
                let others: Vec<NodeId> = current
                    .members()
                    .iter()
                    .map(|member| member.id)
                    .filter(|id| *id != topo.me)
                    .collect();
                if stage == Stage::Alone && !others.is_empty() {
                    // The others may have joined after this node's directory was copied.
                    self.started = now;
                }
                let next = if others.is_empty() {
                    Stage::Alone
                } else if self.is_check_complete(&others, is_clock_checked, topo) {
                    Stage::Active
                } else {
                    Stage::Checking
                };
                if next != stage {
                    cx.invalidate_view();
                }
                self.stage = next;
            }
            Stage::Claiming { until } if now >= until => {
                self.stage = Stage::Active;
                cx.invalidate_view();
            }
            Stage::Claiming { .. } | Stage::Active | Stage::Fenced => {}
        }
    }

    /// Whether peers may know a newer state than `current`.
    pub(crate) fn may_be_behind(&self, topo: Topology<'_>, current: &Cluster) -> bool {
        topo.members.iter().any(|(_, meta)| meta.version > current.version)
            || self.awaits_versions(topo)
    }

    /// Whether a peer that has responded to this process has yet to gossip its cluster version.
    pub(crate) fn awaits_versions(&self, topo: Topology<'_>) -> bool {
        let has_announced =
            |id: &NodeId| topo.members.meta_of(id).is_some_and(|meta| meta.version.number > 0);
        let timeout = VERSION_GOSSIP_TIMEOUT + gossip_time(topo.members);
        self.responded().any(|(id, at)| topo.now < at + timeout && !has_announced(id))
    }

    /// Handles another process, live or past, that uses this node's id. Gossip has already refuted
    /// it. Returns whether it shows that the data directory is an older copy.
    pub(crate) fn superseded(
        &mut self,
        foreign: Incarnation,
        record: Option<Arc<Record<NodeId, Address>>>,
        members: &mut Membership,
        cx: &mut Context,
    ) -> bool {
        // The next process must start above every incarnation that peers remember.
        self.boot = self.boot.max(foreign.0 >> 32);
        let other = record
            .and_then(|record| Some((meta::process(&record)?, Address::clone(record.address()))));
        let mine = members.own().process();
        let is_own = other.as_ref().is_some_and(|(process, _)| process.actor == mine.actor);
        let is_younger = other.as_ref().is_some_and(|(process, _)| mine > *process);
        let is_refutation = foreign > self.claim && foreign.0 - self.claim.0 <= REFUTATION_RANGE;
        if is_own {
            return false;
        }
        let is_unknown = other.is_none() && !matches!(self.stage, Stage::Active | Stage::Alone);
        let address = other.map(|(_, address)| address);
        if is_younger && is_refutation {
            self.stage = Stage::Fenced;
            cx.mute();
            cx.invalidate_view();
            cx.note(Note::Twin { address: address.unwrap_or_default() });
        } else if is_younger || is_unknown && !is_refutation {
            self.boot += 1;
            self.claim = claim(self.boot, members.own().actor);
            members.raise_incarnation(self.claim);
            let until = cx.elapsed() + CLAIM_TIMEOUT + gossip_time(members);
            self.stage = Stage::Claiming { until };
            cx.invalidate_view();
            return true;
        } else {
            cx.note(Note::Contested { address: address.unwrap_or_default() });
        }
        false
    }
}
