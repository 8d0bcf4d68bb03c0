//! One replica's side of the protocol, as coordinator and as participant. Several replicas may
//! coordinate at the same time: each checkpoint proves a fact, and decides nothing.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::{Marks, Message};

/// The parameters of one checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Round {
    /// Identifies the checkpoint. It must not repeat, even after a restart: use a random number.
    pub id: u64,
    /// The time to which the floor rises.
    pub time: u64,
    /// Whether a lost replica may still return, so that [`Marks::rebuilt`] must be kept.
    pub awaits_lost_replica: bool,
}

impl Round {
    /// A checkpoint of a partition without lost replicas.
    #[must_use]
    pub fn new(id: u64, time: u64) -> Self {
        Self { id, time, awaits_lost_replica: false }
    }
}

/// An action for the caller. `N` identifies a replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Effect<N> {
    /// Store the new marks.
    Save(Marks),
    /// Send a message, once all earlier marks and pulled versions are durable.
    Send {
        /// The recipient.
        to: N,
        /// The message.
        message: Message,
    },
    /// Copy the missing versions from another replica, then call [`Replica::pulled`].
    Pull(Pull<N>),
}

/// A request to copy every version that another replica has now.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Pull<N> {
    /// The source.
    pub from: N,
    /// The pull must cover all tables of this schema version, so it may have to wait for it. Always
    /// 0 for a caller without a schema.
    pub schema: u64,
    round: u64,
}

/// The checkpoint state of one replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica<N> {
    marks: Marks,
    coordinated: Option<Coordinated<N>>,
    /// The last round that each coordinator asked this replica to pull for, and whether it has.
    pulls: BTreeMap<N, (u64, bool)>,
}

/// The checkpoint that this replica coordinates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Coordinated<N> {
    round: Round,
    peers: BTreeSet<N>,
    schema: u64,
    phase: Phase,
    /// The peers with which the phase is not finished.
    waiting: BTreeSet<N>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Close,
    Gather,
    Spread,
}

impl<N: Copy + Ord> Replica<N> {
    /// A replica with its stored marks.
    #[must_use]
    pub fn new(marks: Marks) -> Self {
        Self { marks, coordinated: None, pulls: BTreeMap::new() }
    }

    /// The current marks, which may not be durable yet.
    #[must_use]
    pub fn marks(&self) -> Marks {
        self.marks
    }

    /// Whether this replica is coordinating a checkpoint.
    #[must_use]
    pub fn is_coordinating(&self) -> bool {
        self.coordinated.is_some()
    }

