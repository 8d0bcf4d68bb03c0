//! Idempotent imports into `causal` keyspaces. An import must be able to resend an entry after an
//! indeterminate outcome, even through another node, without creating a duplicate sibling.
//!
//! The dot of such a version does not come from a node: the actor is a hash of the value, and the
//! timestamp is the client's, identical in every attempt. All attempts are therefore one event,
//! whether the version is still present or has been replaced. A later import of the same value has
//! the same actor and a later timestamp, and replaces the earlier version. Since the values are
//! equal, the node need not have seen that version.

use kvorum_cluster::{MAX_DRIFT, Now};
use kvorum_record::{ActorId, Record, StoredKey};
use kvorum_vclock::{Context as CausalContext, Dot, Timestamp};

use crate::shard::coordinator::Env;
use crate::{Copied, FailureKind, RequestError};

/// Derives the version's dot. The actor is a hash, so a client cannot impersonate a process and
/// replace its writes.
pub(super) fn name(
    now: Now,
    value: &[u8],
    expires_at_ms: Option<u64>,
    Copied { number, at_ms }: Copied,
) -> Result<Dot<ActorId>, RequestError> {
    // Replicas would reject this timestamp.
    if at_ms > now.unix_ms.saturating_add(MAX_DRIFT.as_millis() as u64) {
        let ahead = (at_ms - now.unix_ms) / 1000;
        let message = format!(
            "the client's clock is {ahead} s ahead of this node's; correct the client's clock"
        );
        return Err(RequestError::new(FailureKind::Invalid, message));
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"kvorum copy").update(&number.to_be_bytes());
    // 0 is never a real expiry time.
    hasher.update(&expires_at_ms.unwrap_or(0).to_be_bytes()).update(value);
    let mut actor = [0; 8];
    actor.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    Ok(Dot { time: Timestamp::from_parts(at_ms, 0), actor: ActorId(u64::from_be_bytes(actor)) })
}

/// Rejects a version whose time may be closed: it would be acknowledged, and then ignored by the
/// other replicas.
pub(super) fn check_age(
    env: &Env<'_>,
    key: &StoredKey,
    stored: Option<&Record>,
    name: Dot<ActorId>,
) -> Result<(), RequestError> {
    let rules = env.store.rules_for(env.cx, key);
    let closed_ms = if env.cx.holds(key.partition()) && !rules.is_incomplete {
        rules.marks.closed
    } else {
        env.store.closed_ms(env.cx, key.partition())
    };
    if closed_ms == 0 || name.time.millis() > closed_ms || absorbed(stored, name).is_some() {
        return Ok(());
    }
    let age = env.cx.now().unix_ms.saturating_sub(name.time.millis()) / 1000;
    let message = format!(
        "the entry's import time is {age} s old, which is beyond the garbage collection grace \
         period (--gc-grace); check the client's clock, and import the entry again"
    );
    Err(RequestError::new(FailureKind::Invalid, message))
}

/// Returns the stored record if it contains this version or has already replaced it.
pub(super) fn absorbed(stored: Option<&Record>, name: Dot<ActorId>) -> Option<Record> {
    stored
        .filter(|stored| stored.is_causal() && stored.context().get(&name.actor.0) >= name.time)
        .cloned()
}

/// Extends `context` to cover all earlier writes by the dot's actor.
pub(super) fn replace_earlier(context: &mut CausalContext<u64>, name: Dot<ActorId>) {
    let earlier = Timestamp::from_bits(name.time.to_bits().saturating_sub(1));
    context.extend([(name.actor.0, earlier)]);
}
