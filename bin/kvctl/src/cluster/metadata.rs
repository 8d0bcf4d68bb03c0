//! `kvctl cluster`: the cluster metadata, and recovery from loss of the metadata quorum.

use clap::{Args, Subcommand};
use kvorum_cli::{Exit, Failure};
use kvorum_inspect::internal::cluster::metadata::text;

use super::upgrade::{self, UpgradeCommand};
use crate::KVCTL;
use crate::output::{ask, print, print_json};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the cluster metadata and the voters
    #[command(after_help = "Examples:
  kvctl cluster show
  kvctl cluster show -o json | jq '.members[] | select(.voter) | .name'

VERSION is the metadata version that a member has; every change increments it. A
member with a lower PROTOCOL than the others prevents the cluster from using the
newer protocol: upgrade it.")]
    Show,
    /// Recover after a majority of the voters is permanently lost
    #[command(after_help = "Examples:
  kvctl cluster recover                        check the need and the risk
  kvctl -e n3:7400 cluster recover --force     recover from n3's metadata

Reads and writes work without this. It is needed for metadata changes, such as
keyspace changes, which require a majority of the voters. Restart the missing
nodes first, if you can. Otherwise run it on the node with the highest VERSION:
changes that only the lost voters had are lost.")]
    Recover(RecoverArgs),
    /// Let partitions without a complete copy go on with what is left
    #[command(after_help = "Examples:
  kvctl health                                 says what is lost
  kvctl cluster accept-data-loss

If all replicas of a partition have corrupt blocks or return with empty data
directories, it rejects requests. If a volume was only not mounted, restart its
node on the old directory instead. The keys of a corrupt block vanish, or revert
to older values. Afterwards, kvctl restore --missing refills the partitions.
It also accepts a move or a transaction of which a rollback has left one side.")]
    AcceptDataLoss {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Keep an upgrade reversible until you commit to it
    #[command(after_help = "Examples:
  kvctl cluster upgrade hold       before the last node is upgraded
  kvctl cluster upgrade finish     once the new version has proved itself")]
    Upgrade {
        #[command(subcommand)]
        command: UpgradeCommand,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Perform the recovery, even though metadata changes may be lost
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(target: &Target, command: ClusterCommand) -> Result<(), Failure> {
    let state = match command {
        ClusterCommand::Upgrade { command } => return upgrade::run(target, command).await,
        ClusterCommand::AcceptDataLoss { yes } => return accept_data_loss(target, yes).await,
        ClusterCommand::Show => {
            let state = target.client.cluster_state().await;
            state.map_err(|error| Failure::of("show the cluster", &error))?
        }
        ClusterCommand::Recover(RecoverArgs { force }) => {
            let state = target.client.recover_cluster(force).await;
            state.map_err(|error| Failure::of("recover the cluster", &error))?
        }
    };
    if target.wants_json() { print_json(&state) } else { print(text(&state).as_bytes()) }
}

async fn accept_data_loss(target: &Target, is_confirmed: bool) -> Result<(), Failure> {
    let failure = |error| Failure::of("accept the data loss", &error);
    let health = target.client.admin().health().await.map_err(failure)?;
    if health.problems.iter().all(|problem| problem.kind != "data_lost") {
        let message = format!("no partition has lost its data, as seen by {}", health.answered_by);
        return Err(Failure::new(Exit::Nothing, message));
    }
    if !is_confirmed {
        let kinds = ["data_lost", "corrupt"];
        for problem in health.problems.iter().filter(|problem| kinds.contains(&&*problem.kind)) {
            KVCTL.complain(&problem.message);
        }
    }
    let question = "give up the missing data of these partitions?".to_owned();
    ask::require(target, is_confirmed, question, "the partitions still wait for their data")
        .await?;
    target.client.accept_data_loss().await.map_err(failure)?;
    if target.wants_json() {
        return print_json(&serde_json::json!({ "accepted": true }));
    }
    print("the partitions go on with the keys that are left; wait until kvctl health passes\n")
}
