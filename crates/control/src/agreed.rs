//! This node's copy of the agreed cluster state. A newer state is saved before it is used, and used
//! before it is announced by gossip. A node that sees a higher version fetches it.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Address, Cluster, ClusterVersion, Layout};
use kvorum_gossip::State;
use kvorum_record::NodeId;

use super::Note;
use super::context::{Context, REPEAT_INTERVAL, due};
use super::membership::Membership;
use crate::ControlBody;

/// The latest decided cluster state, and a newer one while it is being saved.
#[derive(Debug)]
pub(super) struct AgreedState {
    /// The state in force: saved, published and announced.
    current: Option<Arc<Cluster>>,
    /// A newer state that takes effect when the save with this number is durable.
    adopting: Option<(Arc<Cluster>, u64)>,
    last_fetch: Option<Duration>,
    /// When `current` took effect.
    since: Duration,
    /// Number of fetches so far, used to rotate among the members that have a newer state.
    fetches: usize,
    /// When this process learned the first layout; `None` if it started with one.
    laid_out: Option<Duration>,
    /// The peer protocols that this program supports.
    protocols: RangeInclusive<u32>,
}

impl AgreedState {
    pub(super) fn new(current: Option<Arc<Cluster>>, protocols: RangeInclusive<u32>) -> Self {
        Self {
            current,
            adopting: None,
            last_fetch: None,
            since: Duration::ZERO,
            fetches: 0,
            laid_out: None,
            protocols,
        }
    }

    /// The state that the next save must contain.
    pub(super) fn to_save(&self) -> Option<Arc<Cluster>> {
        self.adopting.as_ref().map(|(cluster, _)| cluster).or(self.current.as_ref()).cloned()
    }

    /// Whether a newer state is being saved.
    pub(super) fn is_changing(&self) -> bool {
        self.adopting.is_some()
    }

    /// The newest known version, whether or not it has been saved.
    pub(super) fn newest(&self) -> ClusterVersion {
        let newest = self.adopting.as_ref().map(|(cluster, _)| cluster).or(self.current.as_ref());
        newest.map_or_else(ClusterVersion::default, |cluster| cluster.version)
    }

    /// The state in force on this node.
    pub(super) fn current(&self) -> Option<&Arc<Cluster>> {
        self.current.as_ref()
    }

    /// The layout, once there is one.
    pub(super) fn layout(&self) -> Option<&Layout> {
        self.current()?.layout.as_deref()
    }

    /// Whether this build understands a state with that peer protocol. It serves no data under an
    /// outdated one, but must still learn of it, to vote on the switch.
    pub(super) fn supports(&self, protocol: u32) -> bool {
        protocol <= *self.protocols.end()
    }

    pub(super) fn protocols(&self) -> &RangeInclusive<u32> {
        &self.protocols
    }

    /// When the current state came into force.
    pub(super) fn adopted_at(&self) -> Duration {
        self.since
    }

    /// When this process learned the first layout; `None` if it started with one.
    pub(super) fn laid_out_at(&self) -> Option<Duration> {
        self.laid_out
    }

    /// Saves a newer state. It comes into force in [`Self::saved`].
    pub(super) fn adopt(&mut self, cluster: Arc<Cluster>, cx: &mut Context) {
        self.adopting = Some((cluster, cx.request_save()));
    }

    /// A save is durable, perhaps the one that carries a newer state.
    /// Returns the state that has come into force, if any.
    pub(super) fn saved(
        &mut self,
        version: u64,
        members: &mut Membership,
        cx: &mut Context,
    ) -> Option<Arc<Cluster>> {
        let (cluster, _) = self.adopting.take_if(|(_, saving)| *saving <= version)?;
        let before = self.current.replace(Arc::clone(&cluster));
        // If an even newer state exists, fetch it immediately.
        self.last_fetch = None;
        self.since = cx.elapsed();
        cx.set_cluster(cluster.id);
        if let Some(layout) = &cluster.layout {
            members.keep(layout);
        }
        members.update(cx, |own| own.version = cluster.version);
        if let Some(layout) = &cluster.layout
            && before.as_ref().is_none_or(|before| before.layout.is_none())
        {
            self.laid_out = Some(cx.elapsed());
            let (epoch, share) = (layout.epoch(), layout.share(members.me()));
            let partitions = layout.partition_count();
            cx.note(Note::LayoutAdopted { epoch, partitions, share });
        }
        let keyspaces = cluster.catalog.keyspaces();
        if before.is_none_or(|before| before.catalog.keyspaces() != keyspaces) {
            let (version, keyspaces) = (cluster.version.number, keyspaces.len());
            cx.note(Note::CatalogAdopted { version, keyspaces });
        }
        Some(cluster)
    }

    /// Fetches a newer state, if a member has one.
    pub(super) fn fetch(&mut self, members: &Membership, cx: &mut Context) {
        let have = self.newest();
        let newer = || {
            let up = members.iter().filter(|(member, _)| member.state() == State::Up);
            up.filter(|(_, meta)| meta.version > have)
        };
        // Rotate, because any one member may be unreachable from here.
        let Some(turn) = self.fetches.checked_rem(newer().count()) else { return };
        let to = newer().nth(turn).map(|(member, _)| Address::clone(member.address()));
        if let Some(to) = to.filter(|_| cx.cluster().is_some())
            && due(&mut self.last_fetch, cx.elapsed(), REPEAT_INTERVAL)
        {
            self.fetches = self.fetches.wrapping_add(1);
            cx.send(to, ControlBody::FetchCluster { have });
        }
    }

    /// Fetches the state from a member that is known to have a newer one.
    pub(super) fn fetch_from(&self, id: NodeId, members: &Membership, cx: &mut Context) {
        let have = self.newest();
        if let Some(to) = members.address_of(id) {
            cx.send(to, ControlBody::FetchCluster { have });
        }
    }

    /// Sends this node's state to `to` if it is newer than `have`.
    pub(super) fn send_if_newer(&self, to: Address, have: ClusterVersion, cx: &mut Context) {
        if let Some(cluster) = self.current().filter(|cluster| cluster.version > have) {
            cx.send(to, ControlBody::Cluster(Arc::clone(cluster)));
        }
    }
}
