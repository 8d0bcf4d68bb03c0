//! Commands that manage users, tokens and the security policy, and the output that they share.

pub(crate) mod args;
mod last_admin;
pub(crate) mod policy;
mod status;
pub(crate) mod token;
pub(crate) mod user;

use kvorum_cli::{Failure, one_line};
use kvorum_client::SecurityChange;

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

/// Prints the result of a change: `summary`, or all of it as JSON.
fn print_change(target: &Target, change: &SecurityChange, summary: &str) -> Result<(), Failure> {
    note_unconfirmed(&change.unconfirmed);
    if target.wants_json() { print_json(change) } else { print(one_line(summary) + "\n") }
}

fn note_unconfirmed(members: &[String]) {
    if !members.is_empty() {
        KVCTL.complain(&format!(
            "note: not confirmed by {}; a node applies the change as soon as it reaches another \
             node",
            members.join(", ")
        ));
    }
}
