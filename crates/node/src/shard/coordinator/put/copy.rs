//! Values that stand in a `causal` key once, however often they are written: an import must be free
//! to write a pair again when nobody can tell what became of it, and through another node.
//!
//! Such a version has a name that no node gives it: its actor follows from the value, and its time
//! is the client's, the same in each attempt. So all attempts are one event, which merges into
//! whatever is there, or was replaced. A later import of the same value is the same actor at a
//! later time, and replaces the earlier version. That one is the same value, so a node need not
//! have seen it to replace it.

use kvorum_vclock::{Context, Dot, Timestamp};

use crate::cluster::fitness::MAX_DRIFT;
use crate::{ActorId, Copied, Failure, FailureKind, Now, Record};

/// The version's name. The actor cannot be chosen: nobody can write in the name of a process, and
/// replace what that wrote.
pub(super) fn name(
    now: Now,
    value: &[u8],
    expires_at_ms: Option<u64>,
    Copied { number, at_ms }: Copied,
) -> Result<Dot<ActorId>, Failure> {
    // Replicas would refuse it.
    if at_ms > now.unix_ms.saturating_add(MAX_DRIFT.as_millis() as u64) {
        let ahead = (at_ms - now.unix_ms) / 1000;
        let message = format!("the client's clock is {ahead} s ahead of this node's; set it right");
        return Err(Failure::new(FailureKind::Invalid, message));
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"kvorum copy").update(&number.to_be_bytes());
    // No value ends at 0.
    hasher.update(&expires_at_ms.unwrap_or(0).to_be_bytes()).update(value);
    let mut actor = [0; 8];
    actor.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    Ok(Dot { time: Timestamp::from_parts(at_ms, 0), actor: ActorId(u64::from_be_bytes(actor)) })
}

/// The stored record, if the version is in it, or was and has been replaced.
pub(super) fn absorbed(stored: Option<&Record>, name: Dot<ActorId>) -> Option<Record> {
    stored
        .filter(|stored| stored.is_causal() && stored.context().get(&name.actor.0) >= name.time)
        .cloned()
}

/// Has a write replace what its actor wrote before.
pub(super) fn replace_earlier(context: &mut Context<u64>, name: Dot<ActorId>) {
    let earlier = Timestamp::from_bits(name.time.to_bits().saturating_sub(1));
    context.extend([(name.actor.0, earlier)]);
}
