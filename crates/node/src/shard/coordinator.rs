//! Coordination of client requests: one module per operation, and the replica selection and quorum
//! counting that they share.

pub(crate) mod copier;
mod fallbacks;
mod forward;
mod get;
mod issuer;
mod pages;
mod preference;
mod put;
mod reading;
pub(crate) mod scan;
mod second_copy;
mod settle;
mod shortage;
mod started_writes;
mod why;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{Progress, Report, View};
use kvorum_quorum::{self as quorum, Outcome, ReplicaSet};
use kvorum_record::{ActorId, KeyRange, KeyspaceId, Record, StoredKey};
use kvorum_ring::PartitionId;

use crate::shard::context::{Context, Origin};
use crate::shard::operation::{InFlight, Layer, LayerEnv};
use crate::{ClientOperation, ClientRequest, FailureKind, Page, Replicas, RequestError};
use preference::Preference;
use settle::SettlePage;
use started_writes::StartedWrites;

pub(crate) type Env<'a> = LayerEnv<'a, Coordinator>;

/// A shard's state for the requests that it coordinates.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    started_writes: StartedWrites,
    /// Replacement actor ids for partitions that this process once replicated and then lost. It no
    /// longer knows its earlier writes there, so it must write as a different actor.
    left: BTreeMap<PartitionId, ActorId>,
    /// Number of writes that have responded and still wait to learn which replicas need a hint.
    settling: usize,
    /// Total size of the settling writes' records.
    settling_bytes: usize,
    /// Reusable buffer for quorum decisions, to avoid an allocation.
    decisions: Vec<quorum::Effect>,
    /// This shard's part in the current conversion.
    pub(crate) converted: Progress,
    /// What is known of the data that relocations have left, by storage id.
    pub(crate) former_data: BTreeMap<KeyspaceId, FormerData>,
}

/// The records that a keyspace has left in the shared pool.
#[derive(Debug)]
pub(crate) enum FormerData {
    /// A scan is looking for them.
    Checking,
    /// The last scan has found some, or has failed. These keys remain to be checked.
    Found(Vec<KeyRange>),
    Deleted,
}

impl Layer for Coordinator {
    type Child = ChildResult;
    type Event = CoordinatorEvent;
}

#[derive(Debug)]
pub(crate) enum ChildResult {
    /// For a write: the merged record from its pre-read, and the replica counts.
    Read(Result<(Option<Record>, Replicas), RequestError>),
    /// For `Why`: the hints stored for the key's replicas.
    Hints(why::HintsOfKey),
    /// For a copier: the merged records, including tombstones; `None` on failure.
    Page(Option<Page>),
    /// For a copier: a record needs no more writes.
    Copied,
}

#[derive(Debug)]
pub(crate) enum CoordinatorEvent {
    /// A request stays here, although this node is not a replica.
    Coordinate(Box<Coordinated>),
    /// A page must be fitted to the shard's room for operations, and started.
    Settle(Box<SettlePage>),
    /// A request that has had no effect must be routed afresh.
    Reroute(Origin, Box<ClientRequest>),
}

/// A request that is ready to be coordinated.
#[derive(Debug)]
pub(crate) struct Coordinated {
    pub(crate) origin: Origin,
    preference: Preference,
    request: ClientRequest,
    deadline: Duration,
}

impl Coordinator {
    pub(crate) fn settling(&self) -> usize {
        self.settling
    }

    /// Takes the empty decision buffer. Return it with `keep_decisions`.
    fn decisions(&mut self) -> Vec<quorum::Effect> {
        core::mem::take(&mut self.decisions)
    }

    fn keep_decisions(&mut self, empty: Vec<quorum::Effect>) {
        self.decisions = empty;
    }
}

/// The operation that runs a request, or the client's error.
pub(crate) type Started = Result<Box<dyn InFlight<Coordinator>>, RequestError>;

/// Coordinates an admitted request, or forwards it. `spread` balances the choice of a replica.
pub(crate) fn start_request(
    env: &mut Env<'_>,
    origin: Origin,
    mut request: ClientRequest,
    partition: PartitionId,
    deadline: Duration,
    spread: usize,
) -> Started {
    let actor = env.cx.config().actor;
    let now = env.cx.now().elapsed;
    // A write with an issued id applies at most once, because only one shard of one process ever
    // turns it into a first attempt, and that shard remembers doing so. Everywhere else it stays a
    // retry, which can only confirm it. So it does not matter how often the request is copied or
    // forwarded, or how late a copy arrives.
    let issue = request.issue.take().map(|boxed| *boxed);
    if let Some(attempt) = request.operation.attempt_mut() {
        env.state.started_writes.recognise(attempt, actor, now);
        if let Some(issue) = issue
            && issue.process == actor
            && env.cx.owns(partition)
        {
            let issued = Duration::from_millis(issue.at_ms);
            env.state.started_writes.recognise_issued(attempt, issued, now);
            request.issue = Some(Box::new(issue));
        }
    }
    if let Some(issue) = issue
        && issue.process != actor
        && !matches!(origin, Origin::Peer(_))
        && request.operation.attempt().is_some_and(|it| it.retried_after_ms.is_some())
        && let Some(node) = issuer::find(env.cx.view(), issue.process)
    {
        request.issue = Some(Box::new(issue));
        let address = (node, env.cx.view().row_version(partition));
        return Ok(Box::new(issuer::AskIssuer::new(origin, address, request, deadline)));
    }
    let view = Arc::clone(env.cx.view());
    let preference = Preference::new(view, partition, spread, |node| env.cx.is_late(node));
    if runs_anywhere(&request.operation) || preference.contains_me() && env.cx.owns(partition) {
        coordinate(env, Coordinated { origin, preference, request, deadline })
    } else {
        Ok(Box::new(forward::Forward::new(origin, preference, request, deadline)))
    }
}

