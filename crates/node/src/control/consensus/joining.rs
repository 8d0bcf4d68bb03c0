//! Which nodes join without an operator's command, and why the others wait.
//!
//! A new node joins automatically, unless it was started with `--join manual`, is in a data centre
//! that the cluster does not have, or is excluded (`layout/exclusion.rs`). A decommissioned node
//! counts as new once its process has been restarted, however short the pause was.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_ring::Replication;

use super::maintenance::candidate;
use crate::control::{Control, ControlEffect, MemberMeta, Note, note};
use crate::{
    ChangeId, Cluster, ClusterVersion, ExclusionReason, Layout, LayoutChange, LayoutMember, NodeId,
};

/// How long a node waits before it joins, so that nodes started together are added together.
const BATCH_WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(in crate::control) struct Joining {
    /// Since when this node has been eligible to join.
    since: Option<Duration>,
    /// The cluster state in which its last attempt failed.
    refused_in: Option<ClusterVersion>,
    /// Whether this process has held data or been assigned some, in an up-to-date cluster state.
    was_active: bool,
}

impl Control {
    /// Why this node gets no data until an operator acts, with the commands that do so. `None` if
    /// it holds data, is about to join, or was started with `--join manual`.
    #[must_use]
    pub fn not_admitted_because(&self) -> Option<String> {
        self.why_not_admitted(self.me, &self.meta)
    }

    /// The same for any node.
    pub(in crate::control) fn why_not_admitted(
        &self,
        id: NodeId,
        meta: &MemberMeta,
    ) -> Option<String> {
        let layout = self.layout().filter(|layout| !is_active(layout, id))?;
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
            None => self.why_centre_is_unknown(id, meta),
        }
    }

    /// Why a node that would join automatically waits for its data centre to be added.
    pub(in crate::control) fn why_centre_is_unknown(
        &self,
        id: NodeId,
        meta: &MemberMeta,
    ) -> Option<String> {
        let layout = self.layout().filter(|layout| !is_active(layout, id))?;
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
            "{name} is in data centre {dc}, which the cluster does not have (it has {}), so it \
             waits for an operator and holds no data. If that is a mistake, restart it with the \
             right --dc. To add the data centre, run `kvctl layout replicate {}`",
            Vec::from_iter(centres).join(", "),
            Replication::Centres(extended)
        ))
    }

    /// A process that is decommissioned stops asking to join, so only a restart brings it back.
    pub(in crate::control) fn settle_joining(&mut self) {
        let Some(held) = self.held().filter(|_| self.meta.joins) else { return };
        let Some(layout) = &held.layout else { return };
        if is_active(layout, self.me) {
            // The saved state of a restarted node may not show yet that it has left.
            self.joining.was_active = self.joining.was_active || self.is_up_to_date(held);
        } else if self.joining.was_active {
            self.meta.joins = false;
            self.tell_meta();
        }
    }

    fn is_up_to_date(&self, held: &Cluster) -> bool {
        self.tenure.bar().is_none() && !self.agreed.is_changing() && !self.may_be_behind(held)
    }

    /// The nodes that are up and may join now, one for each name.
    fn joiners(&self, layout: &Layout) -> Vec<LayoutMember> {
        // Only a decommissioned member itself knows whether it has been restarted.
        let is_new =
            |id: NodeId| layout.index_of(id).is_none() || id == self.me && !is_active(layout, id);
        let mut names: BTreeSet<Arc<str>> = layout
            .members()
            .iter()
            .filter(|member| !layout.is_removed(member.id) && !is_new(member.id))
            .map(|member| Arc::clone(&member.name))
            .collect();
        self.members()
            .filter(|(member, meta)| {
                member.state() == State::Up
                    && asks_to_join(meta)
                    && is_new(*member.id())
                    && !layout.is_removed(*member.id())
                    && self.why_not_admitted(*member.id(), meta).is_none()
            })
            .filter(|(_, meta)| names.insert(Arc::clone(&meta.name)))
            .map(|(member, meta)| candidate(*member.id(), meta).member)
            .collect()
    }

    /// Whether this node should propose now that it joins.
    pub(in crate::control) fn wants_to_join(&mut self, now: Duration) -> bool {
        let is_eligible = |held: &Cluster| {
            let layout = held.layout.as_ref().filter(|layout| !is_active(layout, self.me));
            self.joining.refused_in != Some(held.version)
                && layout.is_some_and(|it| self.joiners(it).iter().any(|node| node.id == self.me))
        };
        if !self.meta.joins || !self.held().is_some_and(|held| is_eligible(held)) {
            self.joining.since = None;
            return false;
        }
        now >= *self.joining.since.get_or_insert(now) + BATCH_WINDOW
    }

    /// The next state, in which all eligible nodes join.
    pub(in crate::control) fn next_by_joining(
        &mut self,
        held: &Cluster,
        out: &mut impl Extend<ControlEffect>,
    ) -> Option<Cluster> {
        if !self.wants_to_join(self.now.elapsed) {
            return None;
        }
        let change = LayoutChange::Add(self.joiners(held.layout.as_ref()?));
        let id = ChangeId { node: self.me, ticket: self.draw() };
        match held.with_layout(id, |layout, version| layout.safely_changed(&change, version)) {
            Ok(next) => (next.version > held.version).then_some(next),
            Err(error) => {
                // The next attempt waits for another cluster state.
                self.joining.refused_in = Some(held.version);
                note(out, Note::BadLayout { error: error.to_string() });
                None
            }
        }
    }
}

fn asks_to_join(meta: &MemberMeta) -> bool {
    meta.joins && meta.weight > 0 && meta.is_whole()
}

/// Whether a node takes data, or has yet to hand some over. A removed node does neither.
fn is_active(layout: &Layout, id: NodeId) -> bool {
    let Some(index) = layout.index_of(id).filter(|_| !layout.is_removed(id)) else { return false };
    layout.members()[usize::from(index)].weight > 0 || layout.share(id) > 0
}
