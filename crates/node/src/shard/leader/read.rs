//! Serves a get on any complete replica, in one round trip and without a leader.
//!
//! Each replica that is asked *votes* with the ballot of its record, or abstains if the record is
//! from an earlier term and above the floor. If a quorum votes for this replica's record, that
//! record is the committed one. Otherwise the read goes to the leader.
//!
//! A leader that has caught up knows which of its records are committed, and needs no votes. It
//! only asks a quorum whether its term is still current, like Raft's read index. The reads of a
//! partition that are sent in one batch share that question.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::{KeyspaceId, NodeId, Record, Status, StoredKey};
use kvorum_register::{Ballot, Group, Place, Places, Term};

use super::conditions::{allowance, is_impaired};
use super::election::has_quorum_up;
use super::partitions::call_register;
use super::probe::{probe, responds};
use super::route::Route;
use super::{Env, Leader, StrongRequest};
use crate::message::strong::{KeyRequest, Reply, Vote};
use crate::shard::context::NoResponse;
use crate::shard::context::peers::Exchange;
use crate::shard::operation::InFlight;
use crate::shard::replica::acceptor::Voter;
use crate::shard::replica::clocks::is_surely_live;
use crate::strong::StrongMutant;
use crate::strong::command::{Command, Outcome};
use crate::{Body, Op, Replicas, RequestError, TraceEvent};

/// A read first asks just enough replicas for a quorum. It asks all others after at most this time,
/// and goes to the leader after [`GIVE_UP_AFTER`].
const HEDGE_AFTER: Duration = Duration::from_millis(20);
const GIVE_UP_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Read {
    request: StrongRequest,
    poll: Option<Poll>,
    /// Set if this node leads, but could not tell that its record is committed. The read has then
    /// started again, and asks for votes.
    needs_votes: bool,
}

#[derive(Debug)]
struct Poll {
    op: Op,
    key: StoredKey,
    group: Group,
    voter: Voter,
    /// Set if this node leads in this term, and asks the others to confirm the term, not to vote.
    term: Option<Term>,
    started_at: Duration,
    /// The time after `started_at` at which the replicas that were asked first count as late.
    patience: Duration,
    /// The replicas that were asked, each with its index in the replica set.
    asked: Vec<(Place, NodeId)>,
    /// The ballot that all votes so far are for.
    ballot: Option<Ballot>,
    agreed: Places,
    /// This replica's record, once it is loaded.
    own: Option<Option<Record>>,
}

impl Read {
    pub(super) fn new(request: StrongRequest) -> Self {
        assert!(matches!(request.command, Command::Read), "only a read bypasses the leader");
        Self { request, poll: None, needs_votes: false }
    }

    fn count(&mut self, env: &mut Env<'_>, place: Place, vote: Vote) {
        let Some(poll) = &mut self.poll else { return };
        // Only a quorum of equal votes shows that a record is committed. If votes differ, this
        // replica does no read repair, because only a leader may choose between records.
        match vote {
            Vote::For(ballot) if *poll.ballot.get_or_insert(ballot) == ballot => {
                self.agree(env, place);
            }
            _ => self.ask_leader(env),
        }
    }

    fn agree(&mut self, env: &mut Env<'_>, place: Place) {
        let Some(poll) = &mut self.poll else { return };
        poll.agreed = poll.agreed.with(place);
        let Some(own) = poll.own.take_if(|_| poll.group.is_quorum(poll.agreed)) else { return };
        let found = own.filter(|record| !record.has_tombstone());
        // The value may have expired. Only the leader may decide that, by committing a delete.
        // Otherwise one read could miss the value, and a later one on a slower clock return it.
        if let Some(record) = &found
            && !is_surely_live(
                env.cx,
                env.store,
                (poll.key.keyspace(), self.request.partition),
                record,
            )
        {
            return self.ask_leader(env);
        }
        let replicas = counted(&poll.group, poll.agreed);
        let outcome = Outcome { replicas, ..Outcome::unchanged(Status::Applied, found) };
        env.cx.time(crate::RequestPhase::Read, poll.started_at);
        self.request.finish(env.cx, Ok(outcome));
    }

    fn ask_leader(&mut self, env: &mut Env<'_>) {
        let request = StrongRequest { command: Command::ReadAtLeader, ..self.request.clone() };
        env.spawn(Route::new(request, env.cx.now().elapsed));
        env.cx.end();
    }
}

