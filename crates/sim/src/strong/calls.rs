//! Increments as calls, which is how Redis commands reach a leader.

use bytes::{Buf, Bytes};
use kvorum_node::strong::{CallInput, Entry, Evaluation, Update};

pub(super) fn increment(amount: i64) -> Update {
    Update::Call { call: amount.to_be_bytes().to_vec().into(), needs_space: true }
}

/// The evaluator of all simulated nodes.
pub(crate) fn evaluate(call: &Bytes, input: CallInput<'_>) -> Evaluation {
    let number = |entry: &Entry| str::from_utf8(&entry.value).ok()?.parse::<i64>().ok();
    let current = input.current.map_or(Some(0), number).expect("only counters are incremented");
    let output = Bytes::from((current + call.clone().get_i64()).to_string());
    let expires_at_ms = input.current.and_then(|entry| entry.expires_at_ms);
    Evaluation::Change {
        next: Some(Entry::new(output.clone(), 0, expires_at_ms)),
        output,
        steps: 1,
    }
}
