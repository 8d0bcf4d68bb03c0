//! Operators' changes of users and the security policy, with the checks that need to know the
//! members. `kvorum-auth` has the other rules.

use std::collections::BTreeSet;

use kvorum_auth::{Change, Circumstances, SecurityError};
use kvorum_cluster::{ChangeId, Cluster};
use kvorum_gossip::State;
use kvorum_record::NodeId;

use crate::membership::client_tls::InsecureClients;
use crate::topology::Topology;
use crate::{ChangeError, ChangeErrorKind};

/// The most members that one error names for one reason.
const MAX_NAMED: usize = 4;

/// A change of users or the security policy, with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecurityRequest {
    /// The change.
    pub change: Change,
    /// Whether [`Change::Require`] may shut out active clients.
    pub is_forced: bool,
    /// Whether this node has a cluster key, with which a lost admin can be replaced.
    pub has_cluster_key: bool,
}

impl From<Change> for SecurityRequest {
    fn from(change: Change) -> Self {
        Self { change, is_forced: false, has_cluster_key: false }
    }
}

/// Applies a request. Returns the current state if it is a no-op.
pub(super) fn with_security_request(
    topo: Topology<'_>,
    current: &Cluster,
    id: ChangeId,
    request: &SecurityRequest,
    now_ms: u64,
) -> Result<Cluster, ChangeError> {
    let given = Circumstances::new(now_ms, request.has_cluster_key);
    let next = current.secured(id, &request.change, given);
    let is_no_op = next.as_ref().is_ok_and(|next| next.version == current.version);
    if request.change == Change::Require && !is_no_op {
        // All obstacles at once, because removing one may take a rolling restart.
        let mut obstacles = Vec::from_iter(next.as_ref().err().map(ToString::to_string));
        obstacles.extend(missing_certificates(topo, current));
        obstacles.extend(active_clients(topo).filter(|_| !request.is_forced));
        if !obstacles.is_empty() {
            return Err(ChangeError::refused(format!(
                "the cluster is not ready to be closed: {}",
                obstacles.join(". Also, ")
            )));
        }
    }
    if matches!(&request.change, Change::Import(import) if import.requires_tls())
        && let Some(obstacle) = missing_certificates(topo, current)
    {
        return Err(ChangeError::refused(format!(
            "the users come from a cluster that requires TLS, but {obstacle}"
        )));
    }
    Ok(next?)
}

/// The members that could serve no client once TLS is required, including those that are down.
fn missing_certificates(topo: Topology<'_>, current: &Cluster) -> Option<String> {
    let staying = topo.remaining().filter(|(member, _)| member.state() != State::Left);
    let mut members: BTreeSet<NodeId> = staying.map(|(member, _)| *member.id()).collect();
    members.extend(current.members().iter().map(|member| member.id));
    members.retain(|id| topo.members.insecure_clients(*id).is_none());
    let names = members.into_iter().map(|id| topo.member_name(id)).collect();
    Some(format!(
        "no certificate is known for {}, so no client could connect there; start every node with \
         --tls-dir, or with --tls-cert and --tls-key",
        listed(names)?
    ))
}

fn active_clients(topo: Topology<'_>) -> Option<String> {
    let live = topo.members.iter().filter(|(member, _)| member.state().is_live());
    let described = live.filter_map(|(member, meta)| {
        let InsecureClients { count, addresses } = topo.members.insecure_clients(*member.id())?;
        let mut parts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        parts.extend((count > parts.len()).then(|| format!("{} more", count - parts.len())));
        (count > 0).then(|| format!("{} (from {})", meta.name, parts.join(", ")))
    });
    Some(format!(
        "anonymous or unencrypted clients are active on {}; give them a token and TLS (`kvctl \
         security status` lists them), or shut them out with --force",
        listed(described.collect())?
    ))
}

/// The first items in alphabetical order, and the number of the others; `None` if there are none.
fn listed(mut items: Vec<String>) -> Option<String> {
    items.sort_unstable();
    let others = items.len().saturating_sub(MAX_NAMED);
    items.truncate(MAX_NAMED);
    items.extend((others > 0).then(|| format!("and {others} more")));
    (!items.is_empty()).then(|| items.join(", "))
}

impl From<SecurityError> for ChangeError {
    fn from(error: SecurityError) -> Self {
        use SecurityError as E;
        let kind = match error {
            E::Exists { .. } => ChangeErrorKind::Exists,
            E::MissingUser { .. } | E::MissingToken { .. } => ChangeErrorKind::Missing,
            E::Permanent | E::TooMany { .. } | E::StillGranted { .. } | E::StillAudited { .. } => {
                ChangeErrorKind::Refused
            }
            E::LastAdmin | E::ReplacesLastAdmin | E::NoAdmin | E::OpenPeers => {
                ChangeErrorKind::Refused
            }
            E::Outdated => ChangeErrorKind::Rejected,
            _ => ChangeErrorKind::Invalid,
        };
        Self { kind, message: error.to_string() }
    }
}
