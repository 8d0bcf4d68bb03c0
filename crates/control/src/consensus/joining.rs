//! Which nodes join without an operator's command, and why the others wait.
//!
//! A new node joins automatically, unless it was started with `--join manual`, is in a data centre
//! that the cluster does not have, is excluded (`layout/exclusion.rs`), or has no credential while
//! clients need one. A decommissioned node counts as new once its process has been restarted,
//! however short the pause was.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{
    ChangeId, Cluster, ClusterVersion, ExclusionReason, Layout, LayoutChange, LayoutMember,
};
use kvorum_gossip::State;
use kvorum_record::NodeId;
use kvorum_ring::Replication;

use crate::agreed::AgreedState;
use crate::context::Context;
use crate::identity::Identity;
use crate::identity::incarnation::IncarnationGuard;
use crate::membership::{Membership, candidate};
use crate::topology::Topology;
use crate::{MemberMeta, Note};

/// How long a node waits before it joins, so that nodes started together are added together.
const BATCH_WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// Since when this node has been eligible to join.
    since: Option<Duration>,
    /// The cluster state in which its last attempt failed.
    failed_in: Option<ClusterVersion>,
    /// Whether this process has held data or been assigned some, in an up-to-date cluster state.
    was_active: bool,
}

impl Joining {
    /// A process that is decommissioned stops asking to join, so only a restart brings it back.
    pub(crate) fn settle(
        &mut self,
        members: &mut Membership,
        state: &AgreedState,
        identity: &Identity,
        cx: &mut Context,
    ) {
        let Some(current) = state.current().filter(|_| members.own().joins) else { return };
        let Some(layout) = &current.layout else { return };
        if is_active(layout, members.me()) {
            // The saved state of a restarted node may not show yet that it has left.
            self.was_active = self.was_active
                || is_up_to_date(
                    Topology::new(members, state, cx),
                    identity.incarnation(),
                    current,
                );
        } else if self.was_active {
            members.update(cx, |own| own.joins = false);
        }
    }

    /// Whether this node should propose now that it joins.
    pub(crate) fn wants_change(&mut self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let is_eligible = |current: &Cluster| {
            let layout = current.layout.as_ref().filter(|layout| !is_active(layout, topo.me));
            self.failed_in != Some(current.version)
                && layout.is_some_and(|it| joiners(topo, it).iter().any(|node| node.id == topo.me))
        };
        if !topo.own().joins || !topo.current().is_some_and(|current| is_eligible(current)) {
            self.since = None;
            return false;
        }
        now >= *self.since.get_or_insert(now) + BATCH_WINDOW
    }

    /// The next state, in which all eligible nodes join.
    pub(crate) fn next_state(
        &mut self,
        topo: Topology<'_>,
        current: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        if !self.wants_change(topo) {
            return None;
        }
        let change = LayoutChange::Add(joiners(topo, current.layout.as_ref()?));
        let id = ChangeId { node: topo.me, ticket: cx.random_u64() };
        match current.with_layout(id, |layout, version| layout.safely_changed(&change, version)) {
            Ok(next) => (next.version > current.version).then_some(next),
            Err(error) => {
                // The next attempt waits for another cluster state.
                self.failed_in = Some(current.version);
                cx.note(Note::BadLayout { error: error.to_string() });
                None
            }
        }
    }
}

/// Why a node gets no data until an operator acts, with the commands that do so.
pub(crate) fn why_not_admitted(
    topo: Topology<'_>,
    id: NodeId,
    meta: &MemberMeta,
) -> Option<String> {
    let layout = topo.layout().filter(|layout| !is_active(layout, id))?;
    let name = &meta.name;
    match layout.exclusion(id, name).map(|exclusion| exclusion.reason) {
        Some(ExclusionReason::Lost) => Some(format!(
            "{name} was removed from the cluster as lost, so it does not rejoin and keeps its \
             data. To take it back and recover that data, run `kvctl node add {name}`. To \
             discard the data, stop it and delete its data directory"
        )),
        Some(ExclusionReason::KeptOut) => Some(format!(
            "{name} was decommissioned with --keep-out, so it does not rejoin. To take it \
             back, run `kvctl node add {name}`"
        )),
        None => why_centre_is_unknown(topo, id, meta)
            .or_else(|| why_credential_is_needed(topo, layout, id, meta)),
    }
}

