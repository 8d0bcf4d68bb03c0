//! The log messages of the control plane.

use kvorum_gossip::State;
use kvorum_node::control::{DoubtEnd, Note};

use crate::storage::data_loss;

pub(super) fn log(note: &Note) {
    match note {
        Note::MemberJoined { name, id } => tracing::info!(member = name, %id, "member is present"),
        Note::MemberChanged { name, from, to } => match to {
            State::Up => tracing::info!(member = name, %from, "member is up"),
            State::Suspect => {
                tracing::info!(member = name, "member is suspected: its heartbeat has stalled");
            }
            State::Unreachable | State::Down => tracing::warn!(member = name, "member is {to}"),
            State::Left => tracing::info!(member = name, "member has left"),
        },
        Note::StandsOtherwise { differences } => tracing::warn!(
            "the cluster has this node otherwise than its settings say, and goes by its own ({}): \
             mend the settings, or see `kvctl node set`, which changes all but the name",
            differences.join("; ")
        ),
        Note::Joined { cluster } => tracing::info!(%cluster, "joined the cluster"),
        Note::LayoutAdopted { epoch, partitions, share } => {
            tracing::info!(
                epoch,
                partitions,
                share,
                "layout adopted: this node holds {share} of {partitions} partitions"
            );
        }
        Note::CatalogAdopted { version, keyspaces } => {
            tracing::info!(version, keyspaces, "the keyspaces have changed");
        }
        Note::ForeignCluster { address, theirs } => {
            tracing::error!(
                %address,
                cluster = %theirs,
                "a node of another cluster spoke to this one; it is ignored: check the seeds of \
                 both"
            );
        }
        Note::NameTaken { name, by, address } => {
            tracing::error!(
                name,
                %by,
                %address,
                "another member has this node's name and was seen alive, so this node will not \
                 take its place; give this node another --name. To replace that member, stop both, \
                 then start this node with an empty data directory"
            );
        }
        Note::Refuted => {
            tracing::info!("this node was taken for dead by others, and has contradicted");
        }
        Note::Contested { address } => {
            tracing::error!(
                %address,
                "a process that was started later speaks with this node's identity, or did; it was \
                 contradicted: is a copy of this node's data directory in use?"
            );
        }
        Note::Twin { address } => {
            tracing::error!(
                %address,
                "another process that was started earlier runs with this node's identity; this one \
                 serves nothing more: stop it, and start it with a --data-dir of its own. If the \
                 other process took this name by mistake, stop that one and restart this one"
            );
        }
        Note::InDoubt { why } => {
            tracing::error!("{}", data_loss::account(why));
        }
        Note::DoubtEnded { how: DoubtEnd::Pulled } => {
            tracing::info!("no longer in doubt: what may have been lost is here");
        }
        Note::DoubtEnded { how: DoubtEnd::Alone } => {
            tracing::warn!(
                "acknowledged writes may be lost, and no other node holds what this one holds: \
                 going on with what is left"
            );
        }
        Note::ClockOff(fault) => tracing::error!("{}", fault.account("this node")),
        Note::ClockMended => {
            tracing::info!("this node's clock agrees with its peers'; it coordinates writes again");
        }
        Note::SaveFailed { error } => tracing::error!(
            "cannot save this node's state: {error}; trying again: check the data directory and \
             the free space"
        ),
        Note::ClockDrift { name, ahead_ms } => {
            tracing::error!(
                member = name,
                ahead_ms,
                "refused a write from the future: the clock of this node or of that member is wrong"
            );
        }
        Note::StoreFailed { error } => {
            tracing::error!("this node serves no more data: {error}");
        }
        Note::BadLayout { error } => tracing::error!("the layout cannot be made: {error}"),
    }
}
