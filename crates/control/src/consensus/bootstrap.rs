//! Cluster bootstrap. The initial members are the nodes named in any `--seeds`. All of them must
//! vote for the first state, so a single one that remembers a cluster or an earlier vote blocks
//! every other attempt. They exchange their seed lists to agree on the initial members. A node
//! without seeds bootstraps alone. Before proposing, they listen briefly: they might all be members
//! that have lost their data directories, in which case the rest of their cluster contacts them.
//!
//! A seed that is not a node's advertised address is *indirect*: a name shared by many nodes, or a
//! load balancer. It may show each node a different part of the cluster, so such a bootstrap also
//! waits until `--initial-nodes` nodes are in contact. Without that setting, a name that stands for
//! several nodes bootstraps no cluster.
//!
//! A node that is the only initial member has nobody who could remember a cluster for it. If it has
//! lost its directory while its peers are down, it would start a second cluster at the old address.
//! So it can be told to wait until as many new nodes are in contact as there are replicas.

use core::time::Duration;
use kvorum_cluster::{Address, Candidate, Cluster, Plan};
use kvorum_record::{ClusterId, NodeId, Secret};
use kvorum_ring::Replication;
use std::collections::{BTreeMap, BTreeSet};

use super::proposer::Elector;
use super::seed_names::SeedNames;
use crate::context::{Context, due};
use crate::membership::candidate;
use crate::topology::Topology;
use crate::{ControlBody, ControlConfig, Note};

/// How long a node listens before it bootstraps. Peers retry a broken connection within a second.
const LISTEN_PERIOD: Duration = Duration::from_millis(1200);
/// Maximum number of initial members.
pub(crate) const MAX_SEEDS: usize = 64;
/// Interval between greetings to the seeds.
const GREETING_INTERVAL: Duration = Duration::from_millis(250);
/// Delay between the proposals of successive initial members.
const PROPOSAL_STAGGER: Duration = Duration::from_secs(1);
/// How long a greeting counts as contact.
const GREETING_TTL: Duration = Duration::from_secs(2);
/// Maximum number of greeting nodes that are tracked.
const MAX_GREETERS: usize = 4096;
/// How long a node that is not a seed expects its seeds to take to bootstrap.
const EXPECTED_BOOTSTRAP_TIME: Duration = Duration::from_secs(5);

/// The parameters with which a node would bootstrap a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Founding {
    /// The cluster's id if this node's proposal is accepted.
    pub cluster: ClusterId,
    /// The secret that the members will share.
    pub secret: Secret,
    /// The number of nodes to wait for, and the parameters of the first layout.
    pub plan: Plan,
}

/// Discovers the initial members, and decides when to propose the first state.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    /// `None` once a cluster is known, or if bootstrap is impossible.
    founding: Option<Founding>,
    /// Whether the first state requires TLS and tokens.
    is_closed: bool,
    /// Whether this node may bootstrap as the only initial member without waiting for other nodes.
    allows_lone: bool,
    /// Why this node cannot bootstrap a cluster.
    error: Option<String>,
    /// This node's `--seeds`.
    own_seeds: Vec<Address>,
    /// The resolved addresses of seeds that are host names.
    names: SeedNames,
    /// When each node without a cluster last greeted this one.
    greeters: BTreeMap<NodeId, Duration>,
    /// The transitive closure of `own_seeds` over the seeds' own seed lists.
    seeds: Vec<Address>,
    /// The node that responded at each seed.
    responses: BTreeMap<Address, SeedResponse>,
    /// Whether some node's `--seeds`, possibly this node's own, names this node.
    is_seed: bool,
    greeted: Option<Duration>,
    /// Since when all initial members have been known.
    complete: Option<Duration>,
}

/// A node that responded at a seed address.
#[derive(Debug)]
struct SeedResponse {
    founder: Candidate,
    address: Address,
    /// That node's seeds.
    seeds: Vec<Address>,
    /// The newest peer protocol that it supports; 0 if that is unknown.
    protocol: u32,
}

/// Too few nodes are in contact for a bootstrap.
struct Shortfall<'a> {
    /// The indirect seed that makes this node wait; `None` if it waits because it is alone.
    seed: Option<&'a Address>,
    found: usize,
    required: usize,
}

