//! The order in which nodes are tried for one request. It is independent of the operation and its
//! outcome.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use kvorum_wire::v1::RangeRequest;
use tokio::sync::Notify;

use crate::routing::home::Home;
use crate::routing::node::Node;
use crate::routing::standing::{SharedLatency, Tolerance};
use crate::routing::table::{Listed, Order, Table};
use crate::transport::dialer::Dialer;
use crate::transport::identity::ClusterPin;
use crate::{Config, Error, Route};

/// Maximum number of nodes tried per request that are neither replicas nor endpoints.
const MAX_EXTRA_NODES: usize = 3;

/// The nodes a client knows.
#[derive(Debug)]
pub(crate) struct Routes {
    endpoints: Vec<Arc<Node>>,
    /// `None` until there is a topology, and always if only the endpoints are used.
    table: RwLock<Option<Arc<Table>>>,
    home: Mutex<Home>,
    turn: AtomicUsize,
    route: Route,
    /// Notified whenever a session with any node ends, or the topology may have changed.
    pub(crate) ended: Arc<Notify>,
    pub(crate) dialer: Dialer,
    /// Connections to each node.
    connections: usize,
    /// The response times of single-key reads and writes, over all nodes.
    pub(crate) reads: SharedLatency,
    pub(crate) writes: SharedLatency,
}

