//! The leader's side: the election, catching up, ballots, and checkpoints.

use alloc::vec::Vec;

use super::{Effect, Pull, Purpose, Replica};
use crate::{Ballot, Message, Mutant, Place, Places, Term};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Leadership {
    pub(super) term: Term,
    /// The replicas that have promised the term. The candidate does so last, so that a campaign
    /// without support disturbs no leader. It is elected once its own promise is durable.
    promised: Places,
    /// The newest schema among the promises.
    schema: u64,
    /// The replicas whose records this one has, including itself.
    pulled: Places,
    /// The number of proposals so far.
    counter: u64,
    checkpoint: Option<Checkpoint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Checkpoint {
    mark: Ballot,
    schema: u64,
    confirmed: Places,
}

impl Leadership {
    fn is_elected(&self) -> bool {
        self.promised.contains(self.term.place)
    }
}

impl Replica {
    /// The term that this replica leads.
    #[must_use]
    pub fn term(&self) -> Option<Term> {
        self.leading().map(|it| it.term)
    }

    /// Starts a campaign for the next term, or repeats the requests of the current one. Does
    /// nothing on a leader or an incomplete replica.
    pub fn campaign(&mut self, out: &mut Vec<Effect>) {
        let (Some(me), promised) = (self.group.me, self.promised()) else { return };
        if self.term().is_some() || !self.group.is_complete() || promised.epoch > self.group.epoch {
            return;
        }
        let reuses = self.omits(Mutant::TermReused) && self.presumed_leader() == Some(me);
        self.leadership.get_or_insert(Leadership {
            term: Term::new(promised.epoch, promised.round + u64::from(!reuses), me),
            promised: Places::EMPTY,
            schema: 0,
            pulled: Places::EMPTY.with(me),
            counter: 0,
            checkpoint: None,
        });
        self.resend(out);
        self.promise_own_term(out);
    }

    /// Abandons a campaign, if it is for this term.
    pub fn withdraw(&mut self, term: Term) {
        self.leadership.take_if(|it| it.term == term && !it.is_elected());
    }

    /// Repeats the requests that have no response. Call this periodically on a leader.
    pub fn resend(&self, out: &mut Vec<Effect>) {
        let Some(own) = &self.leadership else { return };
        let message = Message::Prepare(own.term);
        let silent = self.group.others() - own.promised;
        out.extend(silent.iter().map(|to| Effect::Send { to, message }));
        if let Some(Checkpoint { mark, schema, confirmed }) = own.checkpoint {
            for to in (self.group.all() - confirmed).iter() {
                let is_me = to == own.term.place;
                let message =
                    if is_me { Message::Confirm(mark) } else { Message::Spread { mark, schema } };
                out.push(Effect::Send { to, message });
            }
        }
    }

    /// Whether the leader may base a proposal on its own record of a register, which has the ballot
    /// `stored`. If not, it must first read the register from a quorum that has promised its term,
    /// ignoring the records of pending replicas and those not above the floor, and take the newest.
    #[must_use]
    pub fn is_up_to_date(&self, stored: Option<Ballot>) -> bool {
        self.leading().is_some_and(|own| {
            stored.is_some_and(|stored| stored.term == own.term)
                || self.group.is_quorum(own.pulled | own.promised & self.group.pending())
                || self.omits(Mutant::NoRead)
        })
    }

    /// Issues the ballot of a proposal; `None` unless this replica leads. The caller must store the
    /// record in its own replica at once. It is committed when a quorum has accepted it.
    pub fn propose(&mut self) -> Option<Ballot> {
        let own = self.leadership.as_mut().filter(|it| it.is_elected())?;
        own.counter += 1;
        Some(Ballot::new(own.term, own.counter))
    }

    /// Whether this replica leads, and a checkpoint would raise the floor.
    #[must_use]
    pub fn is_checkpoint_due(&self) -> bool {
        self.leading().is_some_and(|own| self.floor() < Ballot::new(own.term, own.counter))
    }

    /// Starts a checkpoint, and returns whether that was possible: none may be running, all
    /// replicas must be complete, and this one must lead and have pulled from all. `schema` is its
    /// schema version.
    ///
    /// Only this order commits the records below the floor. If all replicas pulled from all, an
    /// uncommitted tombstone could be purged while a rival proposal is still on its way.
    pub fn start_checkpoint(&mut self, schema: u64, out: &mut Vec<Effect>) -> bool {
        let group = self.group;
        let is_stable = group.old == group.new && group.complete == group.old;
        let quorum_suffices = self.omits(Mutant::GatherMajority);
        let is_ready = |own: &&mut Leadership| {
            let has_all = own.pulled == group.old || quorum_suffices && group.is_quorum(own.pulled);
            own.is_elected() && has_all && own.checkpoint.is_none() && is_stable
        };
        let Some(own) = self.leadership.as_mut().filter(is_ready) else { return false };
        let mark = Ballot::new(own.term, own.counter);
        own.checkpoint = Some(Checkpoint { mark, schema, confirmed: Places::EMPTY });
        self.resend(out);
        true
    }

    fn leading(&self) -> Option<&Leadership> {
        self.leadership.as_ref().filter(|it| it.is_elected())
    }

    /// Promises the candidate's own term, if that completes a quorum.
    fn promise_own_term(&mut self, out: &mut Vec<Effect>) {
        let Some(Leadership { term, promised, .. }) = self.leadership else { return };
        if self.group.is_quorum(promised.with(term.place)) && self.promise(term, out) {
            let message = Message::Promise { term, version: self.version, schema: 0 };
            out.push(Effect::Send { to: term.place, message });
        }
    }

    pub(super) fn on_promise(
        &mut self,
        from: Place,
        term: Term,
        schema: u64,
        out: &mut Vec<Effect>,
    ) {
        let is_new = |own: &&mut Leadership| own.term == term && !own.promised.contains(from);
        let Some(own) = self.leadership.as_mut().filter(is_new) else { return };
        own.promised = own.promised.with(from);
        own.schema = own.schema.max(schema);
        if !own.is_elected() {
            return self.promise_own_term(out);
        }
        let mut sources = Places::EMPTY.with(from);
        if from == term.place {
            sources = own.promised - sources;
            out.push(Effect::LeaderChanged);
        }
        let pull = |from| Pull { from, schema: own.schema, purpose: Purpose::CatchUp(term) };
        out.extend((sources - self.group.pending()).iter().map(pull).map(Effect::Pull));
    }

    pub(super) fn on_caught_up_with(&mut self, source: Place) {
        if let Some(own) = &mut self.leadership {
            own.pulled = own.pulled.with(source);
        }
    }

    pub(super) fn on_confirm(&mut self, from: Place, mark: Ballot, out: &mut Vec<Effect>) {
        let quorum_suffices = self.omits(Mutant::ConfirmMajority);
        let Some(own) = &mut self.leadership else { return };
        let Some(checkpoint) = own.checkpoint.as_mut().filter(|it| it.mark == mark) else { return };
        checkpoint.confirmed = checkpoint.confirmed.with(from);
        if checkpoint.confirmed == self.group.all()
            || quorum_suffices && self.group.is_quorum(checkpoint.confirmed)
        {
            own.checkpoint = None;
            self.raise_floor(mark, out);
            let message = Message::Floor(mark);
            out.extend(self.group.others().iter().map(|to| Effect::Send { to, message }));
        }
    }
}
