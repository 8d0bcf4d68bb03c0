//! `kvctl backup` and `kvctl restore`: flags and calls around `kvorum-backup`. Only `create` and
//! `restore` get a client, so the others work when no cluster is left.

pub(crate) mod args;
mod create;
pub(crate) mod export;
mod list;
mod progress;
mod prune;
pub(crate) mod restore;
mod verify;

use kvorum_backup::{Credentials, Key, Repository, Selector, Storage, StorageOptions};
use kvorum_bulk::StopSignal;
use kvorum_cli::Failure;
use kvorum_client::Retry;
use kvorum_inspect::internal::backup::failure;

use self::args::{BackupCommand, ChoiceArgs, CredentialSource, LocationArgs};
use crate::KVCTL;
use crate::args::{Global, Output};
use crate::target::Target;

pub(crate) async fn run(mut global: Global, command: BackupCommand) -> Result<(), Failure> {
    let json = global.output == Output::Json;
    match command {
        BackupCommand::Create(args) => {
            create::run(&Target::new(global, Retry::UntilTimeout, false).await?, args).await
        }
        BackupCommand::List(args) => list::run(&args, json).await,
        BackupCommand::Verify(args) => verify::run(&args, json).await,
        BackupCommand::Prune(args) => prune::run(args, json).await,
        BackupCommand::Export(args) => {
            global.apply_context()?;
            export::run(args, &global.keyspace, json).await
        }
    }
}

impl LocationArgs {
    /// Opens the location for a new backup, which creates a missing directory.
    fn open(&self) -> Result<Repository, Failure> {
        Ok(Repository::new(self.storage()?, self.key()?))
    }

    async fn open_existing(&self) -> Result<Repository, Failure> {
        let (storage, key) = (self.storage()?, self.key()?);
        storage.require_existing().await.map_err(|error| failure::of_storage(&error))?;
        Ok(Repository::new(storage, key))
    }

    fn storage(&self) -> Result<Storage, Failure> {
        let mut options = StorageOptions::default();
        options.endpoint.clone_from(&self.s3_endpoint);
        options.region.clone_from(&self.s3_region);
        options.ca_file.clone_from(&self.s3_ca);
        options.credentials = match self.s3_credentials {
            CredentialSource::Auto => Credentials::Auto,
            CredentialSource::Instance => Credentials::Instance,
        };
        let storage = self.location.parse().and_then(|it| Storage::open(&it, &options));
        storage.map_err(|error| failure::of_storage(&error))
    }

    fn key(&self) -> Result<Option<Key>, Failure> {
        self.key_file.as_deref().map(Key::from_file).transpose().map_err(failure::of)
    }
}

impl ChoiceArgs {
    fn selector(&self) -> Option<Selector> {
        self.backup.map(Selector::Id).or(self.at.map(Selector::At))
    }

    fn selector_or_latest(&self) -> Selector {
        self.selector().unwrap_or(Selector::Latest)
    }
}

/// Runs work that can be dropped at any point, until a signal arrives. `state` tells the user what
/// that leaves behind.
async fn unless_stopped<T>(
    stop: &mut StopSignal,
    state: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        result = work => result,
        () = stop.requested() => Err(Failure::other(format!("stopped; {state}"))),
    }
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        KVCTL.complain(&format!("warning: {warning}"));
    }
}
