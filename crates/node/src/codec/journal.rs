//! The encodings of the commands that only journals run. On the wire, a procedure and staged pages
//! are fields of an otherwise empty transaction, and a flush is the absence of an action.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::BadFrame;
use super::strong::nested;
use crate::strong::command::Command;
use crate::strong::journal::{Action, PartitionCommand};
use crate::strong::{Invocation, Staging, Update};

/// The fields that replace those of a [`Transaction`](crate::strong::Transaction).
#[derive(Message)]
struct TransactionExtension {
    #[prost(message, optional, tag = "4")]
    invocation: Option<Invocation>,
    #[prost(message, optional, tag = "5")]
    staging: Option<Staging>,
}

#[derive(Message)]
struct WirePartitionCommand {
    #[prost(uint32, tag = "1")]
    storage_id: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(oneof = "Action", tags = "3, 4, 5, 6, 7, 8, 9, 11, 12, 13")]
    action: Option<Action>,
}

pub(super) fn procedure_to_wire(invocation: Invocation) -> Bytes {
    let wire = TransactionExtension { invocation: Some(invocation), staging: None };
    wire.encode_to_vec().into()
}

pub(super) fn staging_to_wire(staging: Staging) -> Bytes {
    let wire = TransactionExtension { invocation: None, staging: Some(staging) };
    wire.encode_to_vec().into()
}

pub(super) fn update_from_wire(bytes: Bytes) -> Result<Update, BadFrame> {
    let extension: TransactionExtension = nested(bytes.clone())?;
    if let Some(staging) = extension.staging {
        return Ok(Update::Stage(Arc::new(staging)));
    }
    if let Some(invocation) = extension.invocation {
        return Ok(Update::Procedure(invocation));
    }
    Ok(Update::Transaction(Arc::new(nested(bytes)?)))
}

pub(super) fn read_from_wire(bytes: Bytes) -> Result<Command, BadFrame> {
    match update_from_wire(bytes)? {
        Update::Transaction(transaction) => Ok(Command::Inspect(transaction)),
        Update::Procedure(invocation) => Ok(Command::ReadOnlyProcedure(invocation)),
        _ => Err(BadFrame("a read cannot stage pages".to_owned())),
    }
}

pub(super) fn partition_to_wire(command: PartitionCommand) -> Bytes {
    let PartitionCommand { storage_id, partition, action } = command;
    let action = match action {
        Action::Flush(()) => None,
        action => Some(action),
    };
    WirePartitionCommand { storage_id, partition, action }.encode_to_vec().into()
}

pub(super) fn partition_from_wire(bytes: Bytes) -> Result<Command, BadFrame> {
    let WirePartitionCommand { storage_id, partition, action } = nested(bytes)?;
    let action = action.unwrap_or(Action::Flush(()));
    Ok(Command::Partition(Box::new(PartitionCommand { storage_id, partition, action })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_procedure_is_field_4_of_a_transaction() {
        let invocation = Invocation { input: "x".into(), ..Invocation::default() };
        let wire = procedure_to_wire(invocation.clone());
        assert_eq!(wire[..], [0x22, 3, 0x0a, 1, b'x']);
        let read = Command::ReadOnlyProcedure(invocation.clone());
        assert_eq!(read.bytes(), wire.len());
        assert_eq!(read_from_wire(wire.clone()).unwrap(), read);
        assert_eq!(update_from_wire(wire).unwrap(), Update::Procedure(invocation));
    }

    #[test]
    fn staged_pages_are_field_5_of_a_transaction_that_writes() {
        let staging = Staging { pages: vec!["x".into()], ..Staging::default() };
        let wire = staging_to_wire(staging.clone());
        assert_eq!(wire[..], [0x2a, 5, 0x0a, 0, 0x12, 1, b'x']);
        let update = Update::Stage(Arc::new(staging));
        assert_eq!(update.bytes(), wire.len());
        assert_eq!(update_from_wire(wire.clone()).unwrap(), update);
        assert!(read_from_wire(wire).is_err());
    }

    #[test]
    fn a_flush_is_sent_without_an_action() {
        let flush = PartitionCommand { storage_id: 7, partition: 0, action: Action::Flush(()) };
        let wire = partition_to_wire(flush.clone());
        assert_eq!(wire[..], [0x08, 7]);
        let command = Command::Partition(Box::new(flush));
        assert_eq!(command.bytes(), wire.len());
        assert_eq!(partition_from_wire(wire).unwrap(), command);
    }
}
