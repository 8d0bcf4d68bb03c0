//! The state of consensus as operators see it: voters, versions and protocols.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::Cluster;
use kvorum_record::NodeId;

use super::Inspector;
use crate::consensus::quorum::why_undecidable;
use crate::{MemberMeta, MemberState};

/// The agreed cluster state, and whether further changes can be decided.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterStatus {
    /// This node's cluster state; `None` until it belongs to a cluster.
    pub cluster: Option<Arc<Cluster>>,
    /// The members, sorted by name.
    pub members: Vec<ClusterMember>,
    /// Why no change can be decided now; `None` if a majority of voters is available.
    pub undecidable: Option<String>,
}

/// One member in a [`ClusterStatus`].
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's state.
    pub state: MemberState,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// The cluster version that the member has adopted; 0 if not known yet.
    pub version: u64,
    /// The newest peer protocol that the member supports; 0 if not known yet.
    pub protocol: u32,
}

impl Inspector<'_> {
    pub(crate) fn cluster_status(&self) -> ClusterStatus {
        let metas: BTreeMap<NodeId, &MemberMeta> =
            self.topo.members.iter().map(|(member, meta)| (*member.id(), meta)).collect();
        let voters = self.topo.current().map_or_default(|current| &current.voters[..]);
        let members = self.status(self.topo.now).members.into_iter().map(|member| {
            let meta = metas.get(&member.id);
            ClusterMember {
                is_voter: voters.iter().any(|voter| voter.node == member.id),
                version: meta.map_or(0, |meta| meta.version.number),
                protocol: meta.map_or(0, |meta| meta.protocol),
                name: member.name,
                id: member.id,
                state: member.state,
            }
        });
        ClusterStatus {
            cluster: self.topo.current().cloned(),
            members: members.collect(),
            undecidable: why_undecidable(self.topo).map(|(why, remedy)| format!("{why}; {remedy}")),
        }
    }
}
