//! Changes that operators have requested through this node. They are proposed in order, on top of
//! the newest state, and consecutive keyspace changes share a proposal. The state records the ids
//! of the changes it contains, so none is applied twice or reported as applied when it was not.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_cluster::{
    BackupRecord, Catalog, ChangeId, Cluster, Consistency, Keyspace, KeyspaceChange,
    RECENT_CHANGES, SAFE_DEFAULTS_PROTOCOL, check_version_floor,
};

use super::layout_requests::with_request;
use super::proposer::Proposer;
use super::quorum::why_undecidable;
use super::requester::Requester;
use super::security_requests::{SecurityRequest, with_security_request};
use crate::context::Context;
use crate::topology::Topology;
use crate::{ChangeError, ChangeOutcome, Changed, ControlEffect, LayoutRequest, conversion};

/// Maximum number of pending changes on this node.
const MAX_PENDING: usize = 64;

/// A change and its requester, for [`ControlInput::Propose`](crate::ControlInput::Propose).
#[derive(Clone, Debug)]
pub struct Proposal {
    change: ClusterChange,
    /// The change is rejected if this user lacks the right in the state to which it would apply.
    pub requester: Option<Requester>,
}

impl Proposal {
    /// `requester` is `None` if the change needs no right, as for a holder of the cluster key.
    #[must_use]
    pub fn new(change: ClusterChange, requester: Option<Requester>) -> Self {
        Self { change, requester }
    }
}

/// A change of the cluster state that an operator can request.
#[derive(Clone, Debug)]
pub enum ClusterChange {
    /// Changes keyspaces.
    Keyspace(KeyspaceChange),
    /// Changes the layout.
    Layout(LayoutRequest),
    /// Changes users or the security policy.
    Security(SecurityRequest),
    /// Records a backup as the last one, unless it or a later one is already.
    Backup(BackupRecord),
}

impl ClusterChange {
    /// Whether the change may share a version with others. Replica sets change once per version.
    fn is_batchable(&self) -> bool {
        let Self::Keyspace(change) = self else { return false };
        !change.renews_replica_sets() && !matches!(change, KeyspaceChange::Replicate { .. })
    }
}

#[derive(Debug)]
struct Change {
    ticket: u64,
    request: Proposal,
    deadline: Duration,
    /// Whether the latest prepare phase began after the request. Earlier promises do not prove that
    /// the state was still the newest at the time of the request.
    precedes_prepare: bool,
    /// Set while the change is part of the proposal: its result if that is chosen.
    proposed: Option<Result<Option<Keyspace>, ChangeError>>,
}

/// The pending changes.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Oldest first.
    queue: VecDeque<Change>,
    /// The state in which changes were last proposed, until its version is decided.
    proposal: Option<Cluster>,
}