/// The routing key of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Target<'a> {
    Key(&'a [u8]),
    /// A key that is written in a `strong` keyspace. Any node but its leader would forward it.
    Leader(&'a [u8]),
    /// The partition of a scan's cursor.
    Partition(u32),
    Range(&'a RangeRequest),
    Anything,
}

/// Iterates over the candidate nodes for one request, each once unless it is deferred.
pub(crate) struct Candidates<'a> {
    routes: &'a Routes,
    table: Option<Arc<Table>>,
    partition: Option<u32>,
    order: Order,
    turn: usize,
    /// The node that was returned first.
    first: Option<Arc<Node>>,
    /// The remaining nodes. Computed lazily, because most requests need only one node.
    rest: Option<std::vec::IntoIter<Arc<Node>>>,
    /// The nodes that the request has left because they were silent. They come again at the end.
    deferred: VecDeque<Arc<Node>>,
    is_repeating: bool,
}

impl Routes {
    pub(crate) fn new(config: &Config) -> Result<Routes, Error> {
        let ended = Arc::new(Notify::new());
        let cluster = ClusterPin::new(config.cluster.as_deref());
        let dialer = Dialer::new(cluster, config.credentials.clone());
        let node = |address: &String| {
            Node::new(address, config.connections, Arc::clone(&ended), dialer.clone()).map(Arc::new)
        };
        let mut endpoints: Vec<Arc<Node>> = Vec::new();
        for address in &config.endpoints {
            if !endpoints.iter().any(|node| node.address() == address) {
                endpoints.push(node(address)?);
            }
        }
        Ok(Routes {
            endpoints,
            table: RwLock::default(),
            home: Mutex::new(Home::new(config.dc.clone(), &config.endpoints)),
            turn: AtomicUsize::new(0),
            route: config.route,
            ended,
            dialer,
            connections: config.connections,
            reads: SharedLatency::default(),
            writes: SharedLatency::default(),
        })
    }

    pub(crate) fn candidates(&self, target: Target<'_>) -> Candidates<'_> {
        self.candidates_in("", target, false)
    }

    /// Like [`Routes::candidates`], with the placement of `keyspace`. If that is out of date, the
    /// node forwards the request.
    pub(crate) fn candidates_in(
        &self,
        keyspace: &str,
        target: Target<'_>,
        is_strong: bool,
    ) -> Candidates<'_> {
        let table = self.table();
        let routing = table.as_ref().filter(|_| self.route == Route::Replicas);
        let partition = routing.and_then(|table| table.partition_of(keyspace, target));
        // Requests that are routed by partition do not advance the round-robin.
        let has_turn = partition.is_none() && self.route != Route::InOrder;
        let turn = if !has_turn { 0 } else { self.turn.fetch_add(1, Ordering::Relaxed) };
        // A journal's leader also serves all its reads.
        let has_journals = is_strong && routing.is_some_and(|table| table.has_groups(keyspace));
        let order = if has_journals || matches!(target, Target::Leader(_)) {
            Order::Leader
        } else {
            Order::Nearest
        };
        Candidates {
            routes: self,
            table,
            partition,
            order,
            turn,
            first: None,
            rest: None,
            deferred: VecDeque::new(),
            is_repeating: false,
        }
    }

    /// Returns the node with this address, if it is known.
    pub(crate) fn find(&self, address: &str) -> Option<Arc<Node>> {
        let endpoint = self.endpoints.iter().find(|node| node.address() == address).cloned();
        endpoint.or_else(|| self.table()?.find(address).cloned())
    }

    /// Returns the node with this address, creating it if necessary.
    pub(crate) fn node(&self, address: &str) -> Result<Arc<Node>, Error> {
        let new =
            || Node::new(address, self.connections, Arc::clone(&self.ended), self.dialer.clone());
        self.find(address).map_or_else(|| new().map(Arc::new), Ok)
    }

    pub(crate) fn endpoints(&self) -> &[Arc<Node>] {
        &self.endpoints
    }

    pub(crate) fn home(&self) -> MutexGuard<'_, Home> {
        self.home.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the topology fetched again in the background.
    pub(crate) fn request_refresh(&self) {
        self.ended.notify_one();
    }

    pub(crate) fn install(&self, table: Table) {
        *self.table.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(table));
    }

    pub(crate) fn table(&self) -> Option<Arc<Table>> {
        self.table.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Candidates<'_> {
    /// Returns the next node to try.
    pub(crate) fn next(&mut self) -> Option<Arc<Node>> {
        let Some(first) = &self.first else {
            let first = self.preferred().or_else(|| self.all().into_iter().next());
            self.first.clone_from(&first);
            return first;
        };
        if self.rest.is_none() {
            let mut all = self.all();
            all.retain(|node| !Arc::ptr_eq(first, node));
            self.rest = Some(all.into_iter());
        }
        let fresh = self.rest.as_mut().and_then(Iterator::next);
        self.is_repeating = fresh.is_none();
        fresh.or_else(|| self.deferred.pop_front())
    }

    /// Has a node returned once more after all others, because it may only be slow.
    pub(crate) fn defer(&mut self, node: Arc<Node>) {
        self.deferred.push_back(node);
    }

    /// Whether the node that was returned last is a deferred one.
    pub(crate) fn is_repeating(&self) -> bool {
        self.is_repeating
    }

    /// The node that would have come first, if it was skipped for being late.
    pub(crate) fn skipped(&self) -> Option<&Arc<Node>> {
        let first = self.first.as_ref()?;
        self.alternatives().next().filter(|usual| !Arc::ptr_eq(usual, first))
    }

    /// Whether a node other than `late` is an alternative, and is not late itself.
    pub(crate) fn has_prompt_alternative(&self, late: &Arc<Node>) -> bool {
        let is_prompt = |node: &Arc<Node>| !node.is_later_than(Tolerance::None);
        self.tolerance() == Tolerance::None
            && self.alternatives().any(|node| !Arc::ptr_eq(node, late) && is_prompt(node))
    }

    /// Whether another node remains.
    pub(crate) fn has_next(&self) -> bool {
        let listed = self.table.as_ref().map_or(0, |table| table.nodes.len());
        match &self.rest {
            Some(rest) => !rest.as_slice().is_empty() || !self.deferred.is_empty(),
            None => listed.max(self.routes.endpoints.len()) > 1,
        }
    }

    fn tolerance(&self) -> Tolerance {
        match (self.routes.route, self.order) {
            (Route::InOrder, _) => Tolerance::Any,
            (_, Order::Leader) => Tolerance::Brief,
            (_, Order::Nearest) => Tolerance::None,
        }
    }

    /// The nodes among which lateness chooses, in their usual order. Unless the request is for a
    /// leader, they are all in the same data centre, because `local_quorum` would mean other
    /// replicas elsewhere.
    fn alternatives(&self) -> impl Iterator<Item = &Arc<Node>> {
        let routed = self.table.as_deref().zip(self.partition);
        let replicas = routed.into_iter().flat_map(|(table, partition)| {
            let mut up = table.replicas(partition, self.order).filter(|it| it.up).peekable();
            let centre = up.peek().map(|first| first.centre);
            let is_for_leader = self.order == Order::Leader;
            up.filter(move |replica| is_for_leader || Some(replica.centre) == centre)
                .map(|replica| &replica.node)
        });
        replicas.chain(self.endpoints_in_turn().take_while(move |_| routed.is_none()))
    }

    fn endpoints_in_turn(&self) -> impl Iterator<Item = &Arc<Node>> {
        let endpoints = &self.routes.endpoints;
        (0..endpoints.len()).map(|offset| &endpoints[(self.turn + offset) % endpoints.len()])
    }

    /// Fast path for the first node of `all`, without building the list.
    fn preferred(&self) -> Option<Arc<Node>> {
        self.alternatives().find(|node| !node.is_later_than(self.tolerance())).cloned()
    }

    /// Lists every candidate once: prompt alternatives, other live replicas, some other nodes, the
    /// endpoints, then replicas that are down. Within each group, the client's data centres come
    /// first. Nodes that serve nothing come last.
    fn all(&self) -> Vec<Arc<Node>> {
        let in_turn = self.endpoints_in_turn();
        let prompt = self.alternatives().filter(|node| !node.is_later_than(self.tolerance()));
        let mut nodes: Vec<&Arc<Node>> = prompt.collect();
        if let (Some(table), Some(partition)) = (&self.table, self.partition) {
            let (up, down): (Vec<_>, Vec<_>) =
                table.replicas(partition, self.order).partition(|it| it.up);
            let start = partition as usize % table.nodes.len().max(1);
            let others = table.nodes[start..].iter().chain(&table.nodes[..start]);
            let others = local_first(others)
                .filter(|it| it.up && !up.iter().any(|held| Arc::ptr_eq(&held.node, &it.node)));
            nodes.extend(up.iter().copied().chain(others.take(MAX_EXTRA_NODES)).map(|it| &it.node));
            nodes.extend(in_turn);
            nodes.extend(down.iter().map(|it| &it.node));
        } else {
            nodes.extend(in_turn);
            let listed = local_first(self.table.iter().flat_map(|table| &table.nodes));
            let up = listed.clone().filter(|member| member.up);
            nodes.extend(up.take(MAX_EXTRA_NODES).map(|member| &member.node));
            if self.routes.route != Route::Replicas {
                nodes.extend(listed.map(|member| &member.node));
            }
        }
        let mut once: Vec<Arc<Node>> = Vec::with_capacity(nodes.len());
        for node in nodes {
            if !once.iter().any(|earlier| Arc::ptr_eq(earlier, node)) {
                once.push(Arc::clone(node));
            }
        }
        once.sort_by_cached_key(|node| node.is_avoided());
        once
    }
}

fn local_first<'a>(
    members: impl Iterator<Item = &'a Listed> + Clone,
) -> impl Iterator<Item = &'a Listed> + Clone {
    let local = members.clone().filter(|member| member.local);
    local.chain(members.filter(|member| !member.local))
}

