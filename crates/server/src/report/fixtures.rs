//! Views of small clusters, for tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Catalog, Layout, LayoutMember, View, ViewMember};
use kvorum_gossip::State;
use kvorum_record::{ActorId, NodeId};
use kvorum_ring::{Partitions, Replication};

/// What n1 sees of the nodes n1 and up in these data centres, each of which has three replicas of
/// eight partitions. The nodes with the numbers `down` are down.
pub(crate) fn view_of(centres: &[&str], down: &[u64]) -> View {
    let mut placed = Vec::new();
    let mut members = BTreeMap::new();
    for (number, centre) in (1..).zip(centres) {
        let id = NodeId(number);
        let name: Arc<str> = format!("n{number}").into();
        let dc: Arc<str> = (*centre).into();
        let rack = "r".into();
        placed.push(LayoutMember { id, name: name.clone(), dc: dc.clone(), rack, weight: 1 });
        let state = if down.contains(&number) { State::Down } else { State::Up };
        let member = ViewMember {
            name,
            peer: "peer".into(),
            client: "client".into(),
            actor: ActorId(number),
            dc,
            state,
            catalog: 0,
        };
        members.insert(id, member);
    }
    let partitions = Partitions::new(8).unwrap();
    let layout = Layout::found(partitions, &Replication::PerCentre(3), placed).unwrap();
    let catalog = Arc::new(Catalog::default());
    View::new(NodeId(1), None, Some(Arc::new(layout)), catalog, members, centres[0], None)
}
