//! Serves the requests of leaders and readers on a replica: promises, votes and accepts.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::{KeyspaceId, Record, RowVersion, StoredKey};
use kvorum_register::{Ballot, Term};
use kvorum_ring::PartitionId;

use super::journal::JournalAccess;
use super::{Env, NO_REPLICA, OTHER_MODE, RECOVERING, Serving};
use crate::message::strong::{Access, KeyRequest, Reply, Vote};
use crate::shard::context::{Context, Requester};
use crate::shard::io::oldest_tombstone;
use crate::shard::operation::InFlight;
use crate::shard::store::Store;
use crate::shard::store::overlay::Merged;
use crate::shard::store::registers::STARTING;
use crate::shard::store::rules::Change;
use crate::shard::store::versions::CachedVersion;
use crate::strong::StrongMutant;
use crate::{Body, FailureKind, LogSeq, Op, Page};

/// A replica's state from before it reads records, against which they become votes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voter {
    storage_id: KeyspaceId,
    partition: PartitionId,
    row: RowVersion,
    floor: Ballot,
}

impl Voter {
    pub(crate) fn new(
        cx: &Context,
        store: &Store,
        (storage_id, partition): (KeyspaceId, PartitionId),
    ) -> Self {
        let floor = store.register(partition).map_or(Ballot::ZERO, kvorum_register::Replica::floor);
        Self { storage_id, partition, row: cx.view().row_version(partition), floor }
    }

    pub(crate) fn floor(&self) -> Ballot {
        self.floor
    }

    /// Whether the records are still this node's. After a move or a truncation they are deleted,
    /// and their absence says nothing.
    pub(crate) fn is_current(&self, cx: &Context) -> bool {
        cx.view().row_version(self.partition) == self.row
            && cx.view().catalog.by_storage_id(self.storage_id).is_some()
    }

    pub(crate) fn vote(&self, cx: &Context, store: &Store, record: Option<&Record>) -> Vote {
        let register = store.register(self.partition);
        let register =
            register.filter(|register| register.group().is_voter() && self.is_current(cx));
        let Some(register) = register else { return Vote::Abstain };
        match record.and_then(Record::ballot) {
            None => Vote::For(Ballot::ZERO),
            // Other replicas may have purged it.
            Some(ballot) if ballot <= self.floor && record.is_some_and(Record::has_tombstone) => {
                Vote::For(Ballot::ZERO)
            }
            Some(ballot) if register.is_vote(ballot, self.floor) => Vote::For(ballot),
            // A record from an earlier term is no vote while it is above the floor. The current
            // leader may have read past it, and may still replace it.
            Some(_) => Vote::Abstain,
        }
    }

    /// Replaces the records of a page that are no votes with `lww` tombstones.
    pub(crate) fn mask(&self, cx: &Context, store: &Store, page: &mut Page) {
        for (_, record) in &mut page.rows {
            if self.vote(cx, store, Some(record)) == Vote::Abstain {
                *record = oldest_tombstone();
            }
        }
    }
}

/// What a request needs of a replica. Each includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) enum Needs {
    Partition,
    Register,
    Vote,
}

/// Returns whether this replica can serve a request, and rejects it if not.
pub(crate) fn can_serve(
    env: &mut Env<'_>,
    requester: Requester,
    partition: PartitionId,
    needs: Needs,
) -> bool {
    let why = match env.store.register(partition) {
        _ if !env.cx.holds(partition) => NO_REPLICA,
        None if needs >= Needs::Register => STARTING,
        Some(register) if needs == Needs::Vote && !register.group().is_voter() => RECOVERING,
        _ => return true,
    };
    if env.store.needs_marks(env.cx, partition) {
        env.store.load_all_marks(env.cx);
    }
    env.cx.reject_request(requester, FailureKind::Rejected, why);
    false
}

