//! `kvctl token`, and how a new token is printed.

use std::io::IsTerminal as _;

use kvorum_cli::Failure;
use kvorum_client::IssuedToken;
use kvorum_inspect::internal::security::last_admin::Loss;
use kvorum_inspect::internal::security::user::{
    issued_as_json, issued_note, token_table, tokens_as_json,
};
use kvorum_inspect::internal::wording::amended;

use super::args::TokenCommand;
use super::last_admin;
use super::{note_unconfirmed, print_change};
use crate::KVCTL;
use crate::output::private::protect_stdout;
use crate::output::{print, print_json, quoted};
use crate::target::Target;

pub(crate) async fn run(target: &Target, command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Create { user, ttl } => {
            protect_stdout()?;
            let action = format!("create a token for {}", quoted(user.as_bytes()));
            let issued = target.client.create_token(&user, ttl).await;
            print_issued(target, &issued.map_err(|error| Failure::of(&action, &error))?)
        }
        TokenCommand::List { user } => {
            let users = match user {
                Some(name) => target.client.user(&name).await.map(|user| vec![user]),
                None => target.client.users().await,
            };
            let users = users.map_err(|error| Failure::of("list the tokens", &error))?;
            if target.wants_json() {
                print_json(&tokens_as_json(&users))
            } else {
                print(token_table(&users))
            }
        }
        TokenCommand::Revoke { id, yes } => {
            // Of a whole token, only the id is sent and shown.
            let id = id.split('_').nth(1).unwrap_or(&id).trim();
            last_admin::confirm(target, Loss::Token(id), yes).await?;
            let change = target.client.revoke_token(id).await;
            let change = change.map_err(|error| Failure::of("revoke the token", &error))?;
            let owner = change.user.as_ref().map(|user| format!(" of {}", user.name));
            print_change(target, &change, &format!("revoked {id}{}", owner.unwrap_or_default()))
        }
    }
}

/// Prints only the token on standard output, so that it can be redirected to a file. Call
/// [`protect_stdout`] before the token is created, so that a refusal leaves none behind.
pub(super) fn print_issued(target: &Target, issued: &IssuedToken) -> Result<(), Failure> {
    let IssuedToken { token, user, unconfirmed, .. } = issued;
    note_unconfirmed(unconfirmed);
    let printed = if target.wants_json() {
        print_json(&issued_as_json(issued))
    } else {
        if std::io::stdout().is_terminal() {
            KVCTL.complain(&issued_note(issued));
        }
        print(format!("{}\n", token.expose()))
    };
    let advice = format!("the token is lost: run kvctl token create {}", user.name);
    printed.map_err(|failure| amended(failure, |message| format!("{message}; {advice}")))
}
