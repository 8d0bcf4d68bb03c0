//! `kvctl cluster`: what the nodes have agreed on, and going on when most of those that decide are
//! lost.

use clap::{Args, Subcommand};
use kvorum_cli::Failure;
use kvorum_client::ClusterState;

use crate::output::{Align, Cell, Table, print, print_json};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show what the nodes have agreed on, and who decides
    #[command(after_help = "Examples:
  kvctl cluster show
  kvctl cluster show -o json | jq '.members[] | select(.voter) | .name'

VERSION is the state that a member knows; it rises with every change. A member
whose PROTOCOL is lower than that of others keeps the cluster from using a newer
one: upgrade it.")]
    Show,
    /// Go on when most of the voters are lost for good
    #[command(after_help = "Examples:
  kvctl cluster recover                        says whether it is needed, and what it costs
  kvctl -e n3:7400 cluster recover --force     n3 goes on from what it knows

Reads and writes do not need this: it is about changes of keyspaces, which most of
the voters must agree on. Start the missing nodes first, if you can. Choose the
node with the highest VERSION: what only the lost voters knew is lost.")]
    Recover(RecoverArgs),
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Do it, whatever it costs
    #[arg(long)]
    force: bool,
}

pub(crate) async fn run(target: &Target, command: ClusterCommand) -> Result<(), Failure> {
    let state = match command {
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

fn text(state: &ClusterState) -> String {
    let recovered = match state.recoveries {
        0 => String::new(),
        times => format!(", recovered {times} times"),
    };
    let ClusterState { cluster, version, protocol, answered_by, .. } = state;
    let head = if cluster.is_empty() {
        format!("{answered_by} belongs to no cluster yet\n")
    } else {
        format!(
            "cluster {cluster}, version {version}, protocol {protocol}{recovered}, as \
             {answered_by} knows it\n"
        )
    };
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("VOTES", Align::Left),
        ("VERSION", Align::Right),
        ("PROTOCOL", Align::Right),
    ]);
    let number = |number: Option<String>| number.unwrap_or_else(|| "?".to_owned());
    for member in &state.members {
        table.row([
            Cell::from(&member.name),
            Cell::from(&member.state),
            Cell::from(if member.is_voter { "yes" } else { "no" }),
            Cell::from(number(member.version.map(|it| it.to_string()))),
            Cell::from(number(member.protocol.map(|it| it.to_string()))),
        ]);
    }
    let why = state.undecidable.iter();
    let why = why.map(|why| format!("keyspaces cannot be changed: {why}\n"));
    format!("{head}{}{}", table.render(false), why.collect::<String>())
}
