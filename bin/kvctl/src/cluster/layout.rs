//! `kvctl layout`: replica placement, rebalancing progress, and plans for changes.

use std::time::Instant;

use clap::builder::NonEmptyStringValueParser;
use clap::{Command, Subcommand};
use kvorum_cli::{Failure, ProgressLine};
use kvorum_client::{Error, Layout, LayoutReport, NodeChange, NodeChangeOptions};
use kvorum_inspect::internal::cluster::layout::{progress, rate_text, text, wait_failure};

use crate::KVCTL;
use crate::args::parse_rate;
use crate::cluster::centres::majority_warning;
use crate::cluster::node::ChangeCommand;
use crate::output::{print, print_json};
use crate::target::Target;

/// The action of `layout replicate`, for error messages.
const REPLICATE: &str = "change the replication";

#[derive(Debug, Subcommand)]
pub(crate) enum LayoutCommand {
    /// Show replica placement and rebalancing progress
    #[command(after_help = "Examples:
  kvctl layout show
  kvctl layout show --watch                    wait for rebalancing to finish
  kvctl layout show -o json | jq '.moves | length'")]
    Show {
        /// Wait for rebalancing to finish, and show progress
        #[arg(long)]
        watch: bool,
    },
    /// Show what a change would do to data and load, without applying it
    #[command(after_help = "Examples:
  kvctl layout plan add n4
  kvctl layout plan remove --lost n3
  kvctl layout plan replicate 5

If the change would be rejected, the plan fails with the same exit code.")]
    #[command(mut_subcommands = with_plan_examples)]
    Plan {
        #[command(subcommand)]
        change: PlannedChange,
    },
    /// Set the transfer rate for rebalancing
    #[command(after_help = "Examples:
  kvctl layout rate 16MiB
  kvctl layout rate auto                       use the spare capacity

The rate is stored in the cluster, so it also applies to nodes that join later.
A node started with --transfer-rate uses that until the next `layout rate`.")]
    Rate {
        /// Bytes per second that each node may receive, or `auto`
        #[arg(value_name = "SIZE", value_parser = parse_rate)]
        rate: u64,
    },
    /// Choose the data centre whose replicas lead
    #[command(after_help = "Examples:
  kvctl layout leaders dc1                     where the writers are
  kvctl layout leaders any                     spread over all data centres

No data moves. If that data centre fails, the others lead until it returns.")]
    Leaders {
        /// A data centre, or `any`
        #[arg(value_name = "CENTRE|any", value_parser = NonEmptyStringValueParser::new())]
        centre: String,
    },
    /// Change the replication factor
    #[command(after_help = "Examples:
  kvctl layout replicate 5
  kvctl layout replicate dc1=3,dc2=2
  kvctl layout replicate 2 --force             lowering it requires --force

Keyspaces with their own replication keep it; see kvctl keyspace alter --help.")]
    Replicate {
        /// Replication factor: one for all data centres, or one per data centre
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Proceed even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
        /// Wait for rebalancing to finish
        #[arg(long)]
        wait: bool,
    },
}