#[cfg(test)]
mod tests {
    use kvorum_wire::v1::{TopologyNode, TopologyResponse, TopologyRow};

    use super::*;

    fn routes(endpoints: &[&str]) -> Routes {
        Routes::new(&Config::new(endpoints.iter().copied())).unwrap()
    }

    fn candidates(routes: &Routes, target: Target<'_>) -> Vec<String> {
        let mut candidates = routes.candidates(target);
        let mut order = Vec::new();
        while let Some(node) = candidates.next() {
            order.push(node.address().to_owned());
        }
        assert!(!candidates.has_next());
        order
    }

    /// Nodes a to e, of which b is down; one partition, held by b, c and d.
    fn install(routes: &Routes) {
        let node = |name: &str| TopologyNode {
            client: format!("{name}:1"),
            up: name != "b",
            ..Default::default()
        };
        let topology = TopologyResponse {
            epoch: 1,
            partitions: 1,
            nodes: ["a", "b", "c", "d", "e"].map(node).into(),
            rows: vec![TopologyRow { nodes: vec![1, 2, 3] }],
            ..Default::default()
        };
        install_topology(routes, topology);
    }

    fn install_topology(routes: &Routes, topology: TopologyResponse) {
        let home = routes.home().centres(&topology.nodes);
        let find = |address: &str| routes.node(address).ok();
        routes.install(Table::new(topology, &home, find).unwrap());
    }