/// Handles a request that was sent under this node's replica set version.
pub(crate) fn on_key_request(
    env: &mut Env<'_>,
    requester: Requester,
    key: StoredKey,
    request: KeyRequest,
    until: Duration,
) {
    if let Err(failure) = env.cx.admit_keyspace(key.keyspace()) {
        return env.cx.send(requester.shard, Body::Refused { op: requester.op, failure });
    }
    if !env.cx.view().catalog.is_strong(key.keyspace()) {
        return env.cx.reject_request(requester, FailureKind::Invalid, OTHER_MODE);
    }
    // A recovering replica accepts, but neither promises nor votes. It may have lost committed
    // records, and would report them as absent.
    let needs = match &request {
        KeyRequest::Accept(_) => Needs::Partition,
        KeyRequest::Journal(request) if matches!(request.access, Access::Accept { .. }) => {
            Needs::Register
        }
        _ => Needs::Vote,
    };
    if !can_serve(env, requester, key.partition(), needs) {
        return;
    }
    match request {
        KeyRequest::Prepare(term) => read_key(env, requester, key, Some(term), until),
        KeyRequest::Journal(request) => {
            env.spawn(JournalAccess::new(env, requester, &key, *request));
        }
        KeyRequest::Vote => read_key(env, requester, key, None, until),
        KeyRequest::Confirm(term) => {
            let promised = env.store.register(key.partition()).expect("it can vote").promised();
            if promised <= term || env.cx.omits(StrongMutant::ReadAnyTerm) {
                env.cx.send(requester.shard, Body::ReadSame { op: requester.op });
            } else {
                env.cx.reply(requester, Reply::Refused(promised));
            }
        }
        KeyRequest::Accept(record) => {
            env.store.change(env.cx, &key, Change::Accept(record), Merged::Reply(requester));
        }
    }
}

fn read_key(
    env: &mut Env<'_>,
    requester: Requester,
    key: StoredKey,
    term: Option<Term>,
    until: Duration,
) {
    let voter = Voter::new(env.cx, env.store, (key.keyspace(), key.partition()));
    if term.is_none()
        && voter.is_current(env.cx)
        && let Some(version @ CachedVersion::Strong(_)) = env.store.cached_version(env.cx, &key)
    {
        let vote = voter.vote(env.cx, env.store, Some(&version.placeholder()));
        return env.cx.reply(requester, Reply::Vote(vote));
    }
    let settled_at = env.store.settled_at(&key);
    env.spawn(KeyRead { op: Op::UNNAMED, requester, key, voter, term, until, settled_at });
}

/// Reads a key for a vote, or for a leader that has not caught up.
#[derive(Debug)]
pub(crate) struct KeyRead {
    op: Op,
    requester: Requester,
    key: StoredKey,
    voter: Voter,
    /// The term to promise first, if a leader asks.
    term: Option<Term>,
    until: Duration,
    settled_at: Option<LogSeq>,
}

impl InFlight<Serving> for KeyRead {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if let Some(term) = self.term.filter(|_| !env.cx.omits(StrongMutant::NoPromise)) {
            let promised =
                env.store.with_register(env.cx, self.key.partition(), |register, out| {
                    register.promise(term, out);
                    register.promised()
                });
            if let Some(later) = promised.filter(|promised| *promised != term) {
                env.cx.reply(self.requester, Reply::Refused(later));
                return env.cx.end();
            }
            // The promise must be durable before the leader hears of it. Otherwise this replica
            // could accept from an earlier term after a restart.
            if !env.store.all_is_durable(op) {
                return;
            }
        }
        self.on_stored(env, Ok(()));
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        if let Err(error) =
            result.and_then(|()| env.store.load(env.cx, self.op, self.key.clone(), self.until))
        {
            env.cx.fail_request(self.requester, &error);
        }
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let Requester { shard, op, .. } = self.requester;
        match found {
            Err(error) => return env.cx.fail_request(self.requester, &error),
            Ok(_) if !self.voter.is_current(env.cx) => {
                env.cx.send(shard, Body::ReplicaSetChanged { op });
            }
            Ok(record) if self.term.is_some() => {
                env.cx.reply(self.requester, Reply::Record(record));
            }
            Ok(record) => {
                let before = (self.requester.row, self.settled_at);
                env.store.cache_loaded(env.cx, before, &self.key, record.as_ref());
                let vote = self.voter.vote(env.cx, env.store, record.as_ref());
                env.cx.reply(self.requester, Reply::Vote(vote));
            }
        }
        env.cx.end();
    }
}
