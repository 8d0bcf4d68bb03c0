//! `kvctl security`: changes to the policy. The status is in `status.rs`.

use kvorum_cli::Failure;
use kvorum_inspect::internal::security::status::audited;

use super::args::{SecurityCommand, Switch};
use super::{print_change, status};
use crate::output::{ask, quoted};
use crate::target::Target;

pub(crate) async fn run(target: &Target, command: SecurityCommand) -> Result<(), Failure> {
    let client = &target.client;
    match command {
        SecurityCommand::Status => status::run(target).await,
        SecurityCommand::Require { force } => {
            let change = client.require_security(force).await;
            let change = change.map_err(|error| Failure::of("require TLS and tokens", &error))?;
            print_change(target, &change, "clients now need TLS and a token")
        }
        SecurityCommand::Relax { tls_only, yes } => {
            let (question, summary) = if tls_only {
                ("accept clients without TLS?", "TLS is now optional for clients")
            } else {
                (
                    "give all rights to everyone who can reach a node?",
                    "TLS is now optional for clients, and anonymous clients have all rights",
                )
            };
            ask::require(target, yes, question.into(), "nothing was changed").await?;
            let change = client.relax_security(tls_only).await;
            print_change(target, &change.map_err(|it| Failure::of("relax security", &it))?, summary)
        }
        SecurityCommand::Audit { keyspaces, switch } => {
            let action = format!("change the auditing of {}", quoted(keyspaces.as_bytes()));
            let change = match switch {
                Switch::On => client.set_audit(&keyspaces, true).await,
                Switch::Writes => client.audit_writes(&keyspaces).await,
                Switch::Off => client.set_audit(&keyspaces, false).await,
            };
            let change = change.map_err(|error| Failure::of(&action, &error))?;
            let summary = format!("audited keyspaces: {}", audited(&change.policy));
            print_change(target, &change, &summary)
        }
    }
}
