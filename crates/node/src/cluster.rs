//! The cluster: all that its nodes have agreed on, as one value at one version. It is immutable; a
//! change is a new version. How one is decided is in `control/consensus/proposer.rs`.

pub(crate) mod catalog;
pub(crate) mod fitness;
pub(crate) mod layout;
#[cfg(test)]
mod tests;
pub(crate) mod view;
mod voters;

use core::fmt;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_ring::{PartitionId, Partitions, Replication};

pub use voters::{Candidate, Voter};

use crate::{
    Catalog, CatalogChange, CatalogError, ClusterId, DirectoryId, Keyspace, Layout, LayoutChange,
    LayoutError, LayoutMember, NodeId, RowVersion, Secret,
};

/// How many of the last changes a cluster remembers.
const REMEMBERED: usize = 256;
/// How far version numbers leap when a cluster is recovered: above all that may have been decided
/// and is known to nobody who is left.
const LEAP: u64 = 1_000_000;
/// How far the numbers of keyspaces leap then, at least; and up to twice as far, so that two
/// recoveries that know nothing of each other do not give the same ones.
const KEYSPACE_LEAP: u32 = 1 << 13;

/// Names one state of a cluster. Versions are ordered; the higher one holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterVersion {
    /// How often the cluster was recovered after most of its voters were lost.
    pub recoveries: u32,
    /// Drawn by that recovery, so that two of them are told apart. 1 before the first; 0 for what a
    /// founder decided alone, as versions did that knew no voters.
    pub line: u64,
    /// Rises by one with every change.
    pub number: u64,
}

impl ClusterVersion {
    /// Of a cluster that is founded.
    pub const FIRST: Self = Self { recoveries: 0, line: 1, number: 1 };

    /// The one that is decided next.
    #[must_use]
    pub fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number)
    }
}

/// A change that somebody asked for: the node that proposes it, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId {
    /// The node.
    pub node: NodeId,
    /// No other change of that node has it.
    pub ticket: u64,
}

/// What the first layout will be like, as the founders were told.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// How many nodes must be present before data is laid out.
    pub nodes: u32,
    /// How many partitions the key space has.
    pub partitions: Partitions,
    /// How many replicas each data centre keeps.
    pub replication: Replication,
    /// The largest key and value together, in bytes.
    pub pair_bytes: u32,
}

/// One state of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// Which cluster it is.
    pub id: ClusterId,
    /// Which of its states.
    pub version: ClusterVersion,
    /// The version of the peer protocol in use. Every member speaks it.
    pub protocol: u32,
    /// Who decides about the next version, in ascending order.
    pub voters: Vec<Voter>,
    /// What the first layout will be like.
    pub plan: Plan,
    /// Where data lies, once enough nodes were present.
    pub layout: Option<Arc<Layout>>,
    /// The keyspaces, and the secret that the members share.
    pub catalog: Arc<Catalog>,
    /// The last changes that operators or nodes asked for, oldest first.
    pub changes: Vec<ChangeId>,
}

impl Cluster {
    /// The first state of a cluster. Data is laid out at once if there are enough founders.
    ///
    /// # Errors
    /// When no layout can be made from them as planned.
    pub fn found(
        id: ClusterId,
        secret: Secret,
        protocol: u32,
        plan: Plan,
        founders: &[Candidate],
    ) -> Result<Self, LayoutError> {
        let cluster = Self {
            id,
            version: ClusterVersion::FIRST,
            protocol,
            voters: voters::chosen(&[], founders, founders.len()),
            catalog: Arc::new(Catalog::found(secret)),
            layout: None,
            changes: Vec::new(),
            plan,
        };
        let mut names = BTreeSet::new();
        let willing = founders.iter().filter(|founder| founder.member.weight > 0);
        let willing: Vec<Candidate> =
            willing.filter(|founder| names.insert(&founder.member.name)).cloned().collect();
        if willing.len() < cluster.plan.nodes as usize {
            return Ok(cluster);
        }
        let layout = Some(cluster.first_layout(&willing)?);
        Ok(Self { layout, ..cluster })
    }

    fn first_layout(&self, present: &[Candidate]) -> Result<Arc<Layout>, LayoutError> {
        let Plan { partitions, replication, pair_bytes, .. } = &self.plan;
        let members = present.iter().map(|candidate| candidate.member.clone()).collect();
        let layout = Layout::found(*partitions, replication, members)?;
        Ok(Arc::new(layout.with_pair_bytes(*pair_bytes)?))
    }

    /// The same at the next version.
    fn next(&self) -> Self {
        self.at(self.version.next())
    }

    fn at(&self, version: ClusterVersion) -> Self {
        let catalog = Arc::new(self.catalog.at(version.number));
        Self { version, catalog, ..self.clone() }
    }

    /// The next version, with the data laid out over the nodes that are present.
    ///
    /// # Errors
    /// When no layout can be made from them as planned.
    pub fn laid_out(&self, present: &[Candidate]) -> Result<Self, LayoutError> {
        let layout = Some(self.first_layout(present)?);
        Ok(Self { layout, voters: self.better_voters(present, present.len()), ..self.next() })
    }

    /// The next version, with voters exchanged that are gone and others added where there are too
    /// few; none if they are as they should be. `present` are the nodes that can vote.
    #[must_use]
    pub fn with_present_voters(&self, present: &[Candidate]) -> Option<Self> {
        let members = self.members().iter().filter(|member| member.weight > 0).count().max(1);
        let voters = self.better_voters(present, members);
        (voters != self.voters).then(|| Self { voters, ..self.next() })
    }

