//! Strong keyspaces: every key is a Paxos register, and the keys of a partition share a leader.
//! `kvorum-register` has the rules, and `docs/internals/strong.md` explains them.
//!
//! | module | job |
//! |---|---|
//! | `read` | serves a get from the votes of a quorum, on any replica |
//! | `route` | takes a command to the leader, and retries it where that is safe |
//! | `leaders` | finds the leader, or has one elected |
//! | `probe` | notices quickly that a node does not respond |
//! | `conditions` | allows for slow links, stalled disks and wrong clocks |
//! | `round` | on the leader: commits the queued commands of one key |
//! | `batch`, `retries` | evaluates those commands; recognises retries |
//! | `acceptor` | on every replica: promises, votes and accepts |
//! | `scan` | settles the keys of a page on which the replicas differ |
//! | `partitions` | each partition's state, its pulls and its checkpoints |
//! | `message` | what the shards send each other |
//!
//! This file admits requests.

mod acceptor;
mod batch;
mod conditions;
mod leaders;
mod message;
mod partitions;
mod probe;
mod read;
mod retries;
mod round;
mod route;
mod scan;

use core::time::Duration;

use bytes::Bytes;
use kvorum_quorum::Level;
use kvorum_ring::PartitionId;

use super::common::{Next, Origin};
use super::in_flight::{ChildResult, Pending};
use super::{Common, Shard};
use crate::strong::command::{Command, Outcome};
use crate::strong::{CALL_PROTOCOL, Evaluator, MAX_CALL_BYTES, StrongMutant, Update, is_update};
use crate::{
    Attempt, Consistency, Failure, FailureKind, GcMutant, KeyspaceId, Op, Operation,
    PAIR_BYTES_RANGE, Request, Response, StoredKey,
};

pub(super) use acceptor::{KeyRead, Voter};
pub(super) use message::is_partition_key;
pub(super) use probe::Probe;
pub(super) use read::Read;
pub(super) use round::{JobResult, Round};
pub(super) use route::Route;
pub(super) use scan::SettlePage;

/// A shard's state for strong keyspaces.
#[derive(Debug, Default)]
pub(super) struct Strong {
    partitions: partitions::Partitions,
    suspects: probe::Suspects,
    retries: retries::Retries,
    evaluator: Option<Evaluator>,
    mutant: Option<StrongMutant>,
}

/// An operation that has a key read through its leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parent {
    Scan(Op),
    /// Its reads are background work.
    Purge(Op),
}

/// A command, and the recipient of its outcome.
#[derive(Clone, Debug)]
struct Call {
    origin: Origin,
    /// Converts the outcome into the response that the origin expects.
    respond: fn(Outcome) -> Response,
    keyspace: KeyspaceId,
    partition: PartitionId,
    key: Bytes,
    command: Command,
    attempt: Option<Attempt>,
    /// The number of nodes that have forwarded the command.
    hops: u8,
    deadline: Duration,
}

impl Call {
    fn start(self, common: &mut Common) {
        let is_complete =
            common.register(self.partition).is_some_and(|it| it.group().is_complete());
        common.spawn(match self.command {
            Command::Read if is_complete => Pending::StrongRead(Box::new(Read::new(self))),
            _ => Pending::Route(Box::new(Route::new(self, common.now.elapsed))),
        });
    }

    /// Responds, and ends the current operation.
    fn finish(&self, common: &mut Common, result: Result<Outcome, Failure>) {
        common.end();
        if let Origin::Parent(op) = self.origin {
            let found = result.map(|outcome| outcome.found);
            return common.then(Next::Notify(op, ChildResult::Settled(self.key.clone(), found)));
        }
        common.respond(self.origin, result.map_or_else(Response::Failed, self.respond));
    }
}

impl Shard {
    /// Sets the function that evaluates [`Update::Call`]. All nodes must use the same one.
    pub fn set_evaluator(&mut self, evaluator: Evaluator) {
        self.common.strong.evaluator = Some(evaluator);
    }

    /// Switches off one rule of strong keyspaces in a new shard. Only for simulations.
    #[doc(hidden)]
    pub fn mutate_strong(&mut self, mutant: StrongMutant) {
        match mutant {
            // All keyspaces share these rules.
            StrongMutant::NoMirror => self.mutate_gc(GcMutant::NoMirror),
            StrongMutant::RepairFromSilent => self.mutate_gc(GcMutant::RepairFromRecovering),
            _ => self.common.strong.mutant = Some(mutant),
        }
    }
}

