//! `kvctl user` and `kvctl whoami`.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Error, LimitChange, NewUser, Rights, SecurityChange, User};
use kvorum_inspect::internal::security::last_admin::Loss;
use kvorum_inspect::internal::security::user::{details, failure, identity_text, limits, table};
use kvorum_inspect::internal::wording::amended;

use super::args::{RightsArgs, UserCommand};
use super::last_admin;
use super::print_change;
use super::token::print_issued;
use crate::KVCTL;
use crate::output::private::protect_stdout;
use crate::output::{ask, print, print_json, quoted};
use crate::target::Target;

pub(crate) async fn run(target: &Target, command: UserCommand) -> Result<(), Failure> {
    let client = &target.client;
    match command {
        UserCommand::Create { name, rights, ttl } => {
            let mut new = NewUser::new(name, rights.into());
            new.token_ttl = ttl;
            create(target, &new).await
        }
        UserCommand::List => {
            let users = client.users().await;
            let users = users.map_err(|error| Failure::of("list the users", &error))?;
            if target.wants_json() {
                print_json(&serde_json::json!({ "users": users }))
            } else {
                print(table(&users))
            }
        }
        UserCommand::Show { name } => {
            let user = client.user(&name).await.map_err(|error| failure("show", &name, &error))?;
            if target.wants_json() { print_json(&user) } else { print(details(&user)) }
        }
        UserCommand::Grant { name, rights } => {
            let change = client.grant_rights(&name, &some_rights(rights)?).await;
            print_rights(target, &change.map_err(|it| failure("grant rights to", &name, &it))?)
        }
        UserCommand::Revoke { name, rights, yes } => {
            let rights = some_rights(rights)?;
            if rights.admin {
                last_admin::confirm(target, Loss::Admin(&name), yes).await?;
            }
            let change = client.revoke_rights(&name, &rights).await;
            print_rights(target, &change.map_err(|it| failure("revoke rights of", &name, &it))?)
        }
        UserCommand::Drop { name, yes } => {
            last_admin::warn(target, Loss::Admin(&name)).await;
            let question = format!("drop user {} and its tokens?", quoted(name.as_bytes()));
            ask::require(target, yes, question, "nothing was dropped").await?;
            let change = client.drop_user(&name).await.map_err(|it| failure("drop", &name, &it))?;
            print_change(target, &change, &format!("dropped {name}"))
        }
        UserCommand::Limit { name, requests, bytes } => {
            let mut change = LimitChange::default();
            change.requests_per_second = requests.map(|limit| limit.0);
            change.bytes_per_second = bytes.map(|limit| limit.0);
            let change = client.limit_user(&name, change).await;
            let change = change.map_err(|error| failure("limit", &name, &error))?;
            let now = limits(change.user.as_ref().map_or_default(|user| user.limits));
            print_change(target, &change, &format!("limits of {name}: {now}"))
        }
    }
}

pub(crate) async fn who_am_i(target: &Target) -> Result<(), Failure> {
    let identity = target.client.who_am_i().await;
    let identity = identity.map_err(|error| Failure::of("identify the user", &error))?;
    if target.wants_json() {
        return print_json(&identity);
    }
    print(identity_text(identity))
}

async fn create(target: &Target, new: &NewUser) -> Result<(), Failure> {
    protect_stdout()?;
    let name = &new.name;
    let issued = target.client.create_user(new).await.map_err(|error| {
        let failure = failure("create", name, &error);
        if matches!(error, Error::Indeterminate { .. }) {
            amended(failure, |it| format!("{it}; if it exists, run kvctl token create {name}"))
        } else {
            failure
        }
    })?;
    if new.rights.is_empty() {
        KVCTL.complain(&format!("note: {name} has no rights yet; see kvctl user grant --help"));
    }
    print_issued(target, &issued)
}

fn some_rights(args: RightsArgs) -> Result<Rights, Failure> {
    let message = "name at least one right: --read, --write, --manage, --monitor or --admin";
    let rights = Some(Rights::from(args)).filter(|rights| !rights.is_empty());
    rights.ok_or_else(|| Failure::new(Exit::Usage, message))
}

fn print_rights(target: &Target, change: &SecurityChange) -> Result<(), Failure> {
    let summary = |user: &User| format!("rights of {}: {}", user.name, user.rights);
    print_change(target, change, &change.user.as_ref().map_or_default(summary))
}