    fn better_voters(&self, present: &[Candidate], members: usize) -> Vec<Voter> {
        voters::chosen(&self.voters, present, members)
    }

    /// The next version, which uses another version of the peer protocol.
    #[must_use]
    pub fn with_protocol(&self, protocol: u32) -> Self {
        Self { protocol, ..self.next() }
    }

    /// The next version, in which the keyspaces are changed; the same one if there is nothing to
    /// change. With it the keyspace that the change is about.
    ///
    /// # Errors
    /// When the change cannot be made.
    pub fn changed(
        &self,
        id: ChangeId,
        change: &CatalogChange,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let (catalog, keyspace) = self.catalog.changed(change)?;
        if catalog == *self.catalog {
            return Ok((self.clone(), keyspace));
        }
        if let Some(layout) = &self.layout
            && !matches!(change, CatalogChange::Drop { .. })
        {
            keyspace.settings.check(layout)?;
        }
        let next = Self { catalog: Arc::new(catalog), ..self.clone() }.next();
        Ok((next.remembering(id), keyspace))
    }

    fn remembering(mut self, id: ChangeId) -> Self {
        if self.changes.len() >= REMEMBERED {
            self.changes.remove(0);
        }
        self.changes.push(id);
        self
    }

    /// The next version, from which on a node may lack writes that it had acknowledged before. The
    /// ticket is that of its process.
    #[must_use]
    pub fn with_lost(&self, id: ChangeId) -> Self {
        let next = self.next().remembering(id);
        let since = RowVersion(next.version.number);
        let layout = next.layout.map(|layout| Arc::new(layout.with_lost(id.node, since)));
        Self { layout, ..next }
    }

    /// The next version, in which a node has these partitions again; none if they have changed.
    #[must_use]
    pub fn with_filled(
        &self,
        node: NodeId,
        filled: &BTreeSet<(PartitionId, RowVersion)>,
    ) -> Option<Self> {
        let before = self.layout.as_ref()?;
        let next = self.next();
        let layout = before.with_filled(node, filled, RowVersion(next.version.number));
        (layout != **before).then(|| Self { layout: Some(Arc::new(layout)), ..next })
    }

    /// The next version, in which others are to hold data; the same one if nothing changes.
    ///
    /// # Errors
    /// When the change cannot be made.
    pub fn rearranged(&self, id: ChangeId, change: &LayoutChange) -> Result<Self, LayoutError> {
        self.with_layout(id, |layout, version| layout.changed(change, version))
    }

    /// The next version with the layout that `change` returns; the same version if that is equal.
    pub(crate) fn with_layout(
        &self,
        id: ChangeId,
        change: impl FnOnce(&Layout, RowVersion) -> Result<Layout, LayoutError>,
    ) -> Result<Self, LayoutError> {
        let Some(before) = &self.layout else { return Ok(self.clone()) };
        let next = self.next();
        let layout = change(before, RowVersion(next.version.number))?;
        if layout == **before {
            return Ok(self.clone());
        }
        for keyspace in self.catalog.keyspaces() {
            keyspace.settings.check(&layout).map_err(|why| LayoutError::Keyspace {
                name: keyspace.name.to_string(),
                why: why.to_string(),
            })?;
        }
        Ok(Self { layout: Some(Arc::new(layout)), ..next }.remembering(id))
    }

    /// What goes on when most of the voters are lost for good: a node decides alone, on what it
    /// knows. `line` is drawn at random; `secret` is used if none is known.
    #[must_use]
    pub fn recovered(&self, line: u64, secret: Secret, survivor: Voter) -> Self {
        let leap = KEYSPACE_LEAP + (line % u64::from(KEYSPACE_LEAP)) as u32;
        let catalog = Arc::new(self.catalog.recovered(leap, secret));
        Self { catalog, ..self.clone() }.renewed(line, survivor)
    }

    /// The same if nothing can be lost, since all members are there and tell what they know.
    #[must_use]
    pub fn renewed(&self, line: u64, survivor: Voter) -> Self {
        let ClusterVersion { recoveries, number, .. } = self.version;
        let number = number + LEAP + line % LEAP;
        let version = ClusterVersion { recoveries: recoveries.saturating_add(1), line, number };
        // What was decided in vain, and is known to nobody here, may have changed rows.
        let renewed = |layout: &Arc<Layout>| Arc::new(layout.renewed(RowVersion(number)));
        let layout = self.layout.as_ref().map(renewed);
        Self { voters: vec![survivor], layout, ..self.clone() }.at(version)
    }

    /// What a founder decided alone becomes the first state that voters decide about.
    #[must_use]
    pub fn agreed(&self, founder: Voter) -> Self {
        let version = ClusterVersion { line: 1, ..self.version.next() };
        Self { voters: vec![founder], ..self.clone() }.at(version)
    }

    /// The members that hold data.
    #[must_use]
    pub fn members(&self) -> &[LayoutMember] {
        self.layout.as_deref().map(Layout::members).unwrap_or_default()
    }

    /// Whether a node that runs on this directory has a vote.
    #[must_use]
    pub fn has_voter(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.voters.contains(&Voter { node, directory })
    }
}