    /// The peers that this replica's checkpoint is waiting for.
    pub fn waiting_for(&self) -> impl Iterator<Item = N> + '_ {
        self.coordinated.iter().flat_map(|it| it.waiting.iter().copied())
    }

    /// Starts a checkpoint with all other replicas, replacing any that this replica coordinates.
    /// All replicas must be complete. Without peers, the floor rises at once.
    pub fn start(
        &mut self,
        round: Round,
        peers: impl IntoIterator<Item = N>,
        schema: u64,
        out: &mut Vec<Effect<N>>,
    ) {
        self.adopt(Marks { closed: round.time, ..self.marks }, out);
        let peers = peers.into_iter().collect();
        let waiting = BTreeSet::new();
        self.coordinated = Some(Coordinated { round, peers, schema, phase: Phase::Close, waiting });
        self.enter(Phase::Close, out);
    }

    /// Handles a message from a complete replica of the same replica set. `schema` is this
    /// replica's schema version.
    pub fn handle(&mut self, from: N, message: Message, schema: u64, out: &mut Vec<Effect<N>>) {
        let reply = |message| Effect::Send { to: from, message };
        match message {
            Message::Close { round, time } => {
                self.adopt(Marks { closed: time, ..self.marks }, out);
                out.push(reply(Message::Closed { round, schema, marks: self.marks }));
            }
            Message::Closed { round, schema, marks } => {
                self.adopt(marks, out);
                if let Some(own) = self.coordinated.as_mut().filter(|it| it.is(round, Phase::Close))
                {
                    own.schema = own.schema.max(schema);
                    self.finish_with(from, out);
                }
            }
            Message::Spread { round, schema } => match self.pulls.get(&from) {
                Some(&(known, true)) if known == round => {
                    out.push(reply(Message::Confirmed { round }));
                }
                Some(&(known, false)) if known == round => {}
                _ => {
                    self.pulls.insert(from, (round, false));
                    out.push(Effect::Pull(Pull { from, schema, round }));
                }
            },
            Message::Confirmed { round } => {
                if self.coordinated.as_ref().is_some_and(|it| it.is(round, Phase::Spread)) {
                    self.finish_with(from, out);
                }
            }
            Message::Floor(marks) => self.adopt(marks, out),
        }
    }

    /// Whether a pull is still needed. One that is not can be abandoned.
    #[must_use]
    pub fn needs(&self, pull: &Pull<N>) -> bool {
        self.gathers(pull) || self.pulls.get(&pull.from) == Some(&(pull.round, false))
    }

    /// Reports that a pull is complete.
    pub fn pulled(&mut self, pull: &Pull<N>, out: &mut Vec<Effect<N>>) {
        let Pull { from, round, .. } = *pull;
        if self.gathers(pull) {
            self.finish_with(from, out);
        } else if self.needs(pull) {
            self.pulls.insert(from, (round, true));
            out.push(Effect::Send { to: from, message: Message::Confirmed { round } });
        }
    }

    /// Repeats the requests that have no response. Call this periodically while coordinating.
    pub fn resend(&self, out: &mut Vec<Effect<N>>) {
        let Some(Coordinated { round, schema, phase, waiting, .. }) = &self.coordinated else {
            return;
        };
        let message = match phase {
            Phase::Close => Message::Close { round: round.id, time: round.time },
            Phase::Gather => return,
            Phase::Spread => Message::Spread { round: round.id, schema: *schema },
        };
        out.extend(waiting.iter().map(|to| Effect::Send { to: *to, message }));
    }

    /// Abandons all checkpoints in progress. The marks stay.
    pub fn reset(&mut self) {
        self.coordinated = None;
        self.pulls.clear();
    }

    /// Replaces the floor of a new or recovering replica, whose own floor says nothing about its
    /// data. `sources` is the merge of the marks of *all* complete replicas, or `None` if there are
    /// none, in which case the partition counts as rebuilt at `now`.
    pub fn resync(&mut self, sources: Option<Marks>, now: u64, out: &mut Vec<Effect<N>>) {
        self.reset();
        let sources = sources.unwrap_or(Marks { rebuilt: now, ..Marks::default() });
        self.set(Marks { closed: self.marks.closed.max(sources.closed), ..sources }, out);
    }

    /// Learns the marks of another complete replica.
    pub fn adopt(&mut self, marks: Marks, out: &mut Vec<Effect<N>>) {
        self.set(self.marks.merge(marks), out);
        // Another coordinator was faster.
        self.coordinated.take_if(|it| it.round.time <= self.marks.floor);
    }

    fn set(&mut self, marks: Marks, out: &mut Vec<Effect<N>>) {
        if core::mem::replace(&mut self.marks, marks) != marks {
            out.push(Effect::Save(marks));
        }
    }

    fn gathers(&self, pull: &Pull<N>) -> bool {
        let own = self.coordinated.as_ref();
        own.is_some_and(|it| it.is(pull.round, Phase::Gather) && it.waiting.contains(&pull.from))
    }

    /// Completes the current phase with one peer, and starts the next after the last peer.
    fn finish_with(&mut self, peer: N, out: &mut Vec<Effect<N>>) {
        let Some(own) = &mut self.coordinated else { return };
        own.waiting.remove(&peer);
        match own.phase {
            _ if !own.waiting.is_empty() => {}
            Phase::Close => self.enter(Phase::Gather, out),
            Phase::Gather => self.enter(Phase::Spread, out),
            Phase::Spread => self.raise_floor(out),
        }
    }

    fn enter(&mut self, phase: Phase, out: &mut Vec<Effect<N>>) {
        let Some(own) = &mut self.coordinated else { return };
        if own.peers.is_empty() {
            return self.raise_floor(out);
        }
        own.phase = phase;
        own.waiting = own.peers.clone();
        if phase == Phase::Gather {
            let pull = |from: &N| Pull { from: *from, schema: own.schema, round: own.round.id };
            out.extend(own.peers.iter().map(pull).map(Effect::Pull));
        }
        self.resend(out);
    }

    fn raise_floor(&mut self, out: &mut Vec<Effect<N>>) {
        let Some(Coordinated { round, peers, .. }) = self.coordinated.take() else { return };
        let rebuilt = if round.awaits_lost_replica { self.marks.rebuilt } else { 0 };
        self.adopt(Marks { closed: round.time, floor: round.time, rebuilt }, out);
        let message = Message::Floor(self.marks);
        out.extend(peers.into_iter().map(|to| Effect::Send { to, message }));
    }
}

impl<N> Coordinated<N> {
    fn is(&self, round: u64, phase: Phase) -> bool {
        self.round.id == round && self.phase == phase
    }
}
