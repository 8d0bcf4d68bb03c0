//! Builds the view of the cluster for the shards, and publishes it when it changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Address, GcTimes, Layout, View, ViewMember};
use kvorum_record::{ActorId, ClusterId, NodeId};

use super::ControlEffect;
use super::context::Context;
use super::identity::Identity;
use super::membership::clock::PeerClocks;
use super::topology::Topology;

/// The last published view.
#[derive(Debug, Default)]
pub(super) struct Publisher {
    published: Option<Arc<View>>,
    /// Whether the grace period for members that have not been heard from had ended.
    is_past_grace: bool,
}

impl Publisher {
    pub(super) fn published(&self) -> Option<&View> {
        self.published.as_deref()
    }

    /// Publishes the view if it differs from the previous one.
    pub(super) fn publish(
        &mut self,
        topo: Topology<'_>,
        identity: &Identity,
        clock: &PeerClocks,
        gc: Option<GcTimes>,
        cx: &mut Context,
    ) {
        let is_past = !topo.members.is_in_grace(topo.now);
        let grace_ended = core::mem::replace(&mut self.is_past_grace, is_past) != is_past;
        if !cx.take_view_is_stale() && !grace_ended {
            return;
        }
        let mut view = build_view(topo, cx.cluster(), identity)
            .with_fitness(identity.fitness(topo, clock))
            .with_gc(gc);
        if let Some(current) = topo.current() {
            view = view.with_protocol(current.protocol);
        }
        view.conditions = topo.members.conditions();
        if self.published.as_deref().is_none_or(|published| !published.same_as(&view)) {
            let view = Arc::new(view);
            self.published = Some(Arc::clone(&view));
            cx.emit(ControlEffect::Publish(view));
        }
    }
}

fn build_view(topo: Topology<'_>, cluster: Option<ClusterId>, identity: &Identity) -> View {
    let mut members: BTreeMap<NodeId, ViewMember> = topo
        .members
        .iter()
        .map(|(member, meta)| (*member.id(), topo.view_member(member, meta)))
        .collect();
    for (id, (peer, client)) in identity.incarnation().previous_addresses() {
        if let Some(member) = members.get_mut(&id) {
            (member.peer, member.client) = (Address::clone(peer), Address::clone(client));
        }
    }
    for layout_member in topo.layout().map_or_default(Layout::members) {
        members.entry(layout_member.id).or_insert_with(|| {
            let (peer, state) = topo.members.unheard(layout_member.id, topo.now);
            ViewMember {
                name: Arc::clone(&layout_member.name),
                peer: peer.unwrap_or_default(),
                client: Address::default(),
                actor: ActorId(0),
                dc: Arc::clone(&layout_member.dc),
                state,
                catalog: 0,
            }
        });
    }
    let current = topo.current();
    let waiting_for = current
        .filter(|current| current.layout.is_none())
        .map(|current| (topo.initial_members().len(), current.plan.nodes as usize));
    // Without a layout, the shards neither serve nor change their data. Under an outdated state
    // they would write records that the older release cannot read, before the operator has given it
    // up.
    let served = current.filter(|current| !current.is_outdated());
    View::new(
        topo.me,
        cluster,
        served.and_then(|current| current.layout.clone()),
        current.map_or_default(|current| Arc::clone(&current.catalog)),
        members,
        &topo.own().dc,
        waiting_for,
    )
}
