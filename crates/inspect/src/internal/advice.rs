//! Advice in errors that depends on the command, or on where it runs.

use kvorum_client::{Error, Unanswered};

/// The advice of a command that asks every member.
pub(super) fn for_unanswered(members: &[Unanswered]) -> &'static str {
    if members.iter().any(is_out_of_reach) {
        "nodes relay this command only to members that they reach, and not during an upgrade: see \
         kvctl status, or run kvctl where the advertised addresses can be reached"
    } else {
        "see kvctl status, and try again"
    }
}

/// Whether the cluster reaches a member and kvctl does not, as in another node's container.
pub fn is_out_of_reach(member: &Unanswered) -> bool {
    let error = &member.error;
    member.is_live() && matches!(error, Error::Connect { .. }) && !error.is_tls_failure()
}
