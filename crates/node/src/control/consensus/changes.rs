//! What the operators of this node want changed. Each change is proposed here, one after the other,
//! on the newest state there is; the state remembers which changes it came from, so nothing is done
//! twice and none is answered that was not made.

use core::time::Duration;
use std::collections::VecDeque;

use super::layout_requests::with_request;
use super::proposer::Proposer;
use super::quorum::why_undecidable;
use crate::control::context::Context;
use crate::control::topology::Topology;
use crate::control::{ChangeError, ChangeOutcome, Changed, ControlEffect, LayoutRequest};
use crate::{CatalogChange, ChangeId, Cluster, ClusterVersion, Keyspace, NodeId};

/// How many changes of this node's operators may be under way.
const MOST: usize = 64;

/// What an operator wants changed.
#[derive(Clone, Debug)]
pub(in crate::control) enum ChangeKind {
    Keyspace(CatalogChange),
    Layout(LayoutRequest),
}

#[derive(Debug)]
struct Change {
    ticket: u64,
    wanted: ChangeKind,
    until: Duration,
    /// In which state it was proposed last, and what becomes of the keyspace by it, if it is about
    /// one.
    proposed: Option<(ClusterVersion, Option<Keyspace>)>,
}

/// Oldest first.
#[derive(Debug, Default)]
pub(in crate::control) struct Changes(VecDeque<Change>);

impl Changes {
    pub(in crate::control) fn are_wanted(&self) -> bool {
        !self.0.is_empty()
    }

    /// An operator asks this node for a change.
    pub(in crate::control) fn push(
        &mut self,
        ticket: u64,
        wanted: ChangeKind,
        timeout: Duration,
        cx: &mut Context,
    ) {
        if self.0.len() >= MOST {
            let message = format!("{MOST} changes are under way here already; try again later");
            return answer(ticket, Err(ChangeError::rejected(message)), cx);
        }
        let until = cx.elapsed().saturating_add(timeout);
        self.0.push_back(Change { ticket, wanted, until, proposed: None });
    }

    /// The next state by what operators want. What needs no new state is answered.
    pub(in crate::control) fn next_state(
        &mut self,
        topo: Topology<'_>,
        held: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        while let Some(Change { ticket, wanted, .. }) = self.0.front() {
            let (ticket, id) = (*ticket, ChangeId { node: topo.me, ticket: *ticket });
            let outcome = match changed(topo, held, id, wanted) {
                Ok((next, keyspace)) if next.version > held.version => {
                    let first = self.0.front_mut();
                    first.into_iter().for_each(|first| {
                        first.proposed = Some((next.version, keyspace.clone()));
                    });
                    return Some(next);
                }
                Ok((same, keyspace)) => Ok(Changed { keyspace, version: same.version.number }),
                Err(error) => Err(error),
            };
            self.0.pop_front();
            answer(ticket, outcome, cx);
        }
        None
    }

    /// A newer state is in force: answers the changes that it has come from. Those that were
    /// proposed in vain are proposed again.
    pub(in crate::control) fn answer(&mut self, me: NodeId, held: &Cluster, cx: &mut Context) {
        self.0.retain_mut(|change| {
            let Some((version, keyspace)) = &change.proposed else { return true };
            let ticket = change.ticket;
            if held.changes.contains(&ChangeId { node: me, ticket }) {
                let changed = Changed { keyspace: keyspace.clone(), version: held.version.number };
                answer(ticket, Ok(changed), cx);
                return false;
            }
            if *version <= held.version {
                change.proposed = None;
            }
            true
        });
    }

    /// Gives up what is out of time, or cannot be decided as things are.
    pub(super) fn expire(&mut self, topo: Topology<'_>, proposer: &Proposer, cx: &mut Context) {
        if !self.are_wanted() {
            return;
        }
        let now = topo.now;
        let hopeless = why_undecidable(topo)
            .map(|(why, remedy)| format!("nothing can be decided now: {why}; {remedy}"));
        let why_late = || {
            let silent = silent_voters(topo, proposer);
            let silent = if silent.is_empty() { "voters".to_owned() } else { silent.join(" and ") };
            format!("no answer from {silent} in time")
        };
        let late = self.0.iter().any(|change| change.until <= now).then(why_late);
        self.0.retain(|change| {
            let error = match (&change.proposed, &hopeless, &late) {
                (Some(_), _, Some(late)) if change.until <= now => ChangeError::indeterminate(
                    format!("{late}; the change may or may not have been made"),
                ),
                (None, Some(why), _) => ChangeError::rejected(why.clone()),
                (None, None, Some(late)) if change.until <= now => {
                    ChangeError::rejected(format!("{late}; nothing changed: try again"))
                }
                _ => return true,
            };
            answer(change.ticket, Err(error), cx);
            false
        });
    }
}

/// The next state by one of them; the same one if there is nothing to change.
fn changed(
    topo: Topology<'_>,
    held: &Cluster,
    id: ChangeId,
    wanted: &ChangeKind,
) -> Result<(Cluster, Option<Keyspace>), ChangeError> {
    match wanted {
        ChangeKind::Keyspace(change) => {
            let (next, keyspace) = held.changed(id, change)?;
            Ok((next, Some(keyspace)))
        }
        ChangeKind::Layout(request) => Ok((with_request(topo, held, id, request)?, None)),
    }
}

fn silent_voters(topo: Topology<'_>, proposer: &Proposer) -> Vec<String> {
    let silent = proposer.silent().into_iter().filter(|node| *node != topo.me);
    silent.map(|node| topo.member_name(node)).collect()
}

fn answer(ticket: u64, outcome: ChangeOutcome, cx: &mut Context) {
    cx.emit(ControlEffect::Changed { ticket, outcome });
}