impl Bootstrap {
    pub(crate) fn new(founding: Option<Founding>, config: &ControlConfig) -> Self {
        let own_seeds = config.seeds.clone();
        let mut names = SeedNames::default();
        for seed in &config.seed_names {
            names.expect(Address::clone(seed));
        }
        Self {
            founding,
            is_closed: config.bootstraps_closed,
            allows_lone: config.may_bootstrap_alone,
            error: None,
            seeds: own_seeds.clone(),
            is_seed: own_seeds.is_empty(),
            own_seeds,
            names,
            greeters: BTreeMap::new(),
            responses: BTreeMap::new(),
            greeted: None,
            complete: None,
        }
    }

    /// Ends the bootstrap, because a cluster is known.
    pub(crate) fn end(&mut self) {
        self.founding = None;
    }

    pub(crate) fn has_seeds(&self) -> bool {
        !self.own_seeds.is_empty()
    }

    /// Whether `address` is one of this node's seeds, or an address that one of them resolves to.
    pub(crate) fn has_seed(&self, address: &Address) -> bool {
        self.own_seeds.iter().chain(self.names.addresses()).any(|seed| seed == address)
    }

    /// Whether a message comes from a seed. A node joins the cluster of its seeds.
    pub(crate) fn is_from_seed(&self, reply_to: &Address, body: &ControlBody) -> bool {
        let is_response =
            matches!(body, ControlBody::Greeted { at, .. } if self.seeds.contains(at));
        is_response || self.responses.values().any(|response| response.address == *reply_to)
    }

    /// Recomputes the transitive seed list, dropping seeds that no node lists any more.
    pub(crate) fn gather_seeds(&mut self) {
        let mut seeds = self.own_seeds.clone();
        for address in self.names.addresses() {
            if !seeds.contains(address) {
                seeds.push(Address::clone(address));
            }
        }
        let mut next = 0;
        while let Some(seed) = seeds.get(next) {
            next += 1;
            for seed in self.responses.get(seed).iter().flat_map(|response| &response.seeds) {
                if seeds.len() < MAX_SEEDS && !seeds.contains(seed) {
                    seeds.push(Address::clone(seed));
                }
            }
        }
        if seeds != self.seeds {
            self.complete = None;
            self.responses.retain(|seed, _| seeds.contains(seed));
            self.seeds = seeds;
        }
    }

