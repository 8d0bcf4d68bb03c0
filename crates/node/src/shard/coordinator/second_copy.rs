//! The rule that a write which a fallback acknowledges is on a second node too. The cluster purges
//! without a member that is down, and would drop a write that only that member's hint has.

use kvorum_cluster::Consistency;
use kvorum_quorum::{Level, Requirement};

use super::preference::{Preference, RequestedLevel};
use crate::RequestError;
use crate::shard::context::Context;

/// The quorum of a write. One that a single node could acknowledge needs two if this node is no
/// replica, because its own hint would then be the only copy.
pub(super) fn requirement(
    cx: &Context,
    preference: &Preference,
    asked: RequestedLevel,
    consistency: Option<Consistency>,
) -> Result<Requirement, RequestError> {
    let requirement = preference.requirement(asked)?;
    if preference.contains_me()
        || preference.fallback_count(consistency) == 0
        || !forbids_sole_fallback(cx, preference, &requirement)
    {
        return Ok(requirement);
    }
    // While a replica set grows from one replica, or shrinks to one, that level cannot be met.
    let two = preference.requirement(RequestedLevel { level: Some(Level::Two), ..asked });
    Ok(two.unwrap_or(requirement))
}

/// The number of fallbacks that may count towards a write's quorum.
pub(super) fn fallback_count(
    cx: &Context,
    preference: &Preference,
    requirement: &Requirement,
    consistency: Option<Consistency>,
) -> usize {
    if forbids_sole_fallback(cx, preference, requirement) {
        return 0;
    }
    preference.fallback_count(consistency)
}

/// Whether one fallback could meet the quorum, but must not.
fn forbids_sole_fallback(cx: &Context, preference: &Preference, requirement: &Requirement) -> bool {
    requirement.minimum() == 1 && preference.len() > 1 && cx.view().catalog.absence().pairs_hints
}
