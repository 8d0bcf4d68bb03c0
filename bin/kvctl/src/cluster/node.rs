//! `kvctl node`: listing nodes, changing their place in the layout, and stopping them.

use clap::{ArgGroup, Subcommand};
use kvorum_cli::Failure;
use kvorum_client::{NodeChange, NodeChangeOptions};

use crate::cluster::layout;
use crate::inspect::{health, members};
use crate::output::quoted;
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes, with their states, addresses and ids
    #[command(after_help = "Examples:
  kvctl node list
  kvctl node list -o json | jq -r '.nodes[] | select(.state != \"up\") | .name'

For the states, see kvctl status --help.")]
    List {
        /// Print only the names, one per line
        #[arg(long)]
        names: bool,
    },
    #[command(flatten)]
    Change(ChangeCommand),
    /// Check whether every keyspace keeps its quorums without these nodes
    #[command(after_help = "Examples:
  kvctl node ok-to-stop n2 && ssh n2 systemctl restart kvnode
  kvctl node ok-to-stop n4 n5 n6               a whole rack

Stops nothing. Exits with 0 if reads and writes at each keyspace's own levels
would still succeed, and with 1 if not. Nodes that are down, stopping, starting
or unreachable do not count towards a quorum.")]
    OkToStop {
        /// Names of the nodes that you want to stop
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum ChangeCommand {
    /// Add a node to the layout, so that it receives its share of the data
    #[command(after_help = "Examples:
  kvctl node add n4
  kvctl node add n4 --weight 2 --wait

A new node joins automatically. Use this for a node that was started with
`--join manual`, was decommissioned, or was removed and has come back. A removed
node gets its old partitions back, which recovers the writes that only it had.")]
    Add {
        /// Node name
        name: String,
        /// Share of the data, relative to other nodes [default: the weight it was started with]
        #[arg(long, value_name = "1..1000")]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
        weight: Option<u32>,
    },
    /// Decommission nodes: hand off all their data to other nodes
    #[command(after_help = "Examples:
  kvctl node leave n4 --wait && ssh n4 systemctl stop kvnode
  kvctl node leave n4 n5 n6                    together, so that less data moves

A node keeps serving until its data has been handed off. `kvctl status` then
shows it as left, and it can be stopped. If it is restarted, it rejoins, unless
--keep-out was given. `kvctl node add` adds it back at any time. A node that has
set copies aside (`kvctl history list`) leaves only with --force.")]
    Leave {
        /// Names of the nodes to decommission
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Proceed even if this reduces the number or the spread of replicas, or abandons copies
        #[arg(long)]
        force: bool,
        /// Do not rejoin after a restart, until `kvctl node add`
        #[arg(long)]
        keep_out: bool,
    },
    /// Remove nodes that are permanently lost
    #[command(after_help = "Examples:
  kvctl node remove --lost n3
  kvctl node remove --lost n3 n4               both, or neither
  kvctl node remove --lost --rack r2           all nodes in a rack

The replicas are rebuilt on other nodes from the remaining copies. Use this only
for a node that will never come back with its data: writes that only it
acknowledged are lost. To replace its machine, start the new one under the same
name, or see `kvctl node replace`. If the node does come back, it stays out of
the layout and keeps its data until `kvctl node add`.

Stop the node first. A partitioned node does not learn that it was removed, and
serves stale values for reads that need no other replica.")]
    Remove {
        /// Names of the nodes to remove
        #[arg(required_unless_present = "rack", value_name = "NAME")]
        names: Vec<String>,
        /// Remove all nodes in this rack
        #[arg(long, conflicts_with = "names")]
        rack: Option<String>,
        /// Data centre of the rack, if several have one of that name
        #[arg(long, requires = "rack", conflicts_with = "names")]
        dc: Option<String>,
        /// Confirm that the nodes are down and their data is lost
        #[arg(long, required = true)]
        lost: bool,
        /// Proceed even if some partitions have no other replica; they restart empty
        #[arg(long)]
        force: bool,
    },
    /// Move all replicas of one node to another node
    #[command(after_help = "Examples:
  kvnode run --name n7 --join manual --seeds ...    on the new machine
  kvctl node replace n3 n7 --wait                   then n3 can be stopped
  kvctl node replace n3 n7 --lost                   if n3 will never come back

No other replicas move. n3 must be up, unless --lost is given: writes that only
it acknowledged are then lost. Make sure that a lost node is stopped, and not
just partitioned. A node that has set copies aside (`kvctl history list`) is
replaced only with --force.")]
    Replace {
        /// Name of the node to replace
        old: String,
        /// Name of the replacement node
        new: String,
        /// If the old node is down, confirm that its data is lost
        #[arg(long)]
        lost: bool,
        /// Proceed even if this reduces the number or the spread of replicas, or abandons copies
        #[arg(long)]
        force: bool,
    },
    /// Change a node's weight, data centre or rack
    #[command(after_help = "Examples:
  kvctl node set n1 --weight 4
  kvctl node set n1 --rack r2 --dc paris")]
    #[command(group = ArgGroup::new("what").multiple(true).required(true))]
    Set {
        /// Node name
        name: String,
        /// Share of the data, relative to other nodes
        #[arg(long, value_name = "0..1000", group = "what")]
        #[arg(value_parser = clap::value_parser!(u32).range(..=1000))]
        weight: Option<u32>,
        /// Data centre of the node
        #[arg(long, group = "what")]
        dc: Option<String>,
        /// Rack of the node
        #[arg(long, group = "what")]
        rack: Option<String>,
        /// Proceed even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
}

impl ChangeCommand {
    pub(crate) fn options(&self) -> NodeChangeOptions {
        let options = NodeChangeOptions::new();
        match *self {
            Self::Add { .. } | Self::Remove { .. } => options,
            Self::Leave { force, keep_out, .. } => options.force(force).keep_out(keep_out),
            Self::Replace { force, lost, .. } => options.force(force).lost(lost),
            Self::Set { force, .. } => options.force(force),
        }
    }

    /// Describes the action, for error messages.
    pub(crate) fn action(&self) -> String {
        let of = |verb: &str, name: &String| format!("{verb} node {}", quoted(name.as_bytes()));
        match self {
            Self::Add { name, .. } => of("add", name),
            Self::Leave { names, .. } => of("decommission", &names.join(", ")),
            Self::Remove { rack: Some(rack), .. } => {
                format!("remove rack {}", quoted(rack.as_bytes()))
            }
            Self::Remove { names, .. } => of("remove", &names.join(", ")),
            Self::Replace { old, .. } => of("replace", old),
            Self::Set { name, .. } => of("change", name),
        }
    }
}

impl From<ChangeCommand> for NodeChange {
    fn from(command: ChangeCommand) -> Self {
        match command {
            ChangeCommand::Add { name, weight } => Self::Add { name, weight },
            ChangeCommand::Leave { names, force, .. } => Self::Leave { names, force },
            ChangeCommand::Remove { rack: Some(rack), dc, force, .. } => {
                Self::RemoveRack { rack, dc, force }
            }
            ChangeCommand::Remove { names, force, .. } => Self::RemoveMany { names, force },
            ChangeCommand::Replace { old, new, .. } => Self::Replace { old, new },
            ChangeCommand::Set { name, weight, dc, rack, .. } => {
                Self::Set { name, weight, dc, rack }
            }
        }
    }
}

pub(crate) async fn run(target: &Target, command: NodeCommand, waits: bool) -> Result<(), Failure> {
    let command = match command {
        NodeCommand::Change(command) => command,
        NodeCommand::List { names } => return members::list(target, names).await,
        NodeCommand::OkToStop { names } => return health::ok_to_stop(target, &names, waits).await,
    };
    let action = command.action();
    let options = command.options();
    layout::change(target, command.into(), options, &action, waits).await
}
