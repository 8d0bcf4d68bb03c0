//! Nodes that an operator has declared lost, though they run behind a cut. The others go on without
//! them, and nobody can tell them. A read that they can answer all by themselves may be stale, as
//! long as the node that is asked has not heard of that. Every other read is judged.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_history::{Moment, Operation};
use kvorum_node::{ClientRef, NodeId, Request, View, partition_of_request};

pub(crate) struct GivenUp {
    /// How many replicas a read asks at least.
    read_replicas: usize,
    /// The last epoch in which a node was given up.
    epochs: BTreeMap<NodeId, u64>,
    /// Which client has asked such a node, and when.
    asked: BTreeSet<(u64, Moment)>,
}

impl GivenUp {
    pub(super) fn new(read_replicas: usize) -> Self {
        Self { read_replicas, epochs: BTreeMap::new(), asked: BTreeSet::new() }
    }

    /// Some node goes by this view from now on.
    pub(crate) fn published(&mut self, view: &View) {
        let Some(layout) = &view.layout else { return };
        for node in layout.removed() {
            let epoch = self.epochs.entry(*node).or_default();
            *epoch = layout.epoch().max(*epoch);
        }
    }

    /// A request comes to a node with this view.
    pub(crate) fn requested(
        &mut self,
        view: &View,
        from: ClientRef,
        request: &Request,
        at: Moment,
    ) {
        let Some(layout) = view.layout.as_ref().filter(|_| !self.epochs.is_empty()) else { return };
        let Some(partition) = partition_of_request(request, view) else { return };
        let is_news = |node| self.epochs.get(&node).is_some_and(|epoch| *epoch > layout.epoch());
        let unknown = view.replicas(partition).filter(|it| !it.removed && is_news(it.id));
        if unknown.count() >= self.read_replicas {
            self.asked.insert((from.session, at));
        }
    }

    /// Whether they alone may have answered this read.
    pub(crate) fn may_have_answered<K>(&self, read: &Operation<K>) -> bool {
        let until = read.completed.unwrap_or(read.invoked);
        self.asked.range((read.process, read.invoked)..=(read.process, until)).next().is_some()
    }
}