    /// The data centres `p` and `r`; one partition, held by two of the three nodes in each.
    fn install_two_centres(routes: &Routes, down: &[&str]) {
        let node = |name: &str| TopologyNode {
            client: format!("{name}:1"),
            dc: name[..1].to_owned(),
            up: !down.contains(&name),
            ..Default::default()
        };
        let topology = TopologyResponse {
            epoch: 1,
            partitions: 1,
            nodes: ["p1", "p2", "p3", "r1", "r2", "r3"].map(node).into(),
            rows: vec![TopologyRow { nodes: vec![0, 3, 1, 4] }],
            ..Default::default()
        };
        install_topology(routes, topology);
    }

    #[tokio::test]
    async fn requests_stay_in_the_centre_of_the_endpoints_while_it_has_a_replica() {
        let routes = routes(&["r3:1"]);
        install_two_centres(&routes, &[]);
        let order = candidates(&routes, Target::Key(b"k"));
        assert_eq!(order, ["r1:1", "r2:1", "p1:1", "p2:1", "r3:1", "p3:1"]);
        assert_eq!(candidates(&routes, Target::Anything), ["r3:1", "r1:1", "r2:1"]);
        assert_eq!(candidates(&routes, Target::Leader(b"k"))[0], "p1:1");

        install_two_centres(&routes, &["r1"]);
        assert_eq!(candidates(&routes, Target::Key(b"k"))[0], "r2:1");
        install_two_centres(&routes, &["r1", "r2"]);
        assert_eq!(candidates(&routes, Target::Key(b"k"))[0], "p1:1");
    }

    #[tokio::test]
    async fn with_endpoints_in_two_centres_a_key_stays_in_one() {
        let routes = routes(&["r3:1", "p3:1"]);
        install_two_centres(&routes, &[]);
        assert_eq!(candidates(&routes, Target::Key(b"k"))[..4], ["p1:1", "p2:1", "r1:1", "r2:1"]);
    }

    #[tokio::test]
    async fn endpoints_are_tried_round_robin() {
        let routes = routes(&["a:1", "b:1", "c:1", "a:1"]);
        assert_eq!(candidates(&routes, Target::Key(b"k")), ["a:1", "b:1", "c:1"]);
        assert_eq!(candidates(&routes, Target::Key(b"k")), ["b:1", "c:1", "a:1"]);
        assert_eq!(candidates(&routes, Target::Anything), ["c:1", "a:1", "b:1"]);
    }

    #[tokio::test]
    async fn in_order_uses_the_first_endpoint_until_it_is_unresponsive() {
        let config = Config::new(["a:1", "b:1", "c:1"]).route(Route::InOrder);
        let routes = Routes::new(&config).unwrap();
        for _ in 0..2 {
            assert_eq!(candidates(&routes, Target::Key(b"k")), ["a:1", "b:1", "c:1"]);
        }
        routes.find("a:1").unwrap().avoid();
        assert_eq!(candidates(&routes, Target::Key(b"k")), ["b:1", "c:1", "a:1"]);
    }

    #[tokio::test]
    async fn replicas_that_are_up_come_first_and_those_down_last() {
        let routes = routes(&["e:1", "z:1"]);
        install(&routes);
        let order = candidates(&routes, Target::Key(b"k"));
        assert_eq!(order, ["c:1", "d:1", "a:1", "e:1", "z:1", "b:1"]);
        assert_eq!(candidates(&routes, Target::Partition(0)), order);
        assert_eq!(candidates(&routes, Target::Anything)[..2], ["e:1", "z:1"]);
    }

    #[tokio::test]
    async fn member_failover_tries_the_endpoints_and_then_every_member() {
        let config = Config::new(["z:1"]).route(Route::Endpoints).member_failover(true);
        let routes = Routes::new(&config).unwrap();
        install(&routes);
        let order = candidates(&routes, Target::Leader(b"k"));
        assert_eq!(order, ["z:1", "a:1", "c:1", "d:1", "b:1", "e:1"]);
    }

    #[tokio::test]
    async fn an_unresponsive_node_is_tried_last() {
        let routes = routes(&["e:1"]);
        install(&routes);
        routes.find("c:1").unwrap().avoid();
        assert_eq!(candidates(&routes, Target::Key(b"k")), ["d:1", "a:1", "e:1", "b:1", "c:1"]);
    }
}