impl Strong {
    /// Whether a simulation has switched off this rule.
    pub(super) fn omits(&self, rule: StrongMutant) -> bool {
        self.mutant == Some(rule)
    }
}

impl Common {
    /// Applies a new view to the state that all partitions share.
    pub(super) fn adopt_strong_view(&mut self) {
        self.strong.suspects.retain_members(&self.view);
    }

    /// Checks that an operation fits the mode of its keyspace.
    pub(super) fn admit_mode(&self, request: &Request) -> Result<(), Failure> {
        let name = || self.view.keyspace(request.keyspace).map_or("NAME", |it| &it.name);
        let refuse = |why| Err(Failure::new(FailureKind::Precondition, why));
        let (level, consistency) = match &request.operation {
            operation if !self.view.catalog.is_strong(request.keyspace) => {
                return match is_update(operation) {
                    false => Ok(()),
                    true => refuse(format!(
                        "compare-and-set and increments need a strong keyspace, and `{}` is not \
                         one; create one with `kvctl keyspace create NAME --mode strong`",
                        name()
                    )),
                };
            }
            Operation::Get { level, consistency, .. }
            | Operation::Put { level, consistency, .. }
            | Operation::Delete { level, consistency, .. } => (*level, *consistency),
            Operation::Scan(scan) => (scan.level, None),
            Operation::Why { .. } => (None, None),
        };
        if level.is_some_and(|it| it != Level::Quorum) || consistency == Some(Consistency::Sloppy) {
            return refuse(format!(
                "keyspace `{}` is strong, so every request uses a strict quorum of all replicas; \
                 omit the consistency level",
                name()
            ));
        }
        Ok(())
    }

    /// Starts an admitted get, put, delete or update in a strong keyspace.
    pub(super) fn start_strong(
        &mut self,
        origin: Origin,
        Request { keyspace, operation, .. }: &Request,
        partition: PartitionId,
        deadline: Duration,
    ) -> Result<(), Failure> {
        let invalid = |why| Failure::new(FailureKind::Invalid, why);
        let ((command, hops), key) = (Command::from_operation(operation))
            .zip(operation.key().cloned())
            .ok_or_else(|| invalid("a strong keyspace takes no causal context; omit it"))?;
        match command.update() {
            Some(Update::Call { .. } | Update::SetTyped { .. })
                if !matches!(origin, Origin::Peer(_)) && self.view.protocol() < CALL_PROTOCOL =>
            {
                let why = format!(
                    "Redis commands and typed values need peer protocol {CALL_PROTOCOL}: upgrade \
                     all nodes first"
                );
                return Err(Failure::new(FailureKind::Precondition, why));
            }
            Some(Update::Call { call, .. }) if call.len() > MAX_CALL_BYTES => {
                return Err(invalid("the commands for one key exceed 2 MiB; split them"));
            }
            Some(Update::Call { .. }) | None => {}
            Some(update) if update.bytes() > 2 * *PAIR_BYTES_RANGE.end() as usize => {
                return Err(invalid(
                    "the expected value exceeds 1 MiB; compare the version instead",
                ));
            }
            Some(_) => {}
        }
        let respond = match operation {
            Operation::Get { .. } => Outcome::into_value,
            operation if is_update(operation) => Outcome::into_response,
            _ => Outcome::into_written,
        };
        let (keyspace, attempt) = (*keyspace, operation.attempt());
        Call { origin, respond, keyspace, partition, key, command, attempt, hops, deadline }
            .start(self);
        Ok(())
    }

    /// Reads a key through its leader, which deletes it if it has expired. `parent` receives a
    /// [`ChildResult::Settled`].
    pub(super) fn settle(&mut self, parent: Parent, key: &StoredKey, deadline: Duration) {
        let keyspace = self.view.catalog.by_storage_id(key.keyspace());
        let (Parent::Scan(op) | Parent::Purge(op)) = parent;
        let call = Call {
            origin: Origin::Parent(op),
            respond: Outcome::into_value,
            keyspace: keyspace.map_or(key.keyspace(), |it| it.id),
            partition: key.partition(),
            key: key.key(),
            command: Command::ReadAtLeader,
            attempt: None,
            hops: 0,
            deadline,
        };
        let mut route = Route::new(call, self.now.elapsed);
        route.is_background = matches!(parent, Parent::Purge(_));
        self.spawn(Pending::Route(Box::new(route)));
    }
}
