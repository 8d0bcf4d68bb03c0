//! Changes that operators have requested through this node. They are proposed one at a time, on top
//! of the newest state. The state records the ids of the changes it contains, so no change is
//! applied twice or reported as applied when it was not.

use core::time::Duration;
use std::collections::VecDeque;

use super::layout_requests::with_request;
use super::proposer::Proposer;
use super::quorum::why_undecidable;
use super::requester::Requester;
use super::security_requests::{SecurityRequest, with_security_request};
use crate::cluster::catalog::check_version_floor;
use crate::control::context::Context;
use crate::control::topology::Topology;
use crate::control::{
    ChangeError, ChangeErrorKind, ChangeOutcome, Changed, ControlEffect, LayoutRequest,
};
use crate::{
    BACKUP_PROTOCOL, BackupRecord, ChangeId, Cluster, ClusterVersion, Keyspace, KeyspaceChange,
    NodeId,
};

/// Maximum number of pending changes on this node.
const MAX_PENDING: usize = 64;

/// A change requested by an operator.
#[derive(Clone, Debug)]
pub(in crate::control) enum ChangeKind {
    Keyspace(KeyspaceChange),
    Layout(LayoutRequest),
    Security(SecurityRequest),
    Backup(BackupRecord),
}

#[derive(Debug)]
struct Change {
    ticket: u64,
    kind: ChangeKind,
    deadline: Duration,
    /// `None` if the change needs no right, as for a holder of the cluster key.
    requester: Option<Requester>,
    /// The version in which the change was last proposed, and the resulting keyspace, if any.
    proposed: Option<(ClusterVersion, Option<Keyspace>)>,
}

/// The pending changes, oldest first.
#[derive(Debug, Default)]
pub(in crate::control) struct Changes(VecDeque<Change>);

impl Changes {
    pub(in crate::control) fn has_pending(&self) -> bool {
        !self.0.is_empty()
    }

    /// Queues a change, or rejects it if the queue is full.
    pub(in crate::control) fn push(
        &mut self,
        ticket: u64,
        kind: ChangeKind,
        timeout: Duration,
        cx: &mut Context,
    ) {
        if self.0.len() >= MAX_PENDING {
            let message =
                format!("{MAX_PENDING} changes are already pending on this node; try again later");
            return complete(ticket, Err(ChangeError::rejected(message)), cx);
        }
        let deadline = cx.elapsed().saturating_add(timeout);
        self.0.push_back(Change { ticket, kind, deadline, requester: None, proposed: None });
    }

    pub(super) fn attribute(&mut self, ticket: u64, requester: Requester) {
        if let Some(change) = self.0.iter_mut().find(|change| change.ticket == ticket) {
            change.requester = Some(requester);
        }
    }