/// This node's term, if it leads, has caught up, and has no command queued or in flight for `key`.
fn quiet_term(env: &Env<'_>, key: &StoredKey) -> Option<Term> {
    let register = env.store.register(key.partition())?;
    let state = env.state.partitions.get(key.partition())?;
    register.term().filter(|_| register.is_up_to_date(None) && !state.queues.contains_key(key))
}

/// Whether this node, as the leader of `term`, knows that its own record is committed. `vote` has
/// the ballot of that record.
fn is_committed(env: &Env<'_>, poll: &Poll, term: Term, vote: Vote) -> bool {
    let Vote::For(ballot) = vote else { return false };
    let state = env.state.partitions.get(poll.key.partition());
    let is_finished = state.is_some_and(|state| ballot > state.abandoned)
        || env.cx.omits(StrongMutant::ReadAbandoned);
    // A leader stores its proposals before they are committed, and a read must not return one that
    // may still be lost. So the key must still have no write in progress. A record above the floor
    // must also be from this term, and newer than every proposal whose quorum the leader has
    // stopped waiting for.
    quiet_term(env, &poll.key) == Some(term)
        && (ballot <= poll.voter.floor() || ballot.term == term && is_finished)
}

/// The numbers of required and of answering replicas, as a response reports them to the client.
pub(super) fn counted(group: &Group, agreed: Places) -> Replicas {
    let wanted = (group.old.len() / 2 + 1) as u8;
    let answered = agreed.len() as u8;
    Replicas { wanted, answered, agreed: answered, sloppy: false }
}

impl Poll {
    /// Asks further replicas, healthy and near ones first, until `is_enough` accepts the set of
    /// those that were asked, or none is left.
    fn ask(&mut self, env: &mut Env<'_>, until: Duration, is_enough: impl Fn(Places) -> bool) {
        let partition = self.key.partition();
        let mut asked: Places = self.asked.iter().map(|(at, _)| *at).chain(self.group.me).collect();
        while !is_enough(asked) {
            let voters = (self.group.complete | self.group.pending()) - asked;
            let voters = voters.iter().filter_map(|at| Some((at, env.cx.node_at(partition, at)?)));
            let best = voters.filter(|(_, voter)| voter.up).min_by_key(|(place, voter)| {
                let is_far = voter.centre != env.cx.view().local_centre();
                let turn = place.wrapping_sub(self.group.me.unwrap_or(0));
                let is_unfit = !responds(env, voter) || is_impaired(env.cx, voter.id);
                let slowness = (env.cx.is_late(voter.id), env.cx.view().round_trip(voter.id));
                let rank = self.group.me.map(|_| env.cx.view().partner_rank(voter));
                (is_unfit, voter.joins, is_far, slowness, rank, turn)
            });
            let Some((place, replica)) = best else { return };
            asked = asked.with(place);
            self.asked.push((place, replica.id));
            let row = env.cx.view().row_version(partition);
            let op = self.op;
            if let Some(term) = self.term {
                // A confirmation names neither the real key nor a deadline. The requests of all
                // reads of the partition are then equal, so a batch of messages carries only one.
                let key = StoredKey::new(self.key.keyspace(), partition, &[0]);
                let message = Body::StrongKey { op, key, request: KeyRequest::Confirm(term) };
                env.cx.ask_batched((replica.id, row), partition, Duration::MAX, message);
            } else {
                let message =
                    Body::StrongKey { op, key: self.key.clone(), request: KeyRequest::Vote };
                env.cx.ask_batched((replica.id, row), partition, until, message);
            }
        }
    }

    fn place_of(&self, node: NodeId) -> Option<Place> {
        self.asked.iter().find(|(_, id)| *id == node).map(|(place, _)| *place)
    }
}

