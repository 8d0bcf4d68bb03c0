//! The tenure of this process: whether it may speak for its node, and what its peers remember of
//! the processes before.
//!
//! **Comparing notes.** A process that is not its node's first asks its peers what they remember,
//! before it serves. Members tell their clock's durable ceiling by gossip; a process that starts
//! with a lower one than somebody remembers runs on an older copy of its data directory, and is in
//! doubt. It raises its own ceiling only when it has compared, and asks those that could not be
//! reached when they are up again: doubt may come late. Their answers also tell whether its clock
//! is right, so that who is ready can write.
//!
//! **Twins.** Two live processes with one id hear of each other as a `Superseded` gossip event.
//! The *younger* of two is the one that began later ([`meta::Process`]); both sides can tell. The
//! older contests: gossip outranks the younger with the next incarnation. The younger must find out
//! whether the older is alive or only remembered. So each process begins with an incarnation that
//! nobody can guess, the number of its start above a part of its actor. What lies right above that
//! one was said by somebody who has heard it, and is alive: the younger stops for good. What lies
//! elsewhere may be a memory of a life that the data directory does not know of: the younger is in
//! doubt, claims an incarnation above it, as hard to guess, and waits for an answer to that.
//!
//! A twin stays up, silent, only to say so: ended, it would be started again by whoever looks after
//! it, and speak up anew each time.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip::{Incarnation, Record};
use kvorum_vclock::Timestamp;

use crate::control::context::Context;
use crate::control::membership::Membership;
use crate::control::membership::meta;
use crate::control::topology::Topology;
use crate::control::{MemberMeta, Note};
use crate::{ActorId, Address, Bar, Cluster, ControlBody, NodeId};

/// How long a process waits for what its peers remember. When all of them are down, nobody will
/// ever answer.
const NOTES_WITHIN: Duration = Duration::from_secs(3);
/// How long it waits to be contested when its node was alive a moment ago: some rounds of gossip,
/// there and back.
const CONTEST_WITHIN: Duration = Duration::from_millis(800);
/// A node that was not heard of for so long is not alive any more.
const ALIVE_WITHIN: Duration = Duration::from_secs(1);
/// How long a claim must stand.
const CLAIM_STANDS: Duration = Duration::from_secs(2);
/// Answers to an incarnation lie so close above it: each time it is contradicted or refuted it
/// rises by one.
const ANSWERS: u64 = 1024;
/// How long a peer that has responded may take to gossip its cluster version.
const SAID_WITHIN: Duration = Duration::from_secs(3);

/// What a peer remembers of the processes of a node before the one that asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// The tenure that asked. An answer may come when its process is no more, and then tells of
    /// later ones.
    pub by: ActorId,
    /// The highest durable ceiling of their clocks; none if it knows of none.
    pub ceiling: Option<Timestamp>,
    /// How long ago the last of them was heard of, in milliseconds; none if that is not known.
    pub silent_ms: Option<u64>,
}

/// What this node remembers of another one's processes.
#[derive(Clone, Debug)]
struct Memory {
    actor: ActorId,
    ceiling: Timestamp,
    /// Of the processes before that.
    earlier: Option<Timestamp>,
    /// Where it is reached, by peers and by clients.
    at: (Address, Address),
    /// Where the process before was, and until when it is reached there: the new one may be a copy
    /// that is about to give way, and answers meant for the original must not go astray.
    until_then: Option<((Address, Address), Duration)>,
}

#[derive(Debug)]
pub(in crate::control) struct IncarnationGuard {
    started: Duration,
    is_later_boot: bool,
    stage: Stage,
    /// The highest boot number that this node has reached.
    boot: u64,
    /// The incarnation that this process began with, or claimed last.
    claim: Incarnation,
    floor: Timestamp,
    /// Who has answered, and whether all of them may have heard of another process a moment ago.
    answers: BTreeMap<NodeId, Answer>,
    memories: BTreeMap<NodeId, Memory>,
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    at: Duration,
    remembers: bool,
    is_quiet: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The peers are asked what they remember.
    Comparing,
    /// A later life was remembered, and is claimed to be over.
    Claiming { until: Duration },
    /// It speaks for its node, and knew of no other member that could be asked.
    Alone,
    /// It speaks for its node.
    Holding,
    /// An older process does.
    Twin,
}

/// An incarnation above all of the boots before that nobody can guess.
fn claim(boot: u64, actor: ActorId) -> Incarnation {
    // Below it there is room for answers within the same boot.
    Incarnation(boot << 32 | (actor.0 >> 33))
}

impl IncarnationGuard {
    /// The node's first process has nothing to compare.
    pub(in crate::control) fn new(
        boot: u64,
        actor: ActorId,
        floor: Timestamp,
        started: Duration,
    ) -> Self {
        let is_first = boot <= 1;
        let stage = if is_first { Stage::Holding } else { Stage::Comparing };
        Self {
            started,
            is_later_boot: !is_first,
            stage,
            boot,
            claim: claim(boot, actor),
            floor,
            answers: BTreeMap::new(),
            memories: BTreeMap::new(),
        }
    }

