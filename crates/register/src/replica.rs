//! One replica of a group, as an acceptor. `replica/leader.rs` is the leader's side.

mod leader;

use alloc::vec::Vec;

use crate::{Ballot, Group, Marks, Message, Mutant, Place, Term};
use leader::Leadership;

/// The state that all registers of a group share on one replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Replica {
    group: Group,
    marks: Marks,
    /// Whether an incomplete replica has taken over the floor of the complete ones.
    is_resynced: bool,
    /// The highest version that is known.
    version: u64,
    /// The term that this replica leads, or campaigns for.
    leadership: Option<Leadership>,
    /// The last mark that a leader asked this replica to pull for, and whether it has.
    spread: Option<(Ballot, bool)>,
    mutant: Option<Mutant>,
}

/// An action for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Effect {
    /// Store the new marks, before any later record.
    Save(Marks),
    /// Send a message, once all earlier marks and records are durable.
    Send {
        /// The recipient, which may be this replica.
        to: Place,
        /// The message.
        message: Message,
    },
    /// Copy the newer records of another replica, then call [`Replica::pulled`].
    Pull(Pull),
    /// This replica has started or stopped leading, or has promised another term.
    LeaderChanged,
}

/// A request to copy every record that another replica has now, unless it is older than the own
/// one or not above the floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Pull {
    /// The source.
    pub from: Place,
    /// The pull must cover all tables of this schema version, so it may have to wait for it. Always
    /// 0 for a caller without a schema.
    pub schema: u64,
    purpose: Purpose,
}