impl InFlight<Leader> for Read {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let StrongRequest { keyspace, partition, deadline, .. } = self.request;
        let group = env.store.register(partition).map(|register| *register.group());
        let (Ok(storage_id), Some(mut group)) = (env.cx.storage_id(keyspace), group) else {
            return self.ask_leader(env);
        };
        // The keyspace was converted to another placement or pool since this read chose its
        // partition. Reading on would look in the old partition under the new storage id, and
        // report the key as absent.
        let catalog = &env.cx.view().catalog;
        if catalog.placement(keyspace) != self.request.placement
            || !catalog.is_in_pool(keyspace, partition)
        {
            return self.ask_leader(env);
        }
        if env.cx.omits(StrongMutant::GetOldSetOnly) {
            group.new = group.old;
        }
        if !has_quorum_up(env, partition) {
            return self.ask_leader(env);
        }
        let now = env.cx.now().elapsed;
        let key = StoredKey::new(storage_id, partition, &self.request.key);
        let poll = self.poll.insert(Poll {
            op,
            key: key.clone(),
            group,
            voter: Voter::new(env.cx, env.store, (storage_id, partition)),
            term: quiet_term(env, &key).filter(|_| env.cx.is_batching() && !self.needs_votes),
            started_at: now,
            patience: Duration::MAX,
            asked: Vec::new(),
            ballot: None,
            agreed: Places::EMPTY,
            own: None,
        });
        poll.ask(env, deadline, |asked| group.is_quorum(asked));
        let round_trips = poll.asked.iter().map(|(_, node)| env.cx.view().round_trip(*node));
        let round_trip = round_trips.max().unwrap_or_default();
        poll.patience = env.cx.patience(Exchange::ReplicaRead, round_trip);
        env.cx.wake_at(deadline.min(now.saturating_add(poll.patience.min(HEDGE_AFTER))), op);
        if env.store.load(env.cx, op, key, deadline).is_err() {
            self.ask_leader(env);
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let is_waiting =
            |poll: &Poll| poll.place_of(node).is_some_and(|at| !poll.agreed.contains(at));
        self.poll.as_ref().is_some_and(is_waiting)
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let (Ok(record), Some(poll)) = (found, &mut self.poll) else {
            return self.ask_leader(env);
        };
        env.cx.trace(Some(self.request.origin), TraceEvent::Read, env.cx.me().node);
        let vote = poll.voter.vote(env.cx, env.store, record.as_ref());
        if poll.term.is_some_and(|term| !is_committed(env, poll, term, vote)) {
            self.needs_votes = true;
            return env.cx.restart();
        }
        let me = poll.group.me;
        poll.own = Some(record);
        self.count(env, me.expect("only a replica reads from votes"), vote);
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        let Some(poll) = &self.poll else { return };
        let Some(place) = poll.place_of(from) else { return };
        env.cx.sample(Exchange::ReplicaRead, from, poll.started_at);
        env.cx.trace(Some(self.request.origin), TraceEvent::Answered, from);
        match (poll.term, response) {
            (Some(_), Body::ReadSame { .. }) => self.agree(env, place),
            (_, response) => match response.into_strong_reply() {
                Some(Reply::Vote(vote)) => self.count(env, place, vote),
                Some(Reply::Refused(term)) => {
                    call_register(env, self.request.partition, |register, out| {
                        register.promise(term, out)
                    });
                    self.ask_leader(env);
                }
                _ => {}
            },
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        let Some(poll) = &mut self.poll else { return };
        let failed = poll.place_of(from);
        poll.ask(env, self.request.deadline, |_| false);
        let others = poll.asked.iter().map(|(place, _)| *place).filter(|at| Some(*at) != failed);
        if !poll.group.is_quorum(others.chain(poll.group.me).collect()) {
            self.ask_leader(env);
        }
    }

    fn on_layout_change(&mut self, env: &mut Env<'_>) {
        if self.poll.as_ref().is_some_and(|poll| !poll.voter.is_current(env.cx)) {
            self.ask_leader(env);
        }
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        self.poll.as_ref().map(|poll| poll.key.keyspace())
    }

    fn on_retired(&mut self, env: &mut Env<'_>, _: Result<KeyspaceId, RequestError>) {
        self.ask_leader(env);
    }

    fn held_bytes(&self) -> usize {
        let own = self.poll.as_ref().and_then(|poll| poll.own.as_ref()?.as_ref());
        own.map_or(0, |record| record.as_bytes().len())
    }

    fn on_over_budget(&mut self, env: &mut Env<'_>, failure: RequestError) {
        self.request.finish(env.cx, Err(failure));
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let Some(poll) = &mut self.poll else { return };
        let now = env.cx.now().elapsed;
        let patience = GIVE_UP_AFTER + allowance(env.cx, self.request.partition);
        let until = self.request.deadline.min(poll.started_at.saturating_add(patience));
        if now >= until {
            return self.ask_leader(env);
        }
        for (_, node) in poll.asked.iter().filter(|(place, _)| !poll.agreed.contains(*place)) {
            env.cx.note_wait(*node, poll.started_at, poll.patience);
            probe(env, *node, self.request.partition);
        }
        poll.ask(env, self.request.deadline, |_| false);
        env.cx.wake_at(until, poll.op);
    }
}