    pub(in crate::control) fn bar(&self) -> Option<Bar> {
        match self.stage {
            Stage::Comparing => Some(Bar::ComparingNotes),
            Stage::Claiming { .. } => Some(Bar::Claiming),
            Stage::Alone | Stage::Holding => None,
            Stage::Twin => Some(Bar::Twin),
        }
    }

    /// Whether it does not know yet what its peers remember. Who is alone may have peers that it
    /// does not know of.
    pub(in crate::control) fn is_comparing(&self) -> bool {
        matches!(self.stage, Stage::Comparing | Stage::Alone)
    }

    /// Who has told what it remembers, and when.
    fn answered(&self) -> impl Iterator<Item = (&NodeId, Duration)> {
        self.answers.iter().map(|(id, answer)| (id, answer.at))
    }

    pub(in crate::control) fn is_fenced(&self) -> bool {
        self.stage == Stage::Twin
    }

    /// A member said this of itself.
    pub(in crate::control) fn remember(
        &mut self,
        id: NodeId,
        address: &Address,
        meta: &MemberMeta,
        now: Duration,
    ) {
        // It has not said yet who it is.
        if meta.actor == ActorId(0) {
            return;
        }
        let at = (Address::clone(address), Address::clone(&meta.client));
        let new = Memory {
            actor: meta.actor,
            ceiling: meta.ceiling,
            earlier: None,
            at,
            until_then: None,
        };
        let memory = self.memories.entry(id).or_insert_with(|| new.clone());
        if memory.actor == meta.actor {
            memory.ceiling = memory.ceiling.max(meta.ceiling);
            memory.at = new.at;
            return;
        }
        let earlier = memory.earlier.max(Some(memory.ceiling));
        let before =
            memory.until_then.take().map_or_else(|| memory.at.clone(), |(before, _)| before);
        let until_then = (before != new.at).then(|| (before, now.saturating_add(CONTEST_WITHIN)));
        *memory = Memory { earlier, until_then, ..new };
    }

    /// Where members are reached for a while yet, although a new process says otherwise.
    pub(in crate::control) fn held(&self) -> impl Iterator<Item = (NodeId, &(Address, Address))> {
        self.memories.iter().filter_map(|(id, memory)| Some((*id, &memory.until_then.as_ref()?.0)))
    }

    /// Lets go of what has been held long enough; whether there was any.
    fn release(&mut self, now: Duration) -> bool {
        let mut released = false;
        for memory in self.memories.values_mut() {
            released |= memory.until_then.take_if(|(_, until)| *until <= now).is_some();
        }
        released
    }

    pub(in crate::control) fn forget(&mut self, id: NodeId) {
        self.memories.remove(&id);
    }

    /// Whether what the peers remember has been compared.
    fn has_compared(&self, others: &[NodeId], knows_its_clock: bool, now: Duration) -> bool {
        let waited = now.saturating_sub(self.started);
        let mut answers = self.answers.values();
        let answered = answers.any(|answer| answer.remembers)
            || others.iter().all(|id| self.answers.contains_key(id));
        let is_quiet = self.answers.values().all(|answer| answer.is_quiet);
        waited >= NOTES_WITHIN
            || answered && knows_its_clock && (is_quiet || waited >= CONTEST_WITHIN)
    }

    pub(in crate::control) fn boot(&self) -> u64 {
        self.boot
    }

    /// The incarnation number that this process has claimed.
    pub(in crate::control) fn number(&self) -> Incarnation {
        self.claim
    }

    /// Asks the peers that have not answered yet what they remember of this node.
    pub(in crate::control) fn query_peers(&self, topo: Topology<'_>, cx: &mut Context) {
        if self.is_fenced() || !self.is_later_boot {
            return;
        }
        // Who could not be reached at first is asked when it is up again: it may be the one that
        // knows better.
        let asks = |id: &NodeId| {
            let is_live = || topo.members.get(id).is_some_and(|member| member.state().is_live());
            *id != topo.me
                && !self.answers.contains_key(id)
                && (self.stage == Stage::Comparing || is_live())
        };
        for (_, address) in topo.members.known().iter().filter(|(id, _)| asks(id)) {
            cx.send(Address::clone(address), ControlBody::Recall { actor: topo.own().actor });
        }
    }