    /// The seeds that have not responded yet.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &Address> {
        let has_responded = |seed: &Address| self.responses.contains_key(seed);
        let is_named = |seed: &Address| {
            self.own_seeds.contains(seed)
                || self.responses.values().any(|response| response.seeds.contains(seed))
        };
        let named = self.seeds.iter().filter(|seed| !has_responded(seed) && is_named(seed));
        let resolved = self.indirect().flat_map(|name| self.names.missing(name, has_responded));
        named.chain(resolved).collect::<BTreeSet<_>>().into_iter()
    }

    /// This node's seeds that no node advertises as its own address.
    fn indirect(&self) -> impl Iterator<Item = &Address> {
        self.own_seeds
            .iter()
            .filter(|seed| self.responses.values().all(|response| response.address != **seed))
    }

    /// The seeds to pass on to other initial members. Their name server may list other nodes, so
    /// the nodes behind this node's names are included.
    fn seeds_to_share(&self) -> Vec<Address> {
        let mut seeds = self.own_seeds.clone();
        for response in self.names.addresses().filter_map(|address| self.responses.get(address)) {
            if seeds.len() < MAX_SEEDS && !seeds.contains(&response.address) {
                seeds.push(Address::clone(&response.address));
            }
        }
        seeds
    }

    /// The number of nodes to wait for, if this node is the only initial member and may not
    /// bootstrap alone.
    fn nodes_for_lone_member(&self, me: NodeId, plan: &Plan) -> Option<u32> {
        let has_others = self.responses.values().any(|response| response.founder.member.id != me);
        if self.allows_lone || has_others {
            return None;
        }
        let replicas = match &plan.replication {
            Replication::PerCentre(factor) => u32::from(*factor),
            Replication::Centres(factors) => factors.values().copied().map(u32::from).sum(),
        };
        Some(replicas.max(plan.nodes))
    }

    /// A seed name that stands for several nodes, if nothing says how many there are. Its name
    /// server may show other nodes another part of the cluster, and each part would bootstrap.
    fn uncounted_name(&self) -> Option<&Address> {
        if self.allows_lone {
            return None;
        }
        self.indirect().find(|name| {
            let responses = self.names.addresses_of(name).filter_map(|at| self.responses.get(at));
            BTreeSet::from_iter(responses.map(|response| response.founder.member.id)).len() > 1
        })
    }

    fn shortfall(&self, me: NodeId, now: Duration) -> Option<Shortfall<'_>> {
        let plan = &self.founding.as_ref()?.plan;
        let (seed, required) = match self.nodes_for_lone_member(me, plan) {
            Some(nodes) => (None, nodes as usize),
            None => (Some(self.indirect().next()?), plan.nodes as usize),
        };
        let greeters = self.greeters.iter().filter(|(_, at)| now < **at + GREETING_TTL);
        let initial_members = self.responses.values().map(|response| response.founder.member.id);
        let nodes: BTreeSet<NodeId> =
            greeters.map(|(id, _)| *id).chain(initial_members).chain([me]).collect();
        let found = nodes.len();
        if found < required { Some(Shortfall { seed, found, required }) } else { None }
    }

    /// Why this node's settings do not allow a bootstrap.
    pub(crate) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Records the addresses of a seed name. Returns those that gossip should contact.
    pub(crate) fn seed_resolved(
        &mut self,
        seed: Address,
        addresses: Vec<Address>,
        cx: &Context,
    ) -> Vec<Address> {
        let addresses = self.names.set(seed, addresses);
        if cx.cluster().is_none() {
            self.gather_seeds();
        }
        // Members that all restart at new addresses find each other only this way.
        if cx.cluster().is_some() && addresses.len() > 1 { addresses } else { Vec::new() }
    }

    /// Greets the seeds, which learn that they are initial members and identify themselves.
    pub(crate) fn greet_seeds(&mut self, now: Duration, cx: &mut Context) {
        if self.founding.is_none()
            || cx.cluster().is_some()
            || self.seeds.is_empty()
            || !due(&mut self.greeted, now, GREETING_INTERVAL)
        {
            return;
        }
        for at in self.seeds.clone() {
            cx.send(Address::clone(&at), ControlBody::Greet { at });
        }
    }

    /// Handles a greeting from a node that has no cluster and lists this node as a seed.
    pub(crate) fn greeted(
        &mut self,
        topo: Topology<'_>,
        from: NodeId,
        at: Address,
        reply_to: Address,
        cx: &mut Context,
    ) {
        self.is_seed = true;
        let now = topo.now;
        let greeters = &mut self.greeters;
        greeters.retain(|_, at| now < *at + GREETING_TTL);
        if greeters.len() < MAX_GREETERS {
            greeters.insert(from, now);
        }
        let founder = candidate(topo.me, topo.own());
        let seeds = self.seeds_to_share();
        let protocol = topo.own().protocol;
        cx.send(reply_to, ControlBody::Greeted { at, founder, seeds, protocol });
    }

    /// Records a seed's identity and its own seed list.
    pub(crate) fn on_greeted(
        &mut self,
        at: Address,
        founder: Candidate,
        reply_to: Address,
        seeds: Vec<Address>,
        protocol: u32,
    ) {
        if self.seeds.contains(&at) {
            self.responses.insert(at, SeedResponse { founder, address: reply_to, seeds, protocol });
            self.gather_seeds();
        }
    }

    /// The voters on the first state, once it is this node's turn to propose it.
    pub(crate) fn initial_voters(
        &mut self,
        topo: Topology<'_>,
        cx: &Context,
    ) -> Option<BTreeMap<NodeId, Elector>> {
        let now = topo.now;
        self.founding.as_ref()?;
        if cx.cluster().is_some() || !self.is_seed || self.missing().next().is_some() {
            return None;
        }
        if self.shortfall(topo.me, now).is_some() || self.uncounted_name().is_some() {
            self.complete = None;
            return None;
        }
        let since = *self.complete.get_or_insert(now);
        let mut asked: BTreeMap<NodeId, Elector> = self
            .responses
            .values()
            .map(|SeedResponse { founder, address, .. }| {
                let (directory, address) = (founder.directory, Some(Address::clone(address)));
                (founder.member.id, Elector { directory, address })
            })
            .collect();
        let directory = topo.own().directory;
        asked.insert(
            topo.me,
            Elector { directory, address: Some(Address::clone(topo.members.own_address())) },
        );
        let turn = asked.keys().take_while(|id| **id < topo.me).count();
        let first = since.max(topo.members.started() + LISTEN_PERIOD);
        (now >= first + PROPOSAL_STAGGER * u32::try_from(turn).unwrap_or(u32::MAX)).then_some(asked)
    }

    /// Whether only more nodes are needed for a bootstrap. The node then reports that it has
    /// started: a script may wait for that before it starts the next one.
    pub(crate) fn awaits_initial_nodes(&self, topo: Topology<'_>, cx: &Context) -> bool {
        let now = topo.now;
        if cx.cluster().is_some() || self.missing().next().is_some() {
            return false;
        }
        if self.is_seed {
            now >= topo.members.started() + LISTEN_PERIOD
                && (self.shortfall(topo.me, now).is_some() || self.uncounted_name().is_some())
        } else {
            now >= topo.members.started() + EXPECTED_BOOTSTRAP_TIME
                && self.indirect().next().is_some()
        }
    }

    /// Why this node has no cluster yet. Its proposal, if any, waits for the `silent` voters.
    pub(super) fn why_no_cluster(&self, topo: Topology<'_>, silent: &[NodeId]) -> String {
        const NO_CLUSTER: &str = "this node has not yet learned of a cluster from its seeds";
        let mut missing: BTreeSet<&str> = self.missing().map(|seed| &**seed).collect();
        for SeedResponse { founder, address, .. } in self.responses.values() {
            if silent.contains(&founder.member.id) {
                missing.insert(address);
            }
        }
        if !missing.is_empty() {
            let missing = Vec::from_iter(missing).join(", ");
            return format!(
                "{NO_CLUSTER}; to bootstrap one, all seeds must respond, and {missing} did not"
            );
        }
        if let Some(name) = self.uncounted_name() {
            return format!(
                "{NO_CLUSTER}, and does not bootstrap one: {name} stands for several nodes, and a \
                 name server may list only some of them; for a new cluster, set --initial-nodes to \
                 their number"
            );
        }
        match self.shortfall(topo.me, topo.now) {
            Some(Shortfall { seed: None, found, required }) if self.is_seed => format!(
                "this node has no cluster, and does not bootstrap one alone, because it may be a \
                 member that has lost its data directory: only {found} of {required} nodes are in \
                 contact; start the others, or list them in --seeds. For a new cluster of one \
                 node, set --initial-nodes 1 or --replication 1"
            ),
            Some(Shortfall { seed: Some(seed), found, required }) if self.is_seed => format!(
                "{NO_CLUSTER}, and does not bootstrap one: {seed} may stand for several nodes, and \
                 only {found} of {required} (--initial-nodes) are in contact; start the others, \
                 make the name resolve to all of them, or list their --peer-advertise addresses in \
                 --seeds"
            ),
            _ => NO_CLUSTER.to_owned(),
        }
    }

    /// This node's proposal for the first cluster state.
    pub(crate) fn first_cluster(
        &mut self,
        topo: Topology<'_>,
        cx: &mut Context,
    ) -> Option<Cluster> {
        let Founding { cluster, secret, mut plan } = self.founding.clone()?;
        if let Some(nodes) = self.nodes_for_lone_member(topo.me, &plan) {
            plan.nodes = nodes;
        }
        let others = self.responses.values().map(|response| &response.founder);
        let others = others.filter(|founder| founder.member.id != topo.me).cloned();
        let mut initial_members: Vec<Candidate> = others.collect();
        initial_members.push(candidate(topo.me, topo.own()));
        initial_members.sort_by_key(|founder| founder.member.id);
        initial_members.dedup_by_key(|founder| founder.member.id);
        // A new cluster must not serve with the defaults of an older protocol, even briefly. If it
        // still waits for nodes, it serves nothing yet, and chooses its protocol with its layout.
        let own = topo.state.protocols();
        let protocol = if initial_members.len() >= plan.nodes as usize {
            let of_seeds = self.responses.values().map(|response| response.protocol);
            of_seeds.fold(*own.end(), u32::min).max(*own.start())
        } else {
            *own.start()
        };
        let mut found = Cluster::found(cluster, secret, protocol, plan, &initial_members);
        if self.is_closed {
            found = found.map(Cluster::closed);
        }
        match found {
            Ok(cluster) => Some(cluster),
            Err(error) => {
                // A retry would fail in the same way.
                self.founding = None;
                self.error = Some(error.to_string());
                cx.note(Note::BadLayout { error: error.to_string() });
                None
            }
        }
    }
}
