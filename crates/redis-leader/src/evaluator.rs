//! Evaluates a *program*, the Redis commands for one key, on that key's leader. This is for
//! databases with placement `key`, which have no journal.

use bytes::Bytes;
use kvorum_node::strong::{CallInput, Evaluation, MAX_OUTPUT_BYTES};
use kvorum_redis::{Budget, Context, Entry, Error, Kind, Outcome, Program, Slot};

use crate::envelope::{Envelope, wrap_output};
use crate::tier::{SHARD, Tier};

/// The budget for a program that is [contended](Envelope::is_contended): some 50 ms.
const CONTENDED: Budget = Budget::new(5_000_000).with_memory(8 << 20);
/// A shard's admission control assumes that any request needs about this much memory. Only a call
/// that needs more reports its need in the output.
const SMALL_CALL_BYTES: usize = 16 << 10;
pub(crate) const UNKNOWN_TYPE: Error = Error::fixed(
    "ERR the value has a type that this version of Kvorum does not know; upgrade the node",
);

/// The [`Evaluator`](kvorum_node::strong::Evaluator) of every shard.
pub fn evaluate(call: &Bytes, input: CallInput<'_>) -> Evaluation {
    let keep = |outcome: Outcome| Evaluation::Keep { output: outcome.encode(), steps: 0 };
    let (envelope, program) = Envelope::open(call).unzip();
    let budget =
        if envelope.is_some_and(|envelope| envelope.is_contended) { CONTENDED } else { SHARD };
    let Ok(program) = Program::decode(program.as_ref().unwrap_or(call)) else {
        let why =
            "ERR the key's leader cannot decode the command; upgrade all nodes to one version";
        return keep(Outcome::Replies(vec![Error::fixed(why).into()]));
    };
    let entry = match input.current.map(decode_entry).transpose() {
        Ok(entry) => entry,
        Err(error) => return keep(Outcome::Replies(vec![error.into(); program.steps.len()])),
    };
    let mut context = Context::new(input.unix_ms, input.seed);
    context.max_value_bytes = input.max_value_bytes;
    context.default_ttl_ms = input.default_ttl_ms;
    let mut slot = Slot::new(entry, context);
    let mut tier = Tier::shard();
    tier.budget = budget;
    let replies = tier.run(&program, input.key, &mut slot, input.version);
    let outcome = replies.map(|replies| replies.map_or(Outcome::VersionDiffers, Outcome::Replies));
    let steps = budget.remaining() - tier.budget.remaining();
    let reply_bytes = budget.memory_bytes() - tier.budget.memory_bytes();
    let needed = reply_bytes
        + input.current.map_or(0, |entry| entry.value.len())
        + slot.entry().map_or(0, |entry| entry.bytes.len());
    // The reply to a committed write must not be lost. If the caller has not reserved enough memory
    // for the replies, change nothing, and report how much is needed.
    if outcome.is_ok() && envelope.is_some_and(|envelope| reply_bytes > envelope.reply_bytes) {
        return Evaluation::Keep { output: wrap_output(needed, &[]), steps };
    }
    let limit = MAX_OUTPUT_BYTES - Envelope::BYTES;
    let mut output = outcome.ok().and_then(|outcome| outcome.encode_for(envelope.is_some(), limit));
    if envelope.is_some() && needed > SMALL_CALL_BYTES {
        output = output.map(|output| wrap_output(needed, &output));
    }
    match output {
        Some(output) if slot.is_changed() => {
            let encode = |entry: Entry| {
                kvorum_record::Entry::new(entry.bytes, entry.kind.tag(), entry.expires_at_ms)
            };
            Evaluation::Change { next: slot.into_entry().map(encode), output, steps }
        }
        Some(output) => Evaluation::Keep { output, steps },
        None => Evaluation::Keep { output: Outcome::TooSlow.encode(), steps },
    }
}

pub fn decode_entry(entry: &kvorum_record::Entry) -> Result<Entry, Error> {
    let kind = Kind::from_tag(entry.tag).ok_or(UNKNOWN_TYPE)?;
    Ok(Entry::new(kind, entry.value.clone(), entry.expires_at_ms))
}