impl Pull {
    /// Whether a checkpoint needs the pull, rather than a leader that catches up.
    #[must_use]
    pub fn is_for_checkpoint(&self) -> bool {
        matches!(self.purpose, Purpose::Spread(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Purpose {
    CatchUp(Term),
    Spread(Ballot),
}

/// A replica's decision about a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Acceptance {
    /// Store the record unless the stored one is newer or the ballot is not above the floor.
    /// Acknowledge it once everything is durable.
    Accepted,
    /// A later term has begun, which the leader must [observe](Replica::promise).
    Refused(Term),
}

impl Replica {
    /// A replica with its stored marks.
    #[must_use]
    pub fn new(group: Group, marks: Marks) -> Self {
        let version = marks.ceiling;
        let (leadership, spread, mutant) = (None, None, None);
        Self { group, marks, is_resynced: false, version, leadership, spread, mutant }
    }

    /// Switches off one rule of a new replica. Only for tests.
    #[doc(hidden)]
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn mutated(self, mutant: Option<Mutant>) -> Self {
        Self { group: mutant.map_or(self.group, |it| it.distort(self.group)), mutant, ..self }
    }

    /// The current membership.
    #[must_use]
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The current marks, which may not be durable yet.
    #[must_use]
    pub fn marks(&self) -> Marks {
        self.marks
    }

    /// The highest promised term. An epoch counts as a promise of its round 0, so promises that
    /// were lost with a disk do no harm, and a new replica needs none.
    #[must_use]
    pub fn promised(&self) -> Term {
        self.marks.promise.max(Term::new(self.group.epoch, 0, 0))
    }

    /// The floor. That of an incomplete replica says nothing about its records, so it is
    /// [`Ballot::ZERO`] until [`resync`](Self::resync).
    #[must_use]
    pub fn floor(&self) -> Ballot {
        if self.group.is_complete() || self.is_resynced { self.marks.floor } else { Ballot::ZERO }
    }

    /// The replica that this one has last promised to follow in this epoch. It may be down, or may
    /// have lost the election.
    #[must_use]
    pub fn presumed_leader(&self) -> Option<Place> {
        let promise = self.marks.promise;
        (promise.epoch == self.group.epoch && promise.round > 0).then_some(promise.place)
    }

    /// The highest version that this replica knows of. On a leader, that is at least the version
    /// of every committed record of the group, even of a purged one.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Adopts the current membership. A new epoch ends the term, and all pulls.
    pub fn set_group(&mut self, group: Group, out: &mut Vec<Effect>) {
        let group = self.mutant().map_or(group, |mutant| mutant.distort(group));
        let before = core::mem::replace(&mut self.group, group);
        if before.epoch != group.epoch || self.omits(Mutant::TermWithoutRow) {
            (self.leadership, self.spread, self.is_resynced) = (None, None, false);
            out.push(Effect::LeaderChanged);
        }
    }

    /// Promises a term, and returns whether that is now the highest one. Call this too for any
    /// term that a refusal or a record reveals.
    pub fn promise(&mut self, term: Term, out: &mut Vec<Effect>) -> bool {
        if term > self.promised() {
            self.leadership.take_if(|it| it.term < term);
            self.save(Marks { promise: term, ..self.marks }, out);
            out.push(Effect::LeaderChanged);
        }
        term == self.promised()
    }

    /// Decides on a proposal, for a register whose record has the ballot `stored`. No other change
    /// may come between this call and storing the record.
    pub fn accept(
        &mut self,
        proposal: Ballot,
        stored: Option<Ballot>,
        out: &mut Vec<Effect>,
    ) -> Acceptance {
        self.promise(proposal.max(stored.unwrap_or_default()).term, out);
        match self.promised() {
            promised if promised == proposal.term => Acceptance::Accepted,
            _ if self.omits(Mutant::AcceptAnyTerm) => Acceptance::Accepted,
            promised => Acceptance::Refused(promised),
        }
    }

    /// Whether a durable record counts as a vote in a read. A quorum of equal votes proves that the
    /// record is the committed one; the absence of a record is a vote too. `floor` is the
    /// [floor](Self::floor) from before the record was read.
    ///
    /// A record of an earlier term is no vote, because the current leader may have read past it.
    #[must_use]
    pub fn is_vote(&self, record: Ballot, floor: Ballot) -> bool {
        record.term >= self.promised() || record <= floor || self.omits(Mutant::CopiesVote)
    }

    /// Notes the version of a record that is about to be stored. If that exceeds the ceiling, the
    /// ceiling rises to `reserve()`, which should last for many more records.
    pub fn observe_version(
        &mut self,
        version: u64,
        reserve: impl FnOnce() -> u64,
        out: &mut Vec<Effect>,
    ) {
        self.version = self.version.max(version);
        if version > self.marks.ceiling {
            self.save(Marks { ceiling: reserve().max(version), ..self.marks }, out);
        }
    }

    /// Takes over the marks of the others before copying their records. `sources` is the merge of
    /// the marks of *all* other complete replicas. An incomplete replica must then make its records
    /// up to the floor exactly theirs.
    pub fn resync(&mut self, sources: Marks, out: &mut Vec<Effect>) {
        self.is_resynced = false;
        let floor = self.floor().max(sources.floor);
        let floor = if self.omits(Mutant::FloorNotCopied) { Ballot::ZERO } else { floor };
        self.is_resynced = true;
        self.version = self.version.max(sources.ceiling);
        let ceiling = self.marks.ceiling.max(sources.ceiling);
        self.save(Marks { floor, ceiling, ..self.marks }, out);
    }

    /// Handles a message that was sent in the current epoch. `schema` is this replica's schema
    /// version.
    pub fn handle(&mut self, from: Place, message: Message, schema: u64, out: &mut Vec<Effect>) {
        let reply = |message| Effect::Send { to: from, message };
        match message {
            _ if !self.group.is_voter() => {}
            Message::Prepare(term) if term < self.promised() => {
                out.push(reply(Message::Refuse(self.promised())));
            }
            Message::Spread { mark, .. } if !self.may_confirm(mark) => {
                out.push(reply(Message::Refuse(self.promised())));
            }
            Message::Prepare(term) => {
                if !self.omits(Mutant::NoPromise) {
                    self.promise(term, out);
                }
                out.push(reply(Message::Promise { term, version: self.version, schema }));
            }
            Message::Promise { term, version, schema } => {
                self.version = self.version.max(version);
                self.on_promise(from, term, schema, out);
            }
            Message::Refuse(term) => drop(self.promise(term, out)),
            Message::Spread { mark, schema } => match self.spread {
                Some((known, true)) if known == mark => out.push(reply(Message::Confirm(mark))),
                Some((known, _)) if known >= mark => {}
                _ => {
                    self.spread = Some((mark, false));
                    out.push(Effect::Pull(Pull { from, schema, purpose: Purpose::Spread(mark) }));
                }
            },
            Message::Confirm(mark) => self.on_confirm(from, mark, out),
            Message::Floor(floor) => self.raise_floor(floor, out),
        }
    }

    /// Whether a pull is still needed. One that is not must be abandoned.
    #[must_use]
    pub fn needs(&self, pull: &Pull) -> bool {
        match pull.purpose {
            Purpose::CatchUp(term) => self.term() == Some(term),
            Purpose::Spread(mark) => self.spread == Some((mark, false)) && self.may_confirm(mark),
        }
    }

    /// Reports that a pull is complete.
    pub fn pulled(&mut self, pull: &Pull, out: &mut Vec<Effect>) {
        match pull.purpose {
            _ if !self.needs(pull) => {}
            Purpose::CatchUp(_) => self.on_caught_up_with(pull.from),
            Purpose::Spread(mark) => {
                self.spread = Some((mark, true));
                out.push(Effect::Send { to: pull.from, message: Message::Confirm(mark) });
            }
        }
    }

    fn may_confirm(&self, mark: Ballot) -> bool {
        self.promised() <= mark.term || self.omits(Mutant::ConfirmAnyTerm)
    }

    fn mutant(&self) -> Option<Mutant> {
        self.mutant.filter(|_| cfg!(feature = "mutants"))
    }

    fn omits(&self, rule: Mutant) -> bool {
        self.mutant() == Some(rule)
    }

    fn raise_floor(&mut self, floor: Ballot, out: &mut Vec<Effect>) {
        self.save(Marks { floor: floor.max(self.marks.floor), ..self.marks }, out);
    }

    fn save(&mut self, marks: Marks, out: &mut Vec<Effect>) {
        if core::mem::replace(&mut self.marks, marks) != marks {
            out.push(Effect::Save(marks));
        }
    }
}
