//! Linearizability of a [`History`], treating each key as a register.

use std::collections::BTreeMap;

use super::{Call, Unexplained, check};
use crate::model::register::{Input, Output, Register};
use crate::operation::{Action, History, OpId, Operation, Outcome};

/// The state of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Cell {
    Absent,
    /// The value that this put wrote.
    Of(OpId),
    /// A state that no register can have: several values, or one that was never written.
    Impossible,
}

type CellCall = Call<Input<Cell>, Output<Cell>>;

/// Checks every key, and reports the first non-linearizable one in key order. Calls are identified
/// by operation id. An undecided key is reported only if no key is known to be non-linearizable.
///
/// Each key is a register that starts absent. A put writes its own id, and a delete makes the key
/// absent. Rejected writes and failed reads are ignored. A read of several siblings, or of a value
/// that was never written, is always a violation.
///
/// # Errors
/// If a key is not linearizable, or undecided; see [`check`](super::check()).
///
/// # Panics
/// If a put has an expiry, which the register model does not support.
pub fn check_history<K: Ord + Clone>(history: &History<K>) -> Result<(), StuckKey<K>> {
    let mut keys: BTreeMap<&K, (Vec<OpId>, Vec<CellCall>)> = BTreeMap::new();
    for operation in history.operations() {
        if let Some(call) = call(operation) {
            let (ids, calls) = keys.entry(&operation.key).or_default();
            ids.push(operation.id);
            calls.push(call);
        }
    }
    let mut undecided = None;
    for (key, (ids, calls)) in keys {
        match check(&Register { initial: Cell::Absent }, &calls) {
            Ok(_) => {}
            Err(Unexplained::Stuck(stuck)) => {
                let reason = Unexplained::Stuck(stuck.map(|index| ids[index]));
                return Err(StuckKey { key: key.clone(), reason });
            }
            Err(Unexplained::Undecided(reason)) => undecided = undecided.or(Some((key, reason))),
        }
    }
    undecided
        .map_or(Ok(()), |(key, reason)| Err(StuckKey { key: key.clone(), reason: reason.into() }))
}

/// A key whose history could not be linearized.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key {key:?}: {reason}")]
pub struct StuckKey<K> {
    /// The key.
    pub key: K,
    /// The counterexample, or the inconclusive search.
    pub reason: Unexplained<OpId>,
}

fn call<K>(operation: &Operation<K>) -> Option<CellCall> {
    let input = match operation.action {
        Action::Put { expiry } => {
            assert!(expiry.is_none(), "the register model does not support expiry");
            Input::Write(Cell::Of(operation.id))
        }
        Action::Delete => Input::Write(Cell::Absent),
        Action::Get => Input::Read,
    };
    let output = match &operation.outcome {
        Outcome::Rejected | Outcome::Failed => return None,
        Outcome::Pending | Outcome::Indeterminate => None,
        Outcome::Written { .. } => Some(Output::Written),
        Outcome::Read(seen) => Some(Output::Value(match seen[..] {
            [] => Cell::Absent,
            [one] => Cell::Of(one),
            _ => Cell::Impossible,
        })),
        Outcome::ReadUnknown => Some(Output::Value(Cell::Impossible)),
    };
    let returned = operation.completed.zip(output);
    Some(Call { process: operation.process, input, invoked: operation.invoked, returned })
}
