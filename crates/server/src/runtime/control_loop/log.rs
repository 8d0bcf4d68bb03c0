//! The log messages of the control plane.

use kvorum_cluster::{Catalog, Divergence, View};
use kvorum_control::{DoubtEnd, Note};
use kvorum_gossip::State;

use crate::storage::data_loss;

/// Logs the disks that have stalled or recovered between two views.
pub(super) fn disk_stalls(previous: &View, view: &View) {
    for (id, member) in &view.members {
        let member = &*member.name;
        if view.is_disk_stalled(*id) && !previous.is_disk_stalled(*id) {
            tracing::info!(member, "member's disk makes no progress: requests avoid it");
        } else if previous.is_disk_stalled(*id) && !view.is_disk_stalled(*id) {
            tracing::info!(member, "member's disk works again");
        }
    }
}

/// Logs each phase of a conversion, and its end.
pub(super) fn conversion(previous: &Catalog, catalog: &Catalog) {
    if previous.conversion() == catalog.conversion() {
        return;
    }
    if let Some(ended) = previous.conversion()
        && catalog.conversion().is_none_or(|running| running.keyspace != ended.keyspace)
        && let Some(keyspace) = previous.by_id(ended.keyspace)
    {
        let is_complete = catalog.by_id(keyspace.id).is_some()
            && catalog.placement(keyspace.id) == ended.placement
            && catalog.pool(keyspace.id) == ended.pool;
        let outcome = if is_complete { "complete" } else { "aborted" };
        tracing::info!(keyspace = &*keyspace.name, "conversion {outcome}");
    }
    if let Some(running) = catalog.conversion()
        && let Some(keyspace) = catalog.by_id(running.keyspace)
    {
        tracing::info!(
            keyspace = &*keyspace.name,
            placement = running.placement.name(),
            phase = running.phase.name(),
            "converting a keyspace: its writes are rejected"
        );
    }
}

/// Only the log names a key, because the status is open to users who may not read it.
pub(super) fn divergence(view: &View, found: &Divergence) {
    let Some(keyspace) = view.catalog.by_storage_id(found.first.keyspace()) else { return };
    let key = found.first.key();
    tracing::warn!(
        keyspace = &*keyspace.name,
        partition = found.first.partition().0,
        peer = %view.name_of(found.peer),
        keys = found.keys,
        first_key = %key.escape_ascii(),
        "replicas have diverged: the peer has old values that this node lacks, and repair does not \
         copy them, because they may be deleted ones; write or delete those keys again, or restart \
         the replica that is wrong with an empty --data-dir"
    );
}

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
        Note::LinkCut { name } => tracing::warn!(
            member = name,
            "the link to a member is cut: it is up, but does not respond to this node; check the \
             network and the firewalls of both peer ports"
        ),
        Note::LinkRestored { name } => {
            tracing::info!(member = name, "the link to a member works again");
        }
        Note::StandsOtherwise { differences } => tracing::warn!(
            "this node's settings differ from the cluster's record of it, which takes precedence \
             ({}): fix the settings, or see `kvctl node set`, which can change all but the name",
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
                "ignored a message from a node of another cluster: check the seeds of both nodes"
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
            tracing::info!("other nodes considered this node dead; it has refuted that");
        }
        Note::Contested { address } => {
            tracing::error!(
                %address,
                "a process that started later is using or has used this node's identity, and was \
                 refuted: check whether a copy of this node's data directory is in use"
            );
        }
        Note::Twin { address } => {
            tracing::error!(
                %address,
                "another process that started earlier runs with this node's identity, so this one \
                 has stopped serving: stop it, and start it with its own --data-dir. If the other \
                 process took this name by mistake, stop that one and restart this one"
            );
        }
        Note::InDoubt { why } => {
            tracing::error!("{}", data_loss::account(why));
        }
        Note::DoubtEnded { how: DoubtEnd::Pulled } => {
            tracing::info!("recovery complete: all data that may have been lost is resynced");
        }
        Note::DoubtEnded { how: DoubtEnd::Alone } => {
            tracing::warn!(
                "acknowledged writes may be lost, and no other node has replicas of this node's \
                 data: continuing with the remaining data"
            );
        }
        Note::ClockOff(fault) => tracing::error!("{}", fault.account("this node")),
        Note::ClockMended => {
            tracing::info!("this node's clock agrees with its peers'; it coordinates writes again");
        }
        Note::SaveFailed { error } => tracing::error!(
            "cannot save this node's state: {error}; retrying: check the data directory and free \
             disk space"
        ),
        Note::ClockDrift { name, ahead_ms } => {
            tracing::error!(
                member = name,
                ahead_ms,
                "rejected a write with a timestamp in the future: the clock of this node or of \
                 that member is wrong"
            );
        }
        Note::StoreFailed { error } => {
            tracing::error!("this node has stopped serving data: {error}");
        }
        Note::BadLayout { error } => tracing::error!("cannot compute the layout: {error}"),
    }
}