/// Why a node that would join, or take over a lost member's place, waits for an admin.
fn why_credential_is_needed(
    topo: Topology<'_>,
    layout: &Layout,
    id: NodeId,
    meta: &MemberMeta,
) -> Option<String> {
    if !topo.needs_admission(id) {
        return None;
    }
    let name = &meta.name;
    let is_name_taken = layout
        .members()
        .iter()
        .any(|member| member.name == *name && member.id != id && !layout.is_removed(member.id));
    let remedy = if is_name_taken {
        format!(
            "If it replaces the lost member of that name, an admin can run `kvctl node remove \
             --lost {name}` and `kvctl node add {name}`"
        )
    } else if asks_to_join(meta) {
        format!("An admin can admit it with `kvctl node add {name}`")
    } else {
        return None;
    };
    Some(format!(
        "{name} has no cluster key, and clients of this cluster need tokens, so it gets no data. \
         {remedy}. Nodes join by themselves once all have the same --cluster-key-file"
    ))
}

/// Why a node that would join automatically waits for its data centre to be added.
pub(crate) fn why_centre_is_unknown(
    topo: Topology<'_>,
    id: NodeId,
    meta: &MemberMeta,
) -> Option<String> {
    let layout = topo.layout().filter(|layout| !is_active(layout, id))?;
    let MemberMeta { name, dc, .. } = meta;
    if !asks_to_join(meta) || layout.has_centre(dc) || layout.exclusion(id, name).is_some() {
        return None;
    }
    let centres = layout.centres();
    let factor = |dc: &str| layout.replication().factor(dc);
    let mut extended = match layout.replication() {
        Replication::Centres(factors) => factors.clone(),
        Replication::PerCentre(_) => {
            centres.iter().map(|dc| ((*dc).to_owned(), factor(dc))).collect()
        }
    };
    extended.insert(dc.to_string(), extended.values().copied().max().unwrap_or(1));
    Some(format!(
        "{name} is in data centre {dc}, which the cluster does not have (it has {}), so it waits \
         for an operator and holds no data. If that is a mistake, restart it with the right --dc. \
         To add the data centre, run `kvctl layout replicate {}`",
        Vec::from_iter(centres).join(", "),
        Replication::Centres(extended)
    ))
}

/// The nodes that are up and may join now, one for each name.
fn joiners(topo: Topology<'_>, layout: &Layout) -> Vec<LayoutMember> {
    // Only a decommissioned member itself knows whether it has been restarted.
    let is_new =
        |id: NodeId| layout.index_of(id).is_none() || id == topo.me && !is_active(layout, id);
    let mut names: BTreeSet<Arc<str>> = layout
        .members()
        .iter()
        .filter(|member| !layout.is_removed(member.id) && !is_new(member.id))
        .map(|member| Arc::clone(&member.name))
        .collect();
    topo.members
        .iter()
        .filter(|(member, meta)| {
            member.state() == State::Up
                && asks_to_join(meta)
                && is_new(*member.id())
                && !layout.is_removed(*member.id())
                && why_not_admitted(topo, *member.id(), meta).is_none()
        })
        .filter(|(_, meta)| names.insert(Arc::clone(&meta.name)))
        .map(|(member, meta)| candidate(*member.id(), meta).member)
        .collect()
}

fn is_up_to_date(topo: Topology<'_>, incarnation: &IncarnationGuard, current: &Cluster) -> bool {
    incarnation.bar().is_none()
        && !topo.state.is_changing()
        && !incarnation.may_be_behind(topo, current)
}

fn asks_to_join(meta: &MemberMeta) -> bool {
    meta.joins && meta.weight > 0 && meta.is_complete()
}

/// Whether a node takes data, or still has data to hand off. False for a removed node.
fn is_active(layout: &Layout, id: NodeId) -> bool {
    let Some(index) = layout.index_of(id).filter(|_| !layout.is_removed(id)) else { return false };
    layout.members()[usize::from(index)].weight > 0 || layout.share(id) > 0
}
