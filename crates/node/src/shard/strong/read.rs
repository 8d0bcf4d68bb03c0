//! Serves a get on any complete replica, in one round trip and without a leader: if a quorum votes
//! for this replica's record, that record is the committed one. Otherwise the leader decides.

use core::time::Duration;

use kvorum_register::{Ballot, Group, Place, Places};

use super::acceptor::Voter;
use super::message::{Reply, Request, Vote};
use super::{Call, Route};
use crate::shard::common::{Common, NoResponse};
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::{StoreError, TraceEvent};
use crate::strong::StrongMutant;
use crate::strong::command::{Command, Outcome};
use crate::strong::update::Status;
use crate::{Failure, KeyspaceId, Message, NodeId, Op, Record, Replicas, StoredKey};

/// How long the first quorum has before all other replicas are asked. After [`GIVE_UP_AFTER`], the
/// leader is.
const HEDGE_AFTER: Duration = Duration::from_millis(20);
const GIVE_UP_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(in crate::shard) struct Read {
    call: Call,
    poll: Option<Poll>,
}

#[derive(Debug)]
struct Poll {
    op: Op,
    key: StoredKey,
    group: Group,
    voter: Voter,
    started_at: Duration,
    /// The replicas that were asked, by place.
    asked: Vec<(Place, NodeId)>,
    /// The ballot that all votes so far are for.
    ballot: Option<Ballot>,
    agreed: Places,
    /// This replica's record, once it is loaded.
    own: Option<Option<Record>>,
}

impl Read {
    pub(super) fn new(call: Call) -> Self {
        Self { call, poll: None }
    }

    fn count(&mut self, common: &mut Common, place: Place, vote: Vote) {
        let Some(poll) = &mut self.poll else { return };
        match vote {
            Vote::For(ballot) if *poll.ballot.get_or_insert(ballot) == ballot => {
                poll.agreed = poll.agreed.with(place);
            }
            _ => return self.ask_leader(common),
        }
        let Some(own) = poll.own.take_if(|_| poll.group.is_quorum(poll.agreed)) else { return };
        let found = own.filter(|record| !record.has_tombstone());
        // A value is gone only once the leader has committed its end.
        if found.as_ref().is_some_and(|record| !common.is_surely_live(self.call.partition, record))
        {
            return self.ask_leader(common);
        }
        let replicas = counted(&poll.group, poll.agreed);
        let outcome = Outcome { replicas, ..Outcome::unchanged(Status::Applied, found) };
        common.time(crate::RequestPhase::Read, poll.started_at);
        self.call.finish(common, Ok(outcome));
    }

    fn ask_leader(&mut self, common: &mut Common) {
        let call = Call { command: Command::ReadAtLeader, ..self.call.clone() };
        common.spawn(Pending::Route(Box::new(Route::new(call, common.now.elapsed))));
        common.end();
    }
}

/// The counts of a quorum, for the client.
pub(super) fn counted(group: &Group, agreed: Places) -> Replicas {
    let (wanted, answered) = ((group.old.len() / 2 + 1) as u8, agreed.len() as u8);
    Replicas { wanted, answered, agreed: answered, sloppy: false }
}

impl Poll {
    /// Asks further replicas, nearest and fastest first, until `is_enough`.
    fn ask(&mut self, common: &mut Common, until: Duration, is_enough: impl Fn(Places) -> bool) {
        let partition = self.key.partition();
        let mut asked: Places = self.asked.iter().map(|(at, _)| *at).chain(self.group.me).collect();
        while !is_enough(asked) {
            let voters = (self.group.complete | self.group.pending()) - asked;
            let voters = voters.iter().filter_map(|at| Some((at, common.node_at(partition, at)?)));
            let best = voters.filter(|(_, it)| it.up).min_by_key(|(place, it)| {
                let is_far = it.centre != common.view.local_centre();
                let turn = place.wrapping_sub(self.group.me.unwrap_or(0));
                let is_impaired = !common.responds(it) || common.is_stalled(it.id);
                (is_impaired, it.joins, is_far, common.peers.slowness(it.id), turn)
            });
            let Some((place, replica)) = best else { return };
            asked = asked.with(place);
            self.asked.push((place, replica.id));
            let message = Request::Vote.into_message(self.op, self.key.clone());
            common.ask(replica.id, common.view.row_version(partition), until, message);
        }
    }