/// The changes that `layout plan` accepts.
#[derive(Debug, Subcommand)]
pub(crate) enum PlannedChange {
    #[command(flatten)]
    Node(ChangeCommand),
    /// Change the replication factor
    Replicate {
        /// Replication factor: one for all data centres, or one per data centre
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Proceed even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
}

/// Replaces the examples that a planned change shares with `kvctl node`, which would apply it.
fn with_plan_examples(change: Command) -> Command {
    let name = change.get_name();
    let (arguments, parent) = match name {
        "add" => ("n4 --weight 2", "node"),
        "leave" => ("n4 n5", "node"),
        "remove" => ("--lost n3", "node"),
        "replace" => ("n3 n7", "node"),
        "set" => ("n1 --weight 4", "node"),
        "replicate" => ("dc1=3,dc2=2", "layout"),
        _ => return change,
    };
    let help = format!(
        "Examples:
  kvctl layout plan {name} {arguments}

This changes nothing. To apply the change, see `kvctl {parent} {name} --help`."
    );
    change.after_help(help)
}

pub(crate) async fn run(target: &Target, command: LayoutCommand) -> Result<(), Failure> {
    match command {
        LayoutCommand::Show { watch } => {
            let mut layout = fetch(target).await?;
            if watch {
                // Each call starts at the next endpoint. Query all of them, because some may not
                // have seen the latest change yet.
                for _ in 1..target.endpoints.split(',').count() {
                    layout = fetch(target)
                        .await
                        .ok()
                        .filter(|it| it.epoch > layout.epoch)
                        .unwrap_or(layout);
                }
                layout = wait(target, layout).await?;
            }
            show(target, layout).await
        }
        LayoutCommand::Plan { change } => plan(target, change).await,
        LayoutCommand::Leaders { centre } => {
            let centre = Some(centre.as_str()).filter(|centre| *centre != "any");
            let changed = target.client.set_leading_centre(centre).await;
            show(target, changed.map_err(|error| Failure::of("choose the leaders", &error))?).await
        }
        LayoutCommand::Rate { rate } => set_rate(target, rate).await,
        LayoutCommand::Replicate { replication, force, wait } => {
            let options = NodeChangeOptions::new().force(force);
            change(target, NodeChange::Replicate(replication), options, REPLICATE, wait).await
        }
    }
}

async fn plan(target: &Target, planned: PlannedChange) -> Result<(), Failure> {
    let (action, options, change): (_, _, NodeChange) = match planned {
        PlannedChange::Node(command) => (command.action(), command.options(), command.into()),
        PlannedChange::Replicate { replication, force } => {
            let options = NodeChangeOptions::new().force(force);
            (REPLICATE.to_owned(), options, NodeChange::Replicate(replication))
        }
    };
    let verdict = target.client.forecast(change.clone(), options).await;
    // An operator who considers --force needs to see what it would do.
    let report = match &verdict {
        Ok(report) => Some(report.clone()),
        Err(Error::Invalid { .. }) if !target.wants_json() => {
            target.client.forecast(change.clone(), options.force(true)).await.ok()
        }
        Err(_) => None,
    };
    if let Some(report) = report {
        print_report(target, report).await?;
    }
    verdict.map(drop).map_err(|error| Failure::of(&action, &error))
}

async fn set_rate(target: &Target, rate: u64) -> Result<(), Failure> {
    let changed = target.client.set_transfer_rate(rate).await;
    changed.map_err(|error| Failure::of("set the transfer rate", &error))?;
    if target.wants_json() {
        print_json(&serde_json::json!({ "bytes_per_second": rate }))
    } else {
        print(rate_text(rate))
    }
}

/// Applies a layout change, and optionally waits for rebalancing to finish.
pub(crate) async fn change(
    target: &Target,
    change: NodeChange,
    options: NodeChangeOptions,
    action: &str,
    waits: bool,
) -> Result<(), Failure> {
    let changed = target.client.change_nodes_with(change, options).await;
    let mut layout = changed.map_err(|error| Failure::of(action, &error))?;
    if waits {
        layout = wait(target, layout).await?;
    }
    show(target, layout).await
}

async fn fetch(target: &Target) -> Result<Layout, Failure> {
    target.client.layout().await.map_err(|error| Failure::of("show the layout", &error))
}

/// Waits for rebalancing to finish, and shows its progress and warnings.
async fn wait(target: &Target, layout: Layout) -> Result<Layout, Failure> {
    let line = ProgressLine::new(KVCTL, None);
    let start = Instant::now();
    let mut total = 0;
    let mut printed = Vec::new();
    let show = |layout: &Layout, is_stuck| {
        // A warning that clears and recurs is printed again.
        for warning in layout.warnings.iter().filter(|it| !printed.contains(*it)) {
            line.complain(warning);
        }
        printed.clone_from(&layout.warnings);
        total = total.max(layout.moves.len());
        if is_stuck {
            line.say(|| format!("stuck, with {} of {total} replicas to move", layout.moves.len()));
        } else {
            line.say(|| progress(layout, total, start.elapsed()));
        }
    };
    let settled = target.client.wait_for_rebalance(layout, show).await;
    line.clear();
    settled.map_err(wait_failure)
}

async fn show(target: &Target, layout: Layout) -> Result<(), Failure> {
    print_report(target, target.client.layout_report(layout).await).await
}

async fn print_report(target: &Target, mut report: LayoutReport) -> Result<(), Failure> {
    let warning = majority_warning(target, &report.layout).await;
    report.layout.warnings.extend(warning);
    if target.wants_json() {
        return print_json(&report);
    }
    print(text(&report.layout, &report.workload, report.estimate.as_ref()))
}