/// Whether any node can coordinate an operation, in a keyspace of any mode.
pub(crate) fn runs_anywhere(operation: &ClientOperation) -> bool {
    matches!(
        operation,
        ClientOperation::Scan(_) | ClientOperation::Range(_) | ClientOperation::Why { .. }
    )
}

/// Coordinates a request on this node.
pub(crate) fn coordinate(env: &mut Env<'_>, coordinated: Coordinated) -> Started {
    let Coordinated { origin, preference, request, deadline } = coordinated;
    // The keyspace may have been dropped since admission, during an attempt to forward.
    let keyspace = env.cx.storage_id(request.keyspace)?;
    if request.operation.is_write() {
        if let Some(fault) = env.cx.view().fitness().clock {
            env.cx.report(Report::WriteRefused);
            return Err(RequestError::new(FailureKind::Rejected, fault.account(&env.cx.my_name())));
        }
        let is_delete = matches!(request.operation, ClientOperation::Delete { .. });
        if let Some(mut error) = env.store.space().shortage(|| is_delete) {
            error.message += "; write through another node";
            return Err(env.cx.own(error));
        }
    }
    let partition = preference.partition();
    let stored = |key: &Bytes| StoredKey::new(keyspace, partition, key);
    Ok(match request.operation {
        ClientOperation::Get { key, level, consistency } => {
            let asked = (level, consistency);
            Box::new(get::Get::new(env, origin, preference, stored(&key), asked, deadline)?)
        }
        ClientOperation::Put {
            key,
            value,
            ttl_ms,
            expires_at_ms,
            level,
            consistency,
            attempt,
            context,
            copy,
        } => {
            let key = stored(&key);
            let value = Some(value);
            let expiry = expires_at_ms.map_or(put::Expiry::Asked(ttl_ms), put::Expiry::Until);
            let wanted =
                put::NewValue { key, value, expiry, context, level, consistency, attempt, copy };
            put::Put::new(env.cx, origin, preference, wanted, deadline)?
        }
        ClientOperation::Delete { key, level, consistency, attempt, context } => {
            let wanted = put::NewValue {
                key: stored(&key),
                value: None,
                expiry: put::Expiry::None,
                context,
                level,
                consistency,
                attempt,
                copy: None,
            };
            put::Put::new(env.cx, origin, preference, wanted, deadline)?
        }
        ClientOperation::Broadcast(_) => unreachable!("a broadcast has no coordinator"),
        scan @ (ClientOperation::Scan(_) | ClientOperation::Range(_)) => {
            Box::new(scan::Scan::new(env, origin, preference, request.keyspace, scan, deadline)?)
        }
        ClientOperation::Why { key } => {
            Box::new(why::Why::new(env.cx, origin, preference, stored(&key), deadline))
        }
        ClientOperation::Command(_) => unreachable!("only strong keyspaces admit commands"),
    })
}

/// Ends the current operation, and starts its client's request again.
fn reroute(
    env: &mut Env<'_>,
    origin: Origin,
    keyspace: KeyspaceId,
    operation: ClientOperation,
    deadline: Duration,
) {
    if !matches!(origin, Origin::Parent(_)) {
        let timeout = deadline.saturating_sub(env.cx.now().elapsed);
        let request = ClientRequest::new(keyspace, timeout, operation);
        env.raise(CoordinatorEvent::Reroute(origin, Box::new(request)));
    }
    env.cx.end();
}

/// Draws a new actor for each partition that this node has stopped replicating since `before`.
pub(crate) fn leave_partitions(env: &mut Env<'_>, before: &View) {
    for partition in before.layout.iter().flat_map(|layout| layout.all_partitions()) {
        if before.holds(partition) && !env.cx.holds(partition) {
            env.state.left.insert(partition, env.cx.clock().draw());
        }
    }
}

/// A conversion has moved keys that this process has written into other shards, and into
/// partitions where it would not see its own versions if it became a replica.
pub(crate) fn leave_converted_keys(env: &mut Env<'_>) {
    env.state.started_writes.forget_until(env.cx.now().elapsed);
    let view = Arc::clone(env.cx.view());
    for partition in view.layout.iter().flat_map(|layout| layout.all_partitions()) {
        if env.cx.owns(partition) && !env.cx.is_complete(partition, view.me) {
            env.state.left.insert(partition, env.cx.clock().draw());
        }
    }
}

/// After a timeout, reports the unresponsive replicas to the control plane.
fn report_unresponsive(
    cx: &mut Context,
    preference: &Preference,
    silent: ReplicaSet,
    outcome: Outcome,
) {
    if outcome == Outcome::TimedOut {
        for position in silent.iter().filter(|position| !preference.is_me(*position)) {
            cx.report_failed(preference.replica(position).id);
        }
    }
}