impl Changes {
    pub(crate) fn has_pending(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Queues a change, or rejects it if the queue is full.
    pub(crate) fn push(
        &mut self,
        ticket: u64,
        request: Proposal,
        timeout: Duration,
        cx: &mut Context,
    ) {
        if self.queue.len() >= MAX_PENDING {
            let message =
                format!("{MAX_PENDING} changes are already pending on this node; try again later");
            return complete(ticket, Err(ChangeError::rejected(message)), cx);
        }
        let deadline = cx.elapsed().saturating_add(timeout);
        self.queue.push_back(Change {
            ticket,
            request,
            deadline,
            precedes_prepare: false,
            proposed: None,
        });
    }

    /// Records that a prepare phase begins.
    pub(super) fn on_prepare(&mut self) {
        for change in &mut self.queue {
            change.precedes_prepare = true;
        }
    }

    /// The next state with the oldest pending changes applied. No-ops and invalid changes before
    /// them complete immediately.
    pub(crate) fn next_state(
        &mut self,
        topo: Topology<'_>,
        current: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        // The earlier proposal may yet be chosen, and another could give its changes other results.
        if self.queue.iter().any(|change| change.proposed.is_some()) {
            return self.proposal.clone();
        }
        let now_ms = cx.now().unix_ms;
        let apply = |change: &Change, state: &Cluster| {
            if let Some(requester) = &change.request.requester {
                requester.check(state.catalog.security(), now_ms)?;
            }
            let id = ChangeId { node: topo.me, ticket: change.ticket };
            changed(topo, state, id, &change.request.change, now_ms)
        };
        let mut next = loop {
            let first = self.queue.front_mut()?;
            let outcome = match apply(first, current) {
                Ok((next, keyspace)) if next.version > current.version => {
                    first.proposed = Some(Ok(keyspace));
                    break next;
                }
                _ if !first.precedes_prepare => return None,
                Ok((same, keyspace)) => Ok(Changed { keyspace, version: same.version.number }),
                Err(error) => Err(error),
            };
            complete(first.ticket, outcome, cx);
            self.queue.pop_front();
        };
        let batch = self.queue.iter_mut().take_while(|queued| queued.request.change.is_batchable());
        for change in batch.skip(1) {
            // A change stamps what it makes with the version after that of its state. That must be
            // the version of this decision: a truncation cannot end before its stamp is reached.
            let so_far = next.at(current.version);
            change.proposed = Some(apply(change, &so_far).map(|(state, keyspace)| {
                next = state.at(next.version);
                keyspace
            }));
        }
        self.proposal = Some(next.clone());
        Some(next)
    }

    /// Completes the changes that a newly adopted state contains. Changes whose proposal lost are
    /// proposed again.
    pub(crate) fn complete(&mut self, current: &Cluster, cx: &mut Context) {
        let decided = self.proposal.take_if(|proposal| proposal.version <= current.version);
        let Some(Cluster { changes: ids, .. }) = decided else { return };
        let is_recorded = |id| current.changes.contains(id);
        let is_chosen = ids.last().is_some_and(is_recorded);
        let is_forgotten = current.changes.len() >= RECENT_CHANGES && !ids.iter().any(is_recorded);
        self.queue.retain_mut(|change| {
            let outcome = match change.proposed.take() {
                Some(result) if is_chosen => {
                    result.map(|keyspace| Changed { keyspace, version: current.version.number })
                }
                Some(_) if is_forgotten => Err(ChangeError::indeterminate(format!(
                    "this node fell {RECENT_CHANGES} changes behind the voters; the change may or \
                     may not have been made"
                ))),
                _ => return true,
            };
            complete(change.ticket, outcome, cx);
            false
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
        let late = self.queue.iter().any(|change| change.deadline <= now).then(why_late);
        self.queue.retain(|change| {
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

/// Checks that the members are ready for a change that yields `next`.
pub(crate) fn check_members(
    topo: Topology<'_>,
    current: &Cluster,
    change: &KeyspaceChange,
    next: &Catalog,
) -> Result<(), ChangeError> {
    if let KeyspaceChange::Replicate { name, .. } = change
        && next.conversion() != current.catalog.conversion()
    {
        conversion::check_start(topo, current, name)?;
    }
    if let KeyspaceChange::Convert { name, .. } = change
        && *next != *current.catalog
    {
        conversion::check_start(topo, current, name)?;
        // An older node would copy each range many times, while its moves go on.
        let has_ranges = |id| current.catalog.ranges(id).is_some();
        if current.protocol < SAFE_DEFAULTS_PROTOCOL
            && next.conversion().is_some_and(|running| has_ranges(running.keyspace))
        {
            return Err(ChangeError::refused(
                "placement `range` can be converted once the cluster has finished its upgrade; \
                 see `kvctl status`"
                    .to_owned(),
            ));
        }
    }
    Ok(())
}

/// Refuses to confirm the sloppy quorums of a keyspace while an older node could forget that. It
/// would have no effect until the switch, so the operator would not notice.
fn check_sloppy_choice(
    topo: Topology<'_>,
    current: &Cluster,
    altered: &Keyspace,
) -> Result<(), ChangeError> {
    let before = current.catalog.by_id(altered.id);
    let is_confirmation = before.is_some_and(|before| before.settings.consistency.is_none())
        && altered.settings.consistency == Some(Consistency::Sloppy);
    let protocol = current.protocol.max(topo.supported_protocol(current));
    if is_confirmation && protocol < SAFE_DEFAULTS_PROTOCOL {
        return Err(ChangeError::refused(format!(
            "keyspace `{}` uses sloppy quorums until the switch to peer protocol \
             {SAFE_DEFAULTS_PROTOCOL}, and an older node would forget that it should keep them; \
             run `kvctl cluster upgrade hold`, upgrade all nodes, and then repeat this command",
            altered.name
        )));
    }
    Ok(())
}

/// Refuses to protect a keyspace while an older node could still truncate it.
fn check_protection(current: &Cluster, altered: &Keyspace) -> Result<(), ChangeError> {
    if altered.is_protected && current.protocol < SAFE_DEFAULTS_PROTOCOL {
        return Err(ChangeError::refused(format!(
            "keyspace `{}` cannot be protected yet, because older nodes would ignore that; finish \
             the upgrade to peer protocol {SAFE_DEFAULTS_PROTOCOL} first",
            altered.name
        )));
    }
    Ok(())
}

/// Applies one change. Returns the current state if it is a no-op.
fn changed(
    topo: Topology<'_>,
    current: &Cluster,
    id: ChangeId,
    kind: &ClusterChange,
    now_ms: u64,
) -> Result<(Cluster, Option<Keyspace>), ChangeError> {
    // Only a removal can help the switch. Another change might use what the older release cannot
    // read, and so prevent a rollback.
    let is_removal = matches!(kind, ClusterChange::Layout(request) if request.is_removal());
    if current.is_outdated() && !is_removal {
        let message = "the cluster has not finished its upgrade; see `kvctl health`";
        return Err(ChangeError::rejected(message.to_owned()));
    }
    match kind {
        ClusterChange::Keyspace(change) => {
            if let KeyspaceChange::RaiseVersionFloor { version, .. } = change {
                check_version_floor(*version, now_ms)?;
            }
            let (next, keyspace) = current.apply(id, change)?;
            check_members(topo, current, change, &next.catalog)?;
            check_sloppy_choice(topo, current, &keyspace)?;
            check_protection(current, &keyspace)?;
            Ok((next, Some(keyspace)))
        }
        ClusterChange::Backup(backup) => Ok((current.with_backup(id, backup, now_ms), None)),
        ClusterChange::Layout(request) => Ok((with_request(topo, current, id, request)?, None)),
        ClusterChange::Security(request) => {
            Ok((with_security_request(topo, current, id, request, now_ms)?, None))
        }
    }
}

fn unresponsive_voters(topo: Topology<'_>, proposer: &Proposer) -> Vec<String> {
    let unresponsive = proposer.unresponsive().into_iter().filter(|node| *node != topo.me);
    unresponsive.map(|node| topo.member_name(node)).collect()
}

fn complete(ticket: u64, outcome: ChangeOutcome, cx: &mut Context) {
    cx.emit(ControlEffect::Changed { ticket, outcome });
}