    fn place_of(&self, node: NodeId) -> Option<Place> {
        self.asked.iter().find(|(_, id)| *id == node).map(|(place, _)| *place)
    }
}

impl InFlight for Read {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        let Call { keyspace, partition, deadline, .. } = self.call;
        let group = common.register(partition).map(|register| *register.group());
        let (Ok(storage_id), Some(mut group)) = (common.storage_id(keyspace), group) else {
            return self.ask_leader(common);
        };
        if common.strong.omits(StrongMutant::GetOldSetOnly) {
            group.new = group.old;
        }
        if !common.has_quorum_up(partition) {
            return self.ask_leader(common);
        }
        let (now, key) =
            (common.now.elapsed, StoredKey::new(storage_id, partition, &self.call.key));
        let poll = self.poll.insert(Poll {
            op,
            key: key.clone(),
            group,
            voter: Voter::new(common, (storage_id, partition)),
            started_at: now,
            asked: Vec::new(),
            ballot: None,
            agreed: Places::EMPTY,
            own: None,
        });
        poll.ask(common, deadline, |asked| group.is_quorum(asked));
        common.deadlines.add(now, deadline.min(now.saturating_add(HEDGE_AFTER)), op);
        if common.load(op, key, deadline).is_err() {
            self.ask_leader(common);
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let is_waiting = |it: &Poll| it.place_of(node).is_some_and(|at| !it.agreed.contains(at));
        self.poll.as_ref().is_some_and(is_waiting)
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        let (Ok(record), Some(poll)) = (found, &mut self.poll) else {
            return self.ask_leader(common);
        };
        common.trace(Some(self.call.origin), TraceEvent::Read, common.me.node);
        let (vote, me) = (poll.voter.vote(common, record.as_ref()), poll.group.me);
        poll.own = Some(record);
        self.count(common, me.expect("only a replica reads from votes"), vote);
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, response: Message) {
        let Some(poll) = &self.poll else { return };
        if let (Some(place), Some(Reply::Vote(vote))) =
            (poll.place_of(from), Reply::from_message(response))
        {
            let took = common.now.elapsed.saturating_sub(poll.started_at);
            common.peers.latency_of(from).sample(took);
            common.trace(Some(self.call.origin), TraceEvent::Answered, from);
            self.count(common, place, vote);
        }
    }

    fn on_no_response(&mut self, common: &mut Common, from: NodeId, _: NoResponse) {
        let Some(poll) = &mut self.poll else { return };
        let failed = poll.place_of(from);
        poll.ask(common, self.call.deadline, |_| false);
        let others = poll.asked.iter().map(|(place, _)| *place).filter(|it| Some(*it) != failed);
        if !poll.group.is_quorum(others.chain(poll.group.me).collect()) {
            self.ask_leader(common);
        }
    }

    fn on_layout_change(&mut self, common: &mut Common) {
        if self.poll.as_ref().is_some_and(|poll| !poll.voter.is_current(common)) {
            self.ask_leader(common);
        }
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        self.poll.as_ref().map(|poll| poll.key.keyspace())
    }

    fn on_retired(&mut self, common: &mut Common, _: Result<KeyspaceId, Failure>) {
        self.ask_leader(common);
    }

    fn held_bytes(&self) -> usize {
        let own = self.poll.as_ref().and_then(|poll| poll.own.as_ref()?.as_ref());
        own.map_or(0, |record| record.as_bytes().len())
    }

    fn on_over_budget(&mut self, common: &mut Common, failure: Failure) {
        self.call.finish(common, Err(failure));
    }

    fn on_timeout(&mut self, common: &mut Common) {
        let (now, Some(poll)) = (common.now.elapsed, &mut self.poll) else { return };
        let patience = GIVE_UP_AFTER + common.allowance(self.call.partition);
        let until = self.call.deadline.min(poll.started_at.saturating_add(patience));
        if now >= until {
            return self.ask_leader(common);
        }
        for (_, node) in poll.asked.iter().filter(|(place, _)| !poll.agreed.contains(*place)) {
            common.probe(*node, self.call.partition);
        }
        poll.ask(common, self.call.deadline, |_| false);
        common.deadlines.add(now, until, poll.op);
    }
}
