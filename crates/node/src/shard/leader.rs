//! Strong keyspaces: every key is a Paxos register, and the keys of a partition share a leader.
//! `kvorum-register` has the rules, and `docs/internals/strong.md` explains them.
//!
//! | module | job |
//! |---|---|
//! | `read` | serves a get from the votes of a quorum, on any replica |
//! | `route` | takes a command to the leader, and retries it where that is safe |
//! | `election` | finds the leader, or has one elected |
//! | `probe` | notices quickly that a node does not respond |
//! | `conditions` | allows for slow links and stalled disks |
//! | `round` | on the leader: commits the queued commands of one key |
//! | `batch`, `retries` | evaluates those commands; recognises retries |
//! | `journals` | on the leader: replaces `round` in a keyspace with a placement |
//! | `admission` | checks the requests that need a journal or an interpreter |
//! | `partitions` | each partition's elections, queues and checkpoints |
//!
//! This file starts requests. The replicas answer in `replica/acceptor.rs`.
//!
//! # Terms
//!
//! - A *partition* is a part of the key space with its own replica set and leader. A *shard* is the
//!   thread that serves some of a node's partitions.
//! - A keyspace's *placement* says how its keys are grouped. With `key`, each key is a Paxos
//!   register of its own. With any other, the keys of a partition go through a *journal*, a
//!   replicated log whose entries and rows are stored in such registers.
//! - A *storage id* names a keyspace's data on disk. A truncation, or a *conversion* to another
//!   placement, gives the keyspace a new one.
//! - A *ballot* is a term and a counter, and orders the records of a register. A *version* is the
//!   timestamp of a value, which clients compare and use as a fencing token.
//! - The *floor* of a partition is a ballot: all records up to it are committed on all complete
//!   replicas. A *checkpoint* raises it. The *version floor* of a keyspace is unrelated: a restore
//!   sets it, and all new versions must exceed it.
//! - A replica is *complete* if it has all data of the partition. A *pending* one is still joining.
//! - A leader has *caught up* once it has pulled the partition's records from a quorum.
//! - A *place* is a replica's index in its replica set.
//! - A *receipt* is the stored id and result of an update. An *anchor* is a storage id and a
//!   version that all attempts of an update carry. `retries` explains both.
//! - A *call* is an update that an interpreter, such as Redis, evaluates on one key. A *procedure*
//!   is the same for several keys of a journal.
//! - A *mutant* switches one rule off, so that a test can show that the rule is needed.

pub(crate) mod admission;
mod batch;
mod conditions;
pub(crate) mod election;
pub(crate) mod journals;
pub(crate) mod partitions;
pub(crate) mod probe;
mod read;
pub(super) mod relay;
mod retries;
mod round;
mod route;

use core::convert::Infallible;
use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::PAIR_BYTES_RANGE;
use kvorum_record::{KeyspaceId, StoredKey};
use kvorum_ring::{PartitionId, Placement};

use crate::shard::context::{Context, Local, Origin};
use crate::shard::operation::{InFlight, Layer, LayerEnv};
use crate::strong::command::{Command, Outcome};
use crate::strong::{KeyCommand, MAX_CALL_BYTES, Update};
use crate::{
    Attempt, Cause, ClientOperation, ClientRequest, ClientResponse, FailureKind, Op, RequestError,
};
use read::Read;
use round::JobResult;
use route::Route;

pub(crate) type Env<'a> = LayerEnv<'a, Leader>;

/// A shard's state for the requests of strong keyspaces.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    partitions: partitions::Partitions,
    suspects: probe::Suspects,
    retries: retries::Retries,
    journals: journals::Journals,
}

impl Layer for Leader {
    type Child = ChildResult;
    type Event = Infallible;
}

#[derive(Debug)]
pub(crate) enum ChildResult {
    /// For a [`Route`]: the result of the command that it has queued on this leader.
    Job(JobResult),
    /// The partition's leader has changed.
    LeaderChanged,
}

/// A command, and the recipient of its outcome.
#[derive(Clone, Debug)]
struct StrongRequest {
    origin: Origin,
    /// Converts the outcome into the response that the origin expects.
    respond: fn(Outcome) -> ClientResponse,
    keyspace: KeyspaceId,
    /// The keyspace's placement when `partition` was computed. A conversion may change it later.
    placement: Placement,
    partition: PartitionId,
    key: Bytes,
    command: Command,
    attempt: Option<Attempt>,
    /// How often the command has been forwarded since its routing last started afresh, which
    /// happens when this node may have been deposed, or the key has moved to another journal. At
    /// most `MAX_HOPS`.
    hops: u8,
    deadline: Duration,
}

impl StrongRequest {
    fn start(self, env: &mut Env<'_>) {
        let register = env.store.register(self.partition);
        let is_complete = register.is_some_and(|register| register.group().is_complete());
        match self.command {
            Command::Read if is_complete && self.placement == Placement::Key => {
                env.spawn(Read::new(self));
            }
            _ => env.spawn(Route::new(self, env.cx.now().elapsed)),
        }
    }

