//! Serves the requests of leaders and readers on a replica: promises, votes and accepts.

use core::time::Duration;

use kvorum_register::{Acceptance, Ballot, Term};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::leaders::Destination;
use super::message::{Reply, Request, Vote, is_partition_key};
use crate::shard::common::{Common, Requester};
use crate::shard::gc::rules::Change;
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::replica::{NO_REPLICA, RECOVERING};
use crate::shard::store::overlay::Merged;
use crate::shard::store::versions::CachedVersion;
use crate::shard::{Page, StoreError};
use crate::strong::StrongMutant;
use crate::strong::command::dot_of;
use crate::{FailureKind, KeyspaceId, Message, Op, Record, RowVersion, StoredKey};

const STARTING: &str = "has not loaded that partition's state yet; retry";

/// A replica's state from before it reads records, against which they become votes.
#[derive(Clone, Copy, Debug)]
pub(in crate::shard) struct Voter {
    storage_id: KeyspaceId,
    partition: PartitionId,
    row: RowVersion,
    floor: Ballot,
}

impl Voter {
    pub(in crate::shard) fn new(
        common: &Common,
        (storage_id, partition): (KeyspaceId, PartitionId),
    ) -> Self {
        let floor =
            common.register(partition).map_or(Ballot::ZERO, kvorum_register::Replica::floor);
        Self { storage_id, partition, row: common.view.row_version(partition), floor }
    }

    /// Whether the records are still this node's. After a move or a truncation they are deleted,
    /// and their absence says nothing.
    pub(in crate::shard) fn is_current(&self, common: &Common) -> bool {
        common.view.row_version(self.partition) == self.row
            && common.view.catalog.by_storage_id(self.storage_id).is_some()
    }

    pub(super) fn vote(&self, common: &Common, record: Option<&Record>) -> Vote {
        let register = common.register(self.partition);
        let register = register.filter(|it| it.group().is_voter() && self.is_current(common));
        let (Some(register), ballot) = (register, record.and_then(Record::ballot)) else {
            return Vote::Abstain;
        };
        match ballot {
            None => Vote::For(Ballot::ZERO),
            // Other replicas may have purged it.
            Some(it) if it <= self.floor && record.is_some_and(Record::has_tombstone) => {
                Vote::For(Ballot::ZERO)
            }
            Some(it) if register.is_vote(it, self.floor) => Vote::For(it),
            Some(_) => Vote::Abstain,
        }
    }

    /// Replaces the records of a page that are no votes with `lww` tombstones.
    pub(in crate::shard) fn mask(&self, common: &Common, page: &mut Page) {
        for (_, record) in &mut page.rows {
            if self.vote(common, Some(record)) == Vote::Abstain {
                *record = Record::lww(dot_of(Timestamp::MIN), None, None);
            }
        }
    }
}

impl Common {
    /// Whether a write to this key is a request of the protocol for strong keyspaces.
    pub(in crate::shard) fn is_strong_request(&self, key: &StoredKey) -> bool {
        self.view.catalog.is_strong(key.keyspace()) || is_partition_key(key)
    }

    /// Handles a request that was sent under this node's replica set version.
    pub(in crate::shard) fn on_strong_request(
        &mut self,
        requester: Requester,
        key: StoredKey,
        record: Record,
        until: Duration,
    ) {
        let (from, partition) = (requester.shard.node, key.partition());
        let Some(request) = Request::from_record(record) else {
            let why = "has that keyspace in another mode";
            return self.reject_request(requester, FailureKind::Invalid, why);
        };
        let refusal = match (&request, self.register(partition)) {
            _ if !self.holds(partition) => Some(NO_REPLICA),
            (Request::Accept(_), _) => None,
            (_, None) => Some(STARTING),
            (Request::Probe, _) => None,
            (_, Some(register)) => (!register.group().is_voter()).then_some(RECOVERING),
        };
        if let Some(why) = refusal {
            if self.needs_marks(partition) {
                self.load_all_marks();
            }
            return self.reject_request(requester, FailureKind::Rejected, why);
        }
        match request {
            Request::Register(message) => {
                let (place, schema) = (self.place_of(partition, from), self.view.catalog.version());
                let Some(place) = place else { return };
                self.with_register(partition, |it, out| it.handle(place, message, schema, out));
            }
            Request::Campaign(term) => self.on_campaign(from, partition, term),
            Request::LeaderIsAlive(term) => self.on_leader_alive(from, partition, term),
            Request::Collect => match self.destination(partition, true, |node| node == from) {
                Some(Destination::Campaign) => self.campaign(partition, None),
                _ => self.request_strong_checkpoint(partition),
            },
            Request::Probe => {
                let is_working_leader = self.is_working_leader(partition);
                self.reply(requester, Reply::Standing { is_working_leader });
            }
            Request::Prepare(term) => self.read_key(requester, key, Some(term), until),
            Request::Vote => self.read_key(requester, key, None, until),
            Request::Accept(record) => {
                self.change(&key, Change::Accept(record), Merged::Reply(requester));
            }
        }
    }

