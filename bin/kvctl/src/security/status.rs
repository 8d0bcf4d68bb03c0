//! `kvctl security status`.

use kvorum_cli::Failure;
use kvorum_client::Unanswered;
use kvorum_inspect::internal::security::status::{require_live, text};

use crate::KVCTL;
use crate::output::{print, print_json, quoted};
use crate::target::Target;

pub(super) async fn run(target: &Target) -> Result<(), Failure> {
    let status = target.client.security_status().await;
    let status = status.map_err(|error| Failure::of("get the security status", &error))?;
    for Unanswered { name, state, error } in &status.unanswered {
        let name = quoted(name.as_bytes());
        KVCTL.complain(&format!("note: {name}, which is {state}, is not shown: {error}"));
    }
    if target.wants_json() { print_json(&status) } else { print(text(&status)) }?;
    require_live(&status)
}
