//! What the cluster has agreed on, as this node knows it. A newer state is saved before it is used,
//! and used before gossip tells of it. Who hears of a higher version asks for it.

use core::time::Duration;
use std::sync::Arc;

use kvorum_gossip::State;

use super::{Control, ControlEffect, Note, PATIENCE, due, note};
use crate::{Address, Cluster, ClusterVersion, ControlBody, Layout, NodeId, Voter};

#[derive(Debug, Default)]
pub(super) struct Agreed {
    /// In force: saved, published, and told.
    held: Option<Arc<Cluster>>,
    /// To be in force when the save with this number is durable.
    adopting: Option<(Arc<Cluster>, u64)>,
    last_fetch: Option<Duration>,
    /// Since when it is in force.
    pub(super) since: Duration,
    /// How often a state was asked for: each time of the next member that has a newer one.
    fetches: usize,
}

impl Agreed {
    pub(super) fn new(saved: Option<Arc<Cluster>>) -> Self {
        Self { held: saved, ..Self::default() }
    }

    /// What a save that is asked for now must carry.
    pub(super) fn to_save(&self) -> Option<Arc<Cluster>> {
        self.adopting.as_ref().map(|(cluster, _)| cluster).or(self.held.as_ref()).cloned()
    }

    /// Whether a newer state is being saved.
    pub(super) fn is_changing(&self) -> bool {
        self.adopting.is_some()
    }

    /// The newest version that is known, saved or not.
    pub(super) fn newest(&self) -> ClusterVersion {
        let newest = self.adopting.as_ref().map(|(cluster, _)| cluster).or(self.held.as_ref());
        newest.map_or_else(ClusterVersion::default, |cluster| cluster.version)
    }
}

impl Control {
    /// The cluster state that this node uses, once it has one.
    #[must_use]
    pub fn cluster_state(&self) -> Option<Arc<Cluster>> {
        self.held().cloned()
    }

    /// What is in force here.
    pub(super) fn held(&self) -> Option<&Arc<Cluster>> {
        self.agreed.held.as_ref()
    }

    /// Where data lies, once that is known.
    pub(super) fn layout(&self) -> Option<&Arc<Layout>> {
        self.held()?.layout.as_ref()
    }

    /// Begins to adopt a state, if it is newer: it is saved first.
    pub(super) fn adopt(&mut self, cluster: Arc<Cluster>) {
        if cluster.version > self.agreed.newest() {
            self.keep_losses(&cluster);
            // The save that carries it is the next one to be asked for.
            self.agreed.adopting = Some((cluster, self.save_version + 1));
            self.unsaved = true;
        }
    }

    /// A member tells its state.
    pub(super) fn cluster_told(&mut self, cluster: Arc<Cluster>) {
        if self.cluster == Some(cluster.id) && self.speaks(cluster.protocol) {
            self.adopt(cluster);
        }
    }

    /// A save is durable, perhaps the one that carries a newer state.
    pub(super) fn cluster_saved(&mut self, version: u64, out: &mut impl Extend<ControlEffect>) {
        let Some((cluster, _)) = self.agreed.adopting.take_if(|(_, saving)| *saving <= version)
        else {
            return;
        };
        let before = self.agreed.held.replace(Arc::clone(&cluster));
        // Should there be a newer one already, it is asked for at once.
        self.agreed.last_fetch = None;
        self.agreed.since = self.now.elapsed;
        self.cluster = Some(cluster.id);
        self.founding.end();
        self.seat.go_on(cluster.version.next());
        self.meta.version = cluster.version;
        self.keep_layout_members();
        self.tell_meta();
        if let Some(layout) = &cluster.layout
            && before.as_ref().is_none_or(|before| before.layout.is_none())
        {
            self.laid_out = Some(self.now.elapsed);
            let (epoch, share) = (layout.epoch(), layout.share(self.me));
            let partitions = layout.partitions().count();
            note(out, Note::LayoutAdopted { epoch, partitions, share });
        }
        let keyspaces = cluster.catalog.keyspaces();
        if before.is_none_or(|before| before.catalog.keyspaces() != keyspaces) {
            let (version, keyspaces) = (cluster.version.number, keyspaces.len());
            note(out, Note::CatalogAdopted { version, keyspaces });
        }
        self.answer_changes(&cluster, out);
    }

    /// Asks for a newer state, if a member has one.
    pub(super) fn fetch_cluster(&mut self, now: Duration, out: &mut impl Extend<ControlEffect>) {
        let have = self.agreed.newest();
        let newer = || {
            let up = self.members().filter(|(member, _)| member.state() == State::Up);
            up.filter(|(_, meta)| meta.version > have)
        };
        // One after the other, for the first may be the one that cannot be reached from here.
        let Some(turn) = self.agreed.fetches.checked_rem(newer().count()) else { return };
        let to = newer().nth(turn).map(|(member, _)| Address::clone(member.address()));
        if let Some(to) = to.filter(|_| self.cluster.is_some())
            && due(&mut self.agreed.last_fetch, now, PATIENCE)
        {
            self.agreed.fetches = self.agreed.fetches.wrapping_add(1);
            self.send(to, ControlBody::FetchCluster { have }, out);
        }
    }

    /// Asks for a newer state where there must be one.
    pub(super) fn fetch_cluster_from(&self, id: NodeId, out: &mut impl Extend<ControlEffect>) {
        let have = self.agreed.newest();
        if let Some(to) = self.address_of(id) {
            self.send(to, ControlBody::FetchCluster { have }, out);
        }
    }

    /// Tells who asks, if this node knows something newer.
    pub(super) fn tell_cluster(
        &self,
        to: Address,
        have: ClusterVersion,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if let Some(cluster) = self.held().filter(|cluster| cluster.version > have) {
            self.send(to, ControlBody::Cluster(Arc::clone(cluster)), out);
        }
    }

    /// What a founder decided alone, as earlier versions had it, is voted on from now on. Only the
    /// founder begins with that, for others may have an older state; and it has an older one itself
    /// if its directory is a copy. So it first hears all members, or after a while most of them.
    pub(super) fn take_over_from_founder(&mut self, now: Duration) {
        let is_mine = |held: &&Arc<Cluster>| {
            held.version.line == 0 && held.voters.iter().any(|voter| voter.node == self.me)
        };
        let Some(held) = self.held().filter(is_mine).filter(|_| !self.agreed.is_changing()) else {
            return;
        };
        let heard = |id: NodeId| id == self.me || self.gossip.member(&id).is_some();
        let all = held.members().len();
        let known = held.members().iter().filter(|member| heard(member.id)).count();
        let is_newest = self.members().all(|(_, meta)| meta.version <= held.version);
        if is_newest && (known == all || !self.is_in_grace(now) && 2 * known > all) {
            let me = Voter { node: self.me, directory: self.directory };
            self.adopt(Arc::new(held.agreed(me)));
        }
    }

    /// The peer protocol that the cluster uses, once that is agreed on.
    #[must_use]
    pub fn protocol(&self) -> Option<u32> {
        self.held().map(|held| held.protocol).filter(|protocol| *protocol > 0)
    }

    /// Whether this version of the program speaks that protocol.
    pub(super) fn speaks(&self, protocol: u32) -> bool {
        // A founder that decided alone named none.
        protocol == 0 || self.protocols.contains(&protocol)
    }

    /// Members of the layout are never forgotten, however long they are away.
    pub(super) fn keep_layout_members(&mut self) {
        if let Some(layout) = self.layout() {
            let members = layout.members().iter().map(|member| member.id).collect();
            self.gossip.keep(members);
        }
    }
}