    /// Decides on a proposal that is about to be merged into `stored`. Responds if it is refused.
    pub(in crate::shard) fn accepts(
        &mut self,
        requester: Requester,
        partition: PartitionId,
        proposal: &Record,
        stored: Option<&Record>,
    ) -> bool {
        let (proposal, stored) = (proposal.ballot(), stored.and_then(Record::ballot));
        let decide = |it: &mut kvorum_register::Replica, out: &mut _| {
            it.accept(proposal.unwrap_or_default(), stored, out)
        };
        match self.with_register(partition, decide) {
            Some(Acceptance::Accepted) => return true,
            Some(Acceptance::Refused(term)) => self.reply(requester, Reply::Refused(term)),
            _ => self.reject_request(requester, FailureKind::Rejected, STARTING),
        }
        false
    }

    fn read_key(
        &mut self,
        requester: Requester,
        key: StoredKey,
        term: Option<Term>,
        until: Duration,
    ) {
        let voter = Voter::new(self, (key.keyspace(), key.partition()));
        if term.is_none()
            && voter.is_current(self)
            && let Some(version @ CachedVersion::Strong(_)) = self.cached_version(&key)
        {
            let vote = voter.vote(self, Some(&version.placeholder()));
            return self.reply(requester, Reply::Vote(vote));
        }
        self.spawn(Pending::KeyRead(KeyRead {
            op: Op::UNNAMED,
            requester,
            key,
            voter,
            term,
            until,
        }));
    }

    fn reply(&mut self, requester: Requester, reply: Reply) {
        self.send(requester.shard, reply.into_message(requester.op));
    }
}

/// Reads a key for a vote, or for a leader that has not caught up.
#[derive(Debug)]
pub(in crate::shard) struct KeyRead {
    op: Op,
    requester: Requester,
    key: StoredKey,
    voter: Voter,
    /// The term to promise first, if a leader asks.
    term: Option<Term>,
    until: Duration,
}

impl KeyRead {
    fn fail(&self, common: &mut Common, error: &StoreError) {
        common.reject_request(self.requester, error.kind(), &error.to_string());
        common.end();
    }
}

impl InFlight for KeyRead {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if let Some(term) = self.term.filter(|_| !common.strong.omits(StrongMutant::NoPromise)) {
            let promised = common.with_register(self.key.partition(), |register, out| {
                register.promise(term, out);
                register.promised()
            });
            if let Some(later) = promised.filter(|it| *it != term) {
                common.reply(self.requester, Reply::Refused(later));
                return common.end();
            }
            if !common.all_is_durable(op) {
                return;
            }
        }
        self.on_stored(common, Ok(()));
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        if let Err(error) = result.and_then(|()| common.load(self.op, self.key.clone(), self.until))
        {
            self.fail(common, &error);
        }
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        let Requester { shard, op, .. } = self.requester;
        match found {
            Err(error) => return self.fail(common, &error),
            Ok(_) if !self.voter.is_current(common) => {
                common.send(shard, Message::RowChanged { op });
            }
            Ok(record) if self.term.is_some() => {
                common.reply(self.requester, Reply::Record(record));
            }
            Ok(record) => {
                let vote = self.voter.vote(common, record.as_ref());
                common.reply(self.requester, Reply::Vote(vote));
            }
        }
        common.end();
    }
}
