//! `kvctl node`: nodes that come and go.

use clap::{ArgGroup, Subcommand};
use kvorum_cli::Failure;
use kvorum_client::{NodeChange, NodeChangeOptions};

use crate::cluster::layout;
use crate::output::quoted;
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Give a node its share of the data
    #[command(after_help = "Examples:
  kvctl node add n4
  kvctl node add n4 --weight 2 --wait

A new node joins automatically. Use this for a node that was started with
`--join manual`, is decommissioned, or was removed and has come back; that one
gets its old partitions again, so the writes that only it had are recovered.")]
    Add {
        /// Its name
        name: String,
        /// How much it takes, relative to the others; as it was started, if not given
        #[arg(long, value_name = "1..1000")]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
        weight: Option<u32>,
    },
    /// Have nodes hand on all that they hold
    #[command(after_help = "Examples:
  kvctl node leave n4 --wait && ssh n4 systemctl stop kvnode
  kvctl node leave n4 n5 n6                    at once, so that less has to move

It goes on serving until others have its data; then `kvctl status` shows it as
left, and it can be stopped. If it is started again, it rejoins, unless it left
with --keep-out. `kvctl node add` takes it back at any time.")]
    Leave {
        /// Their names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
        /// Do not rejoin after a restart, until `kvctl node add`
        #[arg(long)]
        keep_out: bool,
    },
    /// Give up a node that is lost for good
    #[command(after_help = "Examples:
  kvctl node remove --lost n3

Others take its places, from the replicas that are left. Only for a node that
will never come back with its data: what it alone had acknowledged is lost. If
its machine is replaced, start the new one under the same name, or see `kvctl
node replace`. If it comes back after all, it stays out and keeps its data until
`kvctl node add`.

Make sure that it is stopped. One that is only cut off does not hear of this, and
answers reads that need no other replica with old values.")]
    Remove {
        /// Its name
        name: String,
        /// It is down, and its data is lost
        #[arg(long, required = true)]
        lost: bool,
        /// Even if nobody else holds some partitions: these begin empty
        #[arg(long)]
        force: bool,
    },
    /// Have one node take all the places of another
    #[command(after_help = "Examples:
  kvnode run --name n7 --join manual --seeds ...    on its machine
  kvctl node replace n3 n7 --wait                   then n3 can be stopped

Nothing else moves. If n3 is down, it is given up: what it alone had acknowledged
is lost. So if it can come back with its data, start it first. If not, make sure
that it is stopped, and not only cut off.")]
    Replace {
        /// The name of the node that has them
        old: String,
        /// The name of the node that gets them
        new: String,
        /// Even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
    /// Change how much a node takes, or where it stands
    #[command(after_help = "Examples:
  kvctl node set n1 --weight 4
  kvctl node set n1 --rack r2 --dc paris")]
    #[command(group = ArgGroup::new("what").multiple(true).required(true))]
    Set {
        /// Its name
        name: String,
        /// How much it takes, relative to the others
        #[arg(long, value_name = "0..1000", group = "what")]
        #[arg(value_parser = clap::value_parser!(u32).range(..=1000))]
        weight: Option<u32>,
        /// Its data centre
        #[arg(long, group = "what")]
        dc: Option<String>,
        /// Its rack
        #[arg(long, group = "what")]
        rack: Option<String>,
        /// Even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
}

impl NodeCommand {
    pub(crate) fn options(&self) -> NodeChangeOptions {
        let options = NodeChangeOptions::new();
        match *self {
            Self::Add { .. } | Self::Remove { .. } => options,
            Self::Leave { force, keep_out, .. } => options.force(force).keep_out(keep_out),
            Self::Replace { force, .. } | Self::Set { force, .. } => options.force(force),
        }
    }

    /// What it is called in a sentence.
    pub(crate) fn deed(&self) -> String {
        let of = |verb: &str, name: &String| format!("{verb} node {}", quoted(name.as_bytes()));
        match self {
            Self::Add { name, .. } => of("add", name),
            Self::Leave { names, .. } => of("decommission", &names.join(", ")),
            Self::Remove { name, .. } => of("remove", name),
            Self::Replace { old, .. } => of("replace", old),
            Self::Set { name, .. } => of("change", name),
        }
    }
}

impl From<NodeCommand> for NodeChange {
    fn from(command: NodeCommand) -> Self {
        match command {
            NodeCommand::Add { name, weight } => Self::Add { name, weight },
            NodeCommand::Leave { names, force, .. } => Self::Leave { names, force },
            NodeCommand::Remove { name, force, .. } => Self::Remove { name, force },
            NodeCommand::Replace { old, new, .. } => Self::Replace { old, new },
            NodeCommand::Set { name, weight, dc, rack, .. } => Self::Set { name, weight, dc, rack },
        }
    }
}

pub(crate) async fn run(target: &Target, command: NodeCommand, waits: bool) -> Result<(), Failure> {
    let deed = command.deed();
    let options = command.options();
    layout::change(target, command.into(), options, &deed, waits).await
}
