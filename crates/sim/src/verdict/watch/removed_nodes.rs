//! Tracks nodes that an operator removed as lost while they were still running behind a network
//! partition. The cluster continues without them, and cannot notify them. A read may be stale if
//! they can serve it alone and its coordinator has not learned of the removal. All other reads are
//! checked.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::View;
use kvorum_history::{Moment, Operation};
use kvorum_node::{ClientRef, ClientRequest};
use kvorum_record::NodeId;

pub(crate) struct RemovedNodes {
    /// The minimum number of replicas that a read queries.
    read_replicas: usize,
    /// The last layout epoch that lists each node as removed.
    epochs: BTreeMap<NodeId, u64>,
    /// The session and time of each request that removed nodes could have served alone.
    asked: BTreeSet<(u64, Moment)>,
}

impl RemovedNodes {
    pub(super) fn new(read_replicas: usize) -> Self {
        Self { read_replicas, epochs: BTreeMap::new(), asked: BTreeSet::new() }
    }

    /// Observes a view that a node has published.
    pub(crate) fn published(&mut self, view: &View) {
        let Some(layout) = &view.layout else { return };
        for node in layout.removed() {
            let epoch = self.epochs.entry(*node).or_default();
            *epoch = layout.epoch().max(*epoch);
        }
    }

    /// Observes a request arriving at a node with this view.
    pub(crate) fn requested(
        &mut self,
        view: &View,
        from: ClientRef,
        request: &ClientRequest,
        at: Moment,
    ) {
        let Some(layout) = view.layout.as_ref().filter(|_| !self.epochs.is_empty()) else { return };
        let Some(partition) = request.partition(view) else { return };
        let is_news = |node| self.epochs.get(&node).is_some_and(|epoch| *epoch > layout.epoch());
        let unknown = view.replicas(partition).filter(|it| !it.removed && is_news(it.id));
        if unknown.count() >= self.read_replicas {
            self.asked.insert((from.session, at));
        }
    }

    /// Whether a node has been removed, and has yet to learn that.
    pub(crate) fn is_unaware(&self, view: &View) -> bool {
        view.layout.as_ref().is_some_and(|layout| {
            !layout.is_removed(view.me) && self.epochs.get(&view.me) > Some(&layout.epoch())
        })
    }

    /// Whether a view includes all removals.
    pub(crate) fn are_known_to(&self, view: &View) -> bool {
        self.epochs.values().max().copied() <= view.layout.as_ref().map(|layout| layout.epoch())
    }

    /// Whether removed nodes alone may have served this read.
    pub(crate) fn may_have_served<K>(&self, read: &Operation<K>) -> bool {
        let until = read.completed.unwrap_or(read.invoked);
        self.asked.range((read.process, read.invoked)..=(read.process, until)).next().is_some()
    }
}
