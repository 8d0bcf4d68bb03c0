//! Checks the requests that need a journal or an interpreter, before anything runs.

use kvorum_record::KeyspaceId;
use prost::Message;

use crate::shard::context::Context;
use crate::strong::command::Command;
use crate::strong::journal::{Action, PageRequest, range_after};
use crate::strong::paged::take_extent;
use crate::strong::transaction::MAX_TRANSACTION_KEYS;
use crate::strong::{MAX_TRANSACTION_BYTES, ROOT_TAG, Transaction, Update};
use crate::{Cause, ClientOperation, ClientRequest, FailureKind, RequestError};

pub(super) fn admit(cx: &Context, request: &ClientRequest) -> Result<(), RequestError> {
    let ClientOperation::Command(command) = &request.operation else { return Ok(()) };
    let names_partition = matches!(command.command, Command::Partition(_));
    if names_partition || command.journal.is_some() {
        let exists = request
            .partition(cx.view())
            .zip(cx.view().layout.as_ref())
            .is_some_and(|(id, layout)| layout.has_partition(id));
        if !exists {
            let why = "the cursor is not from this cluster";
            return Err(RequestError::new(FailureKind::Invalid, why));
        }
    }
    if names_partition {
        return Ok(());
    }
    let transaction = command.command.transaction();
    let root = match command.update() {
        Some(Update::SetTyped { tag: ROOT_TAG.., value, .. }) => Some(value),
        _ => None,
    };
    if root.is_some_and(|root| take_extent(&mut root.clone()).is_none()) {
        let why = "a root must begin with the id and the number of its pages";
        return Err(RequestError::new(FailureKind::Invalid, why));
    }
    let needs_journal = transaction.is_some()
        || root.is_some()
        || command.command.procedure().is_some()
        || matches!(command.update(), Some(Update::Stage(_)));
    if !needs_journal {
        return Ok(());
    }
    cx.view().catalog.require_journals(request.keyspace).map_err(|why| {
        RequestError::new(FailureKind::Precondition, why).with_cause(Cause::WrongMode)
    })?;
    match transaction {
        Some(transaction) => check(cx, request.keyspace, transaction),
        None => Ok(()),
    }
}

fn check(
    cx: &Context,
    keyspace: KeyspaceId,
    transaction: &Transaction,
) -> Result<(), RequestError> {
    let invalid = |why| Err(RequestError::new(FailureKind::Invalid, why));
    let Some(first) = transaction.keys().next() else {
        return invalid("the transaction is empty; give a condition or an operation".to_owned());
    };
    let count = transaction.keys().count();
    let bytes = transaction.encoded_len();
    if count > MAX_TRANSACTION_KEYS || bytes > MAX_TRANSACTION_BYTES {
        return invalid(format!(
            "the transaction has {count} conditions and operations in {bytes} bytes; at most \
             {MAX_TRANSACTION_KEYS} in 2 MiB are allowed; split it"
        ));
    }
    transaction.keys().try_for_each(|key| cx.check_entry_size(keyspace, key.len(), None))?;
    for step in transaction.steps() {
        cx.check_entry_size(
            keyspace,
            step.key.len(),
            step.update().map(|update| step.key.len() + update.bytes()),
        )?;
    }
    let placement = cx.view().catalog.placement(keyspace);
    match transaction.keys().find(|key| placement.token_of(key) != placement.token_of(first)) {
        Some(other) => invalid(format!(
            "a transaction must stay in one group, but `{}` and `{}` are in two; give its keys \
             the same {{tag}}, or use a keyspace with placement `single`",
            first.escape_ascii(),
            other.escape_ascii()
        )),
        None => Ok(()),
    }
}

/// Translates a scan or a range read into a journal's request for one page of rows. Returns `None`
/// for any other operation.
pub(super) fn page_request(operation: &ClientOperation) -> Option<Action> {
    let request = match operation {
        ClientOperation::Scan(scan) => PageRequest {
            range: range_after(&scan.prefix, scan.after.as_ref(), false),
            keys_only: scan.keys_only,
            hashed: Some(scan.partition.0.into()),
            limit: scan.limit_rows,
            ..PageRequest::default()
        },
        ClientOperation::Range(read) => {
            let mut range = read.bounds();
            range.limit = read.limit_rows;
            range.of_pages = read.of_pages;
            PageRequest {
                range,
                keys_only: read.keys_only,
                with_roots: read.with_roots,
                home: read.pages_of.clone(),
                ..PageRequest::default()
            }
        }
        _ => return None,
    };
    Some(Action::Page(request))
}
