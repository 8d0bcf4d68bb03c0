//! `kvctl keyspace`: keyspace operations.

mod args;
mod convert;
mod phases;
mod ranges;
mod replicate;

use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::{Keyspace, Keyspaces};
use kvorum_inspect::internal::keyspace::replication::shared_note;
use kvorum_inspect::internal::keyspace::{failure, lines, table, truncated};

use self::args::{AlterArgs, CreateArgs};
use crate::KVCTL;
use crate::cluster::centres::warn_of_majority;
use crate::output::{ask, print, print_json, quoted};
use crate::target::Target;

pub(crate) use args::KeyspaceCommand;

pub(crate) async fn run(target: &Target, command: KeyspaceCommand) -> Result<(), Failure> {
    match command {
        KeyspaceCommand::Create(args) => create(target, args).await,
        KeyspaceCommand::List { names } => {
            let all = list(target).await?;
            // The keyspace `default` always exists.
            if !all.keyspaces.iter().any(|keyspace| keyspace.name == "default") {
                KVCTL.complain("note: keyspaces on which this user has no right are hidden");
            }
            if names && target.wants_json() {
                return print_json(&all.keyspaces.iter().map(|it| &it.name).collect::<Vec<_>>());
            }
            if names {
                let names: String =
                    all.keyspaces.iter().map(|it| format!("{}\n", one_line(&it.name))).collect();
                return print(names.as_bytes());
            }
            if target.wants_json() {
                print_json(&all)
            } else {
                print(table(&all.keyspaces).as_bytes())
            }
        }
        KeyspaceCommand::Show { name } => {
            let found = list(target).await?.keyspaces.into_iter().find(|it| it.name == name);
            let missing = || {
                let message = format!(
                    "there is no keyspace {}; see kvctl keyspace list",
                    quoted(name.as_bytes())
                );
                Failure::new(Exit::Nothing, message)
            };
            print_one(target, found.ok_or_else(missing)?)
        }
        KeyspaceCommand::Ranges { name } => ranges::run(target, &name).await,
        KeyspaceCommand::Split(args) => ranges::split(target, args).await,
        KeyspaceCommand::Merge(args) => ranges::merge(target, args).await,
        KeyspaceCommand::Cancel { name, key } => ranges::cancel(target, &name, key).await,
        KeyspaceCommand::Unpin { name, keys, .. } => ranges::unpin(target, &name, keys).await,
        KeyspaceCommand::Alter(args) => alter(target, args).await,
        KeyspaceCommand::Convert(args) => convert::run(target, args).await,
        KeyspaceCommand::Truncate(args) => truncate(target, &args.name, args.yes).await,
        KeyspaceCommand::Drop(drop) => {
            let question =
                format!("drop keyspace {} and all its data?", quoted(drop.name.as_bytes()));
            ask::require(target, drop.yes, question, "nothing was dropped").await?;
            let dropped = target.client.drop_keyspace(&drop.name).await;
            dropped.map_err(|error| failure("drop", &drop.name, &error))?;
            if target.wants_json() {
                print_json(&serde_json::json!({ "dropped": drop.name }))
            } else {
                print(format!("dropped {}\n", one_line(&drop.name)).as_bytes())
            }
        }
    }
}

async fn create(target: &Target, args: CreateArgs) -> Result<(), Failure> {
    let name = args.name.clone();
    let names_replication = args.replication.is_some();
    let made = target.client.admin().create_keyspace(&args.into_keyspace()).await;
    let made = made.map_err(|error| failure("create", &name, &error))?;
    if names_replication && !made.has_own_replication() {
        KVCTL.complain(&shared_note(&quoted(name.as_bytes()), &made));
    }
    warn_of_majority(target, &made).await;
    print_one(target, made)
}

/// The replication changes first, because the other settings may need its replicas.
async fn alter(target: &Target, args: AlterArgs) -> Result<(), Failure> {
    let replicated = match &args.settings.replication {
        Some(replication) => Some(replicate::run(target, &args, replication).await?),
        None => None,
    };
    let is_sloppy = args.settings.sloppy;
    let alteration = args.settings.into_alteration();
    if let Some(keyspace) = replicated
        && alteration.is_empty()
    {
        return print_one(target, keyspace);
    }
    let altered = target.client.admin().alter_keyspace(&args.name, &alteration).await;
    let altered = altered.map_err(|error| failure("alter", &args.name, &error))?;
    if is_sloppy && altered.consistency.is_none() {
        let message = "an older node has not recorded --sloppy, which would end with the upgrade; \
                       upgrade all nodes, and then repeat this command";
        return Err(Failure::new(Exit::Refused, message));
    }
    print_one(target, altered)
}

async fn truncate(target: &Target, name: &str, is_confirmed: bool) -> Result<(), Failure> {
    let question = format!("remove all keys of keyspace {}?", quoted(name.as_bytes()));
    ask::require(target, is_confirmed, question, "nothing was truncated").await?;
    let action = format!("truncate keyspace {}", quoted(name.as_bytes()));
    let done = target.client.truncate_keyspaces([name]).await;
    let unconfirmed = done.map_err(|error| Failure::of(&action, &error))?.unconfirmed;
    if target.wants_json() {
        return print_json(&serde_json::json!({ "truncated": name, "unconfirmed": unconfirmed }));
    }
    print(truncated(name, &unconfirmed))
}

async fn list(target: &Target) -> Result<Keyspaces, Failure> {
    let all = target.client.admin().keyspaces().await;
    all.map_err(|error| Failure::of("list the keyspaces", &error))
}

fn print_one(target: &Target, keyspace: Keyspace) -> Result<(), Failure> {
    if target.wants_json() { print_json(&keyspace) } else { print(lines(&keyspace).as_bytes()) }
}