    /// The next state with the oldest pending change applied. No-ops and invalid changes complete
    /// immediately.
    pub(in crate::control) fn next_state(
        &mut self,
        topo: Topology<'_>,
        current: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        while let Some(Change { ticket, kind, requester, proposed, .. }) = self.0.front() {
            let (ticket, id) = (*ticket, ChangeId { node: topo.me, ticket: *ticket });
            let now_ms = cx.now().unix_ms;
            // A proposal that is under way was checked against this state, and may yet be chosen.
            let requester = requester.as_ref().filter(|_| proposed.is_none());
            let allowed =
                requester.map_or(Ok(()), |it| it.check(current.catalog.security(), now_ms));
            let outcome = match allowed.and_then(|()| changed(topo, current, id, kind, now_ms)) {
                Ok((next, keyspace)) if next.version > current.version => {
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
            complete(ticket, outcome, cx);
        }
        None
    }

    /// Completes the changes that a newly adopted state contains. Changes whose proposal lost are
    /// proposed again.
    pub(in crate::control) fn complete(&mut self, me: NodeId, current: &Cluster, cx: &mut Context) {
        self.0.retain_mut(|change| {
            let Some((version, keyspace)) = &change.proposed else { return true };
            let ticket = change.ticket;
            if current.changes.contains(&ChangeId { node: me, ticket }) {
                let changed =
                    Changed { keyspace: keyspace.clone(), version: current.version.number };
                complete(ticket, Ok(changed), cx);
                return false;
            }
            if *version <= current.version {
                change.proposed = None;
            }
            true
        });
    }

    /// Fails changes that have timed out, or that cannot be decided at present.
    pub(super) fn expire(&mut self, topo: Topology<'_>, proposer: &Proposer, cx: &mut Context) {
        if !self.has_pending() {
            return;
        }
        let now = topo.now;
        let no_quorum = why_undecidable(topo)
            .map(|(why, remedy)| format!("cluster changes are unavailable: {why}; {remedy}"));
        let why_late = || {
            let unresponsive = unresponsive_voters(topo, proposer);
            let unresponsive = if unresponsive.is_empty() {
                "voters".to_owned()
            } else {
                unresponsive.join(" and ")
            };
            format!("no response from {unresponsive} in time")
        };
        let late = self.0.iter().any(|change| change.deadline <= now).then(why_late);
        self.0.retain(|change| {
            let error = match (&change.proposed, &no_quorum, &late) {
                (Some(_), _, Some(late)) if change.deadline <= now => ChangeError::indeterminate(
                    format!("{late}; the change may or may not have been made"),
                ),
                (None, Some(why), _) => ChangeError::rejected(why.clone()),
                (None, None, Some(late)) if change.deadline <= now => {
                    ChangeError::rejected(format!("{late}; nothing changed: try again"))
                }
                _ => return true,
            };
            complete(change.ticket, Err(error), cx);
            false
        });
    }
}

/// Applies one change. Returns the current state if it is a no-op.
fn changed(
    topo: Topology<'_>,
    current: &Cluster,
    id: ChangeId,
    kind: &ChangeKind,
    now_ms: u64,
) -> Result<(Cluster, Option<Keyspace>), ChangeError> {
    match kind {
        ChangeKind::Keyspace(change) => {
            if let KeyspaceChange::RaiseVersionFloor { version, .. } = change {
                check_version_floor(*version, now_ms)?;
            }
            let (mut next, keyspace) = current.apply(id, change)?;
            if let Some((feature, needed)) = change.new_feature() {
                next.protocol = protocol_for(topo, current, feature, needed)?;
            }
            Ok((next, Some(keyspace)))
        }
        ChangeKind::Backup(backup) => {
            let protocol = protocol_for(topo, current, "recording a backup", BACKUP_PROTOCOL)?;
            Ok((Cluster { protocol, ..current.with_backup(id, backup, now_ms) }, None))
        }
        ChangeKind::Layout(request) => Ok((with_request(topo, current, id, request)?, None)),
        ChangeKind::Security(request) => {
            Ok((with_security_request(topo, current, id, request, now_ms)?, None))
        }
    }
}

/// The peer protocol of a state that uses a feature. Older nodes would ignore its fields, so the
/// same decision must exclude them.
fn protocol_for(
    topo: Topology<'_>,
    current: &Cluster,
    feature: &str,
    needed: u32,
) -> Result<u32, ChangeError> {
    let protocol =
        if current.protocol < needed { topo.common_protocol(current) } else { current.protocol };
    if protocol >= needed {
        return Ok(protocol);
    }
    let message = format!(
        "{feature} needs peer protocol {needed}: upgrade all nodes first; `kvctl status` names the \
         old ones"
    );
    Err(ChangeError { kind: ChangeErrorKind::Refused, message })
}

fn unresponsive_voters(topo: Topology<'_>, proposer: &Proposer) -> Vec<String> {
    let unresponsive = proposer.unresponsive().into_iter().filter(|node| *node != topo.me);
    unresponsive.map(|node| topo.member_name(node)).collect()
}

fn complete(ticket: u64, outcome: ChangeOutcome, cx: &mut Context) {
    cx.emit(ControlEffect::Changed { ticket, outcome });
}