    /// Responds, and ends the current operation.
    fn finish(&self, cx: &mut Context, result: Result<Outcome, RequestError>) {
        cx.end();
        if let Origin::Parent(op) = self.origin {
            let found = result.map(|outcome| outcome.found);
            return cx.send_local(Local::Settled { parent: op, key: self.key.clone(), found });
        }
        cx.respond(self.origin, result.map_or_else(ClientResponse::Failed, self.respond));
    }
}

/// Checks that an operation fits the mode of its keyspace.
pub(crate) fn admit_mode(cx: &Context, request: &ClientRequest) -> Result<(), RequestError> {
    let name = || cx.view().keyspace(request.keyspace).map_or("NAME", |keyspace| &keyspace.name);
    admission::admit(cx, request)?;
    let is_strong = cx.view().catalog.is_strong(request.keyspace);
    let why = if !is_strong && matches!(request.operation, ClientOperation::Command(_)) {
        format!(
            "compare-and-set and increments need a strong keyspace, and `{}` is not one; create \
         one with `kvctl keyspace create NAME --mode strong`",
            name()
        )
    } else if is_strong && !request.operation.allows_strict_quorum() {
        format!(
            "keyspace `{}` is strong, so every request uses a majority of the replicas; omit \
         the consistency level",
            name()
        )
    } else {
        return Ok(());
    };
    Err(RequestError::new(FailureKind::Precondition, why).with_cause(Cause::WrongMode))
}

/// Starts an admitted get, put, delete or update in a strong keyspace.
pub(crate) fn start_strong(
    env: &mut Env<'_>,
    origin: Origin,
    mut request: ClientRequest,
    partition: PartitionId,
    deadline: Duration,
) -> Result<(), RequestError> {
    let invalid = |why| RequestError::new(FailureKind::Invalid, why);
    let keyspace = request.keyspace;
    let respond = match request.operation {
        ClientOperation::Get { .. } => Outcome::into_value,
        ClientOperation::Command(_) => ClientResponse::Outcome,
        ClientOperation::Scan(_) | ClientOperation::Range(_) => Outcome::into_page,
        _ => Outcome::into_written,
    };
    let placement = env.cx.view().catalog.placement(keyspace);
    if let Some(page) = admission::page_request(&request.operation) {
        request.operation = ClientOperation::Command(KeyCommand::on_partition(
            env.cx.storage_id(keyspace)?,
            partition,
            page,
        ));
    }
    let KeyCommand { key, command, mut attempt, hops, .. } = KeyCommand::of(request)
        .ok_or_else(|| invalid("a strong keyspace takes no causal context; omit it"))?;
    match command.update() {
        Some(update) if update.is_call() && update.bytes() > MAX_CALL_BYTES => {
            return Err(invalid("the commands for one key exceed 2 MiB; split them"));
        }
        Some(
            Update::Call { .. }
            | Update::InterpreterCall(_)
            | Update::Transaction(_)
            | Update::Procedure(_)
            | Update::Stage(_),
        )
        | None => {}
        Some(update) if update.bytes() > 2 * *PAIR_BYTES_RANGE.end() as usize => {
            return Err(invalid("the expected value exceeds 1 MiB; compare the version instead"));
        }
        Some(_) => {}
    }
    if placement != Placement::Key && command.update().is_some() {
        // An update in a journal always gets an id. If this leader fails, a retry finds the receipt
        // with that id at the next leader, and so learns whether the update has run.
        attempt.get_or_insert_with(|| Attempt {
            id: env.cx.draw(),
            retried_after_ms: None,
            first_asked: None,
        });
    }
    StrongRequest {
        origin,
        respond,
        keyspace,
        partition,
        placement,
        key,
        command,
        attempt,
        hops,
        deadline,
    }
    .start(env);
    Ok(())
}

/// Creates the operation for a [`Local::Settle`]: a read of `key` through its leader, which deletes
/// the value if it has expired. The result goes to the operation `parent`.
pub(crate) fn settle(
    cx: &Context,
    parent: Op,
    key: &StoredKey,
    deadline: Duration,
    is_background: bool,
) -> Box<dyn InFlight<Leader>> {
    let keyspace = cx.view().catalog.by_storage_id(key.keyspace());

    let request = StrongRequest {
        origin: Origin::Parent(parent),
        respond: Outcome::into_value,
        keyspace: keyspace.map_or(key.keyspace(), |keyspace| keyspace.id),
        placement: Placement::Key,
        partition: key.partition(),
        key: key.key(),
        command: Command::ReadAtLeader,
        attempt: None,
        hops: 0,
        deadline,
    };
    let mut route = Route::new(request, cx.now().elapsed);
    route.is_background = is_background;
    Box::new(route)
}
