//! The right that a data request needs, and what it becomes for a shard.

use kvorum_cluster::{DEFAULT_KEYSPACE, View};
use kvorum_frontend::{ApiRequest, Right, scan_in};
use kvorum_node::broadcast::Broadcast;
use kvorum_node::strong::Update;
use kvorum_node::{Cause, ClientOperation, ClientRequest, FailureKind, RequestError};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement};

use super::Action;
use super::data::keyspace;

#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn action_of(request: &ApiRequest) -> Action<'_> {
    let (name, right) = match &request.operation {
        ClientOperation::Get { .. } => ("get", Right::Read),
        ClientOperation::Scan(_) | ClientOperation::Range(_) => ("scan", Right::Read),
        ClientOperation::Why { .. } => ("why", Right::Read),
        ClientOperation::Put { .. } => ("put", Right::Write),
        ClientOperation::Delete { .. } => ("delete", Right::Write),
        ClientOperation::Broadcast(Broadcast::Ask(_)) => ("pubsub", Right::Read),
        ClientOperation::Broadcast(_) => ("publish", Right::Write),
        ClientOperation::Command(command) => match command.update() {
            Some(Update::Increment { .. }) => ("increment", Right::Write),
            Some(Update::Call { .. } | Update::InterpreterCall { .. }) => ("update", Right::Write),
            _ => ("cas", Right::Write),
        },
    };
    let (name, right) = request.acts_as.unwrap_or((name, right));
    Action { target: request.stored_in, ..Action::new(name, right).on_keyspace(&request.keyspace) }
}

pub(super) fn resolve(request: ApiRequest, view: &View) -> Result<ClientRequest, RequestError> {
    // Its keyspace only decides the rights, and need not exist.
    if let ClientOperation::Broadcast(_) = request.operation {
        return Ok(ClientRequest::new(DEFAULT_KEYSPACE, request.timeout, request.operation));
    }
    let keyspace = keyspace(view, request.stored_in.unwrap_or(&request.keyspace))?.id;
    if let ClientOperation::Put { context, .. } | ClientOperation::Delete { context, .. } =
        &request.operation
        && !context.is_empty()
    {
        let invalid = |why| Err(RequestError::new(FailureKind::Invalid, why));
        if view.catalog.is_strong(keyspace) {
            return invalid(
                "a strong keyspace takes no causal context; omit it, or use compare-and-set",
            );
        }
        // A peer would take a put with such a context for a command.
        if matches!(request.operation, ClientOperation::Put { .. })
            && matches!(context[0], 0xf5 | 0xf6)
        {
            return invalid("the causal context is malformed; pass one that a get returned");
        }
    }
    if request.needs_journals && !view.catalog.has_journals(keyspace) {
        let why = "streams and large collections need a strong keyspace with placement \
                   `single`, `tag` or `range`; see `kvctl keyspace convert --help`";
        let mut error = RequestError::new(FailureKind::Precondition, why);
        error.cause = Some(Cause::WrongMode);
        return Err(error);
    }
    // Such a backup would read each part of the journal at another instant, and follow no changes,
    // so it would store half of a transaction. The shard refuses it for `tag` and `range`.
    if request.is_partitionwise
        && view.catalog.has_journals(keyspace)
        && let Placement::Single(_) = view.catalog.placement(keyspace)
    {
        let why = format!(
            "keyspace `{}` is strong and has placement `single`, so a backup that scans it \
             partition by partition could hold half of a transaction; upgrade `kvctl` (in gRPC, \
             begin without a cursor, or set `any_placement`)",
            request.keyspace
        );
        return Err(RequestError::new(FailureKind::Precondition, why));
    }
    // Such a backup would file the keys under a partition that its readers never visit.
    if request.assumes_no_pools
        && let Some(first) = view.catalog.placement(keyspace).first_partition()
        && view.layout.as_ref().is_some_and(|layout| !layout.hash_space().contains(first))
    {
        let why = format!(
            "keyspace `{}` has its own replication, and this client could lose its keys in a \
             backup; upgrade `kvctl` (in gRPC, begin without a cursor, or set `knows_pools`)",
            request.keyspace
        );
        return Err(RequestError::new(FailureKind::Precondition, why));
    }
    let mut operation = match request.operation {
        ClientOperation::Scan(mut page) if request.any_placement => {
            let placement = view.catalog.placement(keyspace);
            if let Some(first) = placement.first_partition() {
                page.partition = first;
            } else if let Some(layout) = view.layout.as_ref().filter(|_| !request.of_pages)
                && let Some(only) =
                    placement.partition_of_range(layout.hash_space(), &page.prefix, &[], None)
            {
                page.partition = only;
            }
            scan_in(placement, page)
        }
        operation => operation,
    };
    if let ClientOperation::Range(range) = &mut operation {
        range.with_roots |= request.with_roots;
        range.of_pages |= request.of_pages;
        // A client's cursor of placement `range` looks like one of `single`.
        if let placement @ Placement::Range(first) = view.catalog.placement(keyspace) {
            if range.partition == Some((Placement::Single(first), first)) {
                range.partition = Some((placement, first));
            }
            if request.of_pages
                && let Some((_, partition)) = &mut range.partition
            {
                *partition = partition_of_pages(view, keyspace, request.pages_of.as_deref())?;
                range.pages_of = request.pages_of;
            }
        }
    }
    let mut resolved = ClientRequest::new(keyspace, request.timeout, operation);
    resolved.is_bulk = request.is_bulk;
    resolved.issue = request.issue.filter(|_| !view.catalog.is_strong(keyspace)).map(Box::new);
    if let Some(anchor) = request.anchor {
        anchor.attach(&mut resolved, view);
    }
    Ok(resolved)
}

/// A released client names no key, and would look for all pages in the first range's journal.
fn partition_of_pages(
    view: &View,
    keyspace: KeyspaceId,
    key: Option<&[u8]>,
) -> Result<PartitionId, RequestError> {
    key.and_then(|key| view.partition_in(keyspace, key)).ok_or_else(|| {
        let why = "with placement `range`, a scan of pages must name a key of their partition; \
                   upgrade the client (in gRPC, set `pages_of`)";
        RequestError::new(FailureKind::Precondition, why)
    })
}