    /// What this node remembers of another one's earlier processes.
    pub(in crate::control) fn recall(
        &self,
        id: NodeId,
        actor: ActorId,
        topo: Topology<'_>,
    ) -> Remembered {
        let Some(memory) = self.memories.get(&id) else {
            return Remembered { by: actor, ceiling: None, silent_ms: None };
        };
        if memory.actor == actor {
            return Remembered { by: actor, ceiling: memory.earlier, silent_ms: None };
        }
        // Of those that this node does not watch it hears by chance: a long silence tells nothing.
        let is_watched = topo.members.gossip().watched().any(|watched| *watched == id);
        let silent = topo.members.get(&id).map(|member| {
            if is_watched || !member.state().is_live() {
                member.heartbeat_age(topo.now)
            } else {
                Duration::ZERO
            }
        });
        Remembered {
            by: actor,
            ceiling: memory.earlier.max(Some(memory.ceiling)),
            silent_ms: silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
        }
    }

    /// A peer tells what it remembers of this node.
    /// Returns whether that shows the data directory to be an older copy.
    pub(in crate::control) fn recalled(
        &mut self,
        from: NodeId,
        remembered: Remembered,
        members: &Membership,
        now: Duration,
    ) -> bool {
        let Remembered { by, ceiling, silent_ms } = remembered;
        if by != members.own().actor {
            return false;
        }
        let is_quiet =
            silent_ms.is_some_and(|silent| Duration::from_millis(silent) >= ALIVE_WITHIN);
        let answer = Answer {
            at: now,
            remembers: ceiling.is_some(),
            is_quiet: is_quiet || ceiling.is_none(),
        };
        self.answers.insert(from, answer);
        ceiling > Some(self.floor)
    }

    /// What follows for the tenure as time passes.
    pub(in crate::control) fn settle(
        &mut self,
        topo: Topology<'_>,
        knows_its_clock: bool,
        cx: &mut Context,
    ) {
        let now = topo.now;
        if self.release(now) {
            cx.invalidate_view();
        }
        match self.stage {
            stage @ (Stage::Comparing | Stage::Alone) => {
                // Before data is laid out there is nothing to remember.
                let Some(held) = topo.held() else { return };
                let others: Vec<NodeId> = held
                    .members()
                    .iter()
                    .map(|member| member.id)
                    .filter(|id| *id != topo.me)
                    .collect();
                if stage == Stage::Alone && !others.is_empty() {
                    // They may have joined after its directory was copied.
                    self.started = now;
                }
                let next = if others.is_empty() {
                    Stage::Alone
                } else if self.has_compared(&others, knows_its_clock, now) {
                    Stage::Holding
                } else {
                    Stage::Comparing
                };
                if next != stage {
                    cx.invalidate_view();
                }
                self.stage = next;
            }
            Stage::Claiming { until } if now >= until => {
                self.stage = Stage::Holding;
                cx.invalidate_view();
            }
            Stage::Claiming { .. } | Stage::Holding | Stage::Twin => {}
        }
    }

    /// Whether others may have agreed on more than this.
    pub(in crate::control) fn may_be_behind(&self, topo: Topology<'_>, held: &Cluster) -> bool {
        topo.members.iter().any(|(_, meta)| meta.version > held.version)
            || self.awaits_versions(topo)
    }

    /// Whether a member that has answered this new process is yet to say which version it knows.
    pub(in crate::control) fn awaits_versions(&self, topo: Topology<'_>) -> bool {
        let has_said =
            |id: &NodeId| topo.members.meta_of(id).is_some_and(|meta| meta.version.number > 0);
        self.answered().any(|(id, at)| topo.now < at + SAID_WITHIN && !has_said(id))
    }

    /// Somebody else speaks for this node's id, or did so once. Gossip has outranked it.
    /// Returns whether that shows the data directory to be an older copy.
    pub(in crate::control) fn superseded(
        &mut self,
        foreign: Incarnation,
        record: Option<Arc<Record<NodeId, Address>>>,
        members: &mut Membership,
        cx: &mut Context,
    ) -> bool {
        // The next process must begin above whatever is remembered now.
        self.boot = self.boot.max(foreign.0 >> 32);
        let other = record
            .and_then(|record| Some((meta::process(&record)?, Address::clone(record.address()))));
        let mine = members.own().process();
        let is_own = other.as_ref().is_some_and(|(process, _)| process.actor == mine.actor);
        let is_younger = other.as_ref().is_some_and(|(process, _)| mine > *process);
        let answers = foreign > self.claim && foreign.0 - self.claim.0 <= ANSWERS;
        if is_own {
            return false;
        }
        let is_unknown = other.is_none() && !matches!(self.stage, Stage::Holding | Stage::Alone);
        let address = other.map(|(_, address)| address);
        if is_younger && answers {
            self.stage = Stage::Twin;
            cx.mute();
            cx.invalidate_view();
            cx.note(Note::Twin { address: address.unwrap_or_default() });
        } else if is_younger || is_unknown && !answers {
            self.boot += 1;
            self.claim = claim(self.boot, members.own().actor);
            members.raise_incarnation(self.claim);
            self.stage = Stage::Claiming { until: cx.elapsed().saturating_add(CLAIM_STANDS) };
            cx.invalidate_view();
            return true;
        } else {
            cx.note(Note::Contested { address: address.unwrap_or_default() });
        }
        false
    }
}
