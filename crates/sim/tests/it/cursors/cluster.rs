//! The I/O layer and the control plane of three shards that all replicate every partition. Hints
//! are off, so that only repair delivers missed writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::*;
use kvorum_gossip::State;
use kvorum_node::*;
use kvorum_record::*;
use kvorum_ring::{PartitionId, Partitions, Placement, Replication};

use super::Bug;
use super::check::Oracle;
use super::disk::Disk;

pub(super) const NODES: [usize; 3] = [0, 1, 2];
pub(super) const PARTITIONS: u16 = 4;
pub(super) const SECRET: Secret = Secret([7; 32]);
pub(super) const GRACE: Duration = Duration::from_secs(10);
pub(super) const RESUME_BYTES: u64 = 400 << 10;

pub(super) struct Cluster {
    pub(super) nodes: [Node; 3],
    pub(super) layout: Arc<Layout>,
    pub(super) elapsed: Duration,
    pub(super) oracle: Oracle,
    pub(super) reply: Option<ClientResponse>,
    /// Whether replicas stay recovering although they have streamed.
    pub(super) delays_recovery: bool,
    /// Whether only the bulk lane works.
    pub(super) drops_requests: bool,
    /// The pairs of nodes that consider each other down.
    cuts: BTreeSet<(usize, usize)>,
    events: BTreeMap<(Duration, u64), (usize, Event)>,
    publish_at: Duration,
    random: u64,
    bug: Option<Bug>,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) shard: Option<Shard>,
    pub(super) disk: Disk,
    pub(super) openings: Option<Openings>,
    pub(super) catalog: Arc<Catalog>,
    pub(super) configure: Option<fn(&mut ShardConfig)>,
    pub(super) log_stalls_until: Duration,
    pub(super) verification: VerifyReport,
    pub(super) trees: u64,
    pub(super) key_prepares: u64,
    pub(super) examined_bytes: u64,
    pub(super) fetched_bytes: u64,
    pub(super) internal_bytes: u64,
    actor: u64,
    /// The state at the last clean stop, bare and sealed.
    saved: Option<(Bytes, Bytes)>,
    unlogged_opening: Option<Record>,
}

enum Event {
    Message(usize, Box<ShardInput>),
    Read(ShardEffect),
    Sync(LogSeq, u64),
    Filled(Vec<(PartitionId, RowVersion)>),
}

pub(super) fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

pub(super) fn with_keyspace(catalog: &Catalog, mode: Mode) -> Arc<Catalog> {
    let name = format!("k{}", catalog.next_id());
    let create = KeyspaceChange::create(&name, mode, Placement::Key);
    Arc::new(catalog.apply(&create).expect("the name is new").0)
}

impl Cluster {
    pub(super) fn new(seed: u64, bug: Option<Bug>) -> Self {
        let members = NODES.map(|node| {
            let name = format!("n{node}").into();
            LayoutMember { id: id(node), name, dc: "dc".into(), rack: "rack".into(), weight: 1 }
        });
        let partitions = Partitions::new(PARTITIONS.into()).expect("a valid count");
        let rows = vec![vec![0, 1, 2]; PARTITIONS.into()];
        let fallbacks = vec![Vec::new(); PARTITIONS.into()];
        let factor = Replication::PerCentre(3);
        let layout = Layout::from_parts(1, factor, members.into(), partitions, rows, fallbacks);
        let strong = KeyspaceChange::create("s", Mode::Strong, Placement::Key);
        let catalog = with_keyspace(&Catalog::found(SECRET), Mode::Causal);
        let catalog = Arc::new(catalog.apply(&strong).expect("the name is new").0);
        let mut cluster = Self {
            nodes: NODES.map(|_| Node { catalog: catalog.clone(), ..Node::default() }),
            layout: Arc::new(layout.expect("a valid layout").renewed(RowVersion(1))),
            elapsed: Duration::ZERO,
            oracle: Oracle::default(),
            reply: None,
            delays_recovery: false,
            drops_requests: false,
            cuts: BTreeSet::new(),
            events: BTreeMap::new(),
            publish_at: Duration::ZERO,
            random: seed,
            bug,
        };
        NODES.into_iter().for_each(|node| cluster.start(node));
        cluster.wait(2);
        cluster
    }

    /// A number below `bound`, from Knuth's linear congruential generator.
    pub(super) fn draw(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((u128::from(self.random) * u128::from(bound)) >> 64) as u64
    }

    fn now(&self) -> Now {
        Now { elapsed: self.elapsed, unix_ms: 1_000_000_000 + self.elapsed.as_millis() as u64 }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || self.nodes[to].shard.is_some() && !self.cuts.contains(&(from, to))
    }

    fn view(&self, me: usize) -> Arc<View> {
        let member = |node: usize| ViewMember {
            name: self.layout.members()[node].name.clone(),
            peer: "peer".into(),
            client: "client".into(),
            actor: ActorId(self.nodes[node].actor),
            dc: "dc".into(),
            state: if self.reaches(me, node) { State::Up } else { State::Down },
            catalog: self.nodes[node].catalog.version(),
        };
        let members = NODES.map(|node| (id(node), member(node))).into();
        let catalog = self.nodes[me].catalog.clone();
        let view = View::new(id(me), None, Some(self.layout.clone()), catalog, members, "dc", None);
        let horizon_ms = self.now().unix_ms - GRACE.as_millis() as u64;
        let gc = GcTimes::new(GRACE, horizon_ms, horizon_ms);
        Arc::new(view.with_gc(Some(gc)))
    }

    pub(super) fn publish(&mut self) {
        self.publish_at = self.elapsed + Duration::from_secs(2);
        NODES.into_iter().for_each(|node| self.input(node, ShardInput::View(self.view(node))));
    }

    pub(super) fn start(&mut self, me: usize) {
        let seed = self.draw(u64::MAX);
        let hints = HintsConfig { bytes: 0, ..HintsConfig::default() };
        let mut options = ShardConfig {
            max_drift_ms: 500,
            limits: Limits { hints, tree_bytes: 1 << 16, ..Limits::default() },
            ..ShardConfig::new(ActorId(seed), seed)
        };
        let node = &mut self.nodes[me];
        let openings = Openings::new(node.disk.newest(&Openings::key()), seed, node.disk.appended);
        if self.bug == Some(Bug::OpeningLoggedLate) {
            node.unlogged_opening = Some(openings.record());
        } else {
            node.disk.append(Openings::key(), Some(openings.record()));
        }
        node.disk.durable = node.disk.appended;
        options.saved = node.saved.clone().and_then(|(bare, sealed)| match self.bug {
            Some(Bug::StaleTrees) => Some(bare),
            _ => openings.unseal(sealed)?.pop(),
        });
        options.openings = Some(openings.clone());
        options.resume_bytes = RESUME_BYTES;
        node.configure.inspect(|configure| configure(&mut options));
        node.openings = Some(openings);
        node.actor = seed;
        node.trees = 0;
        node.verification = VerifyReport::default();
        let mut shard = Shard::new(options, self.view(me));
        if let Some(Bug::Shard(mutant)) = self.bug {
            shard.mutate_repair(mutant);
        }
        self.nodes[me].shard = Some(shard);
        self.oracle.checked.clear();
        self.input(me, ShardInput::Started);
        self.publish();
    }

    /// Ends a process. Some of its undurable appends survive.
    pub(super) fn kill(&mut self, me: usize) {
        let Disk { appended, durable, .. } = self.nodes[me].disk;
        let kept = durable + self.draw(appended - durable + 1);
        self.nodes[me].disk.truncate(kept);
        self.nodes[me].shard = None;
        self.events.retain(|_, (node, _)| *node != me);
        NODES.into_iter().for_each(|node| self.input(node, ShardInput::PeerLost(id(me))));
        self.publish();
    }

    pub(super) fn crash(&mut self, me: usize) {
        self.kill(me);
        self.start(me);
    }

    pub(super) fn restart(&mut self, me: usize) {
        let Node { shard, disk, openings, saved, .. } = &mut self.nodes[me];
        let state = shard.as_mut().expect("it runs").save();
        disk.durable = disk.appended;
        let file =
            openings.as_ref().expect("it runs").seal(disk.durable, std::slice::from_ref(&state));
        *saved = Some((state.into(), file.into()));
        self.crash(me);
    }

    /// Restarts a node on another disk, unnoticed.
    pub(super) fn roll_back(&mut self, me: usize, disk: Disk) {
        self.kill(me);
        self.excuse_sole_copies(me);
        self.nodes[me].disk = disk;
        self.start(me);
    }

    /// Restarts a node on another disk, as a recovering replica.
    pub(super) fn restore(&mut self, me: usize, disk: Disk) {
        self.layout = Arc::new(self.layout.with_lost(id(me), self.next_version()));
        self.nodes[me].saved = None;
        self.roll_back(me, disk);
    }

    fn next_version(&self) -> RowVersion {
        RowVersion(self.layout.row(PartitionId(0)).since.0 + 1)
    }

    pub(super) fn is_complete(&self, node: usize) -> bool {
        self.layout.silent(id(node)).next().is_none()
    }

    /// Cuts these links, and heals all others.
    pub(super) fn cut(&mut self, links: &[(usize, usize)]) {
        self.cuts = links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect();
        for (node, peer) in self.cuts.clone() {
            self.input(node, ShardInput::PeerLost(id(peer)));
        }
        self.publish();
    }

    pub(super) fn isolate(&mut self, node: usize) {
        self.cut(&[(node, (node + 1) % 3), (node, (node + 2) % 3)]);
    }

    /// Runs until one node fetches from another, and takes that request off the network.
    pub(super) fn intercept_fetch(&mut self, from: usize, to: usize) -> ShardInput {
        let is_fetch = |(node, event): &(usize, Event)| {
            matches!(event, Event::Message(sender, input)
                if (*sender, *node) == (from, to) && format!("{input:?}").contains("Fetch {"))
        };
        self.expect("a fetch", 60, |cluster| cluster.events.values().take(1).any(is_fetch));
        let Some((_, (_, Event::Message(_, input)))) = self.events.pop_first() else {
            unreachable!()
        };
        *input
    }

    pub(super) fn input(&mut self, me: usize, input: ShardInput) {
        let now = self.now();
        let Some(shard) = &mut self.nodes[me].shard else { return };
        let mut effects = Vec::new();
        shard.step(now, input, &mut effects);
        shard.flush(&mut effects);
        effects.into_iter().for_each(|effect| self.perform(me, effect));
        self.check_cursors(me);
    }

    fn perform(&mut self, me: usize, effect: ShardEffect) {
        let node = &mut self.nodes[me];
        match effect {
            ShardEffect::Reply { response, .. } => self.reply = Some(response),
            ShardEffect::Send { to, lane, row, until, message, .. } => {
                let to = to.node.0 as usize;
                if lane == Lane::Requests && format!("{message:?}").contains("request: Prepare(") {
                    node.key_prepares += 1;
                }
                if lane == Lane::Bulk && !message.is_request() {
                    self.nodes[to].fetched_bytes += message.weight() as u64;
                }
                if lane == Lane::Bulk || !self.drops_requests {
                    let from = PeerShard { node: id(me), shard: ShardIndex(0) };
                    let input = ShardInput::Peer { from, row, until, message };
                    self.schedule(to, Event::Message(me, Box::new(input)));
                }
            }
            ShardEffect::Append { seq, key, record, .. } => {
                if key.keyspace() == HINTS_KEYSPACE {
                    node.internal_bytes += row_weight(&key, &record) as u64;
                } else {
                    assert!(node.disk.newest(&key) != Some(&record), "needless append of {key:?}");
                }
                node.disk.append(key, Some(record));
                self.schedule(me, Event::Sync(seq, self.nodes[me].disk.appended));
            }
            ShardEffect::Erase { seq, key, .. } => {
                node.disk.append(key, None);
                self.schedule(me, Event::Sync(seq, self.nodes[me].disk.appended));
            }
            ShardEffect::Report(Report::Pull { filled, .. }) if !filled.is_empty() => {
                self.schedule(me, Event::Filled(filled));
            }
            ShardEffect::Report(Report::Repair { progress, .. }) => node.trees = progress.trees,
            ShardEffect::VerifyReport(report) => node.verification = *report,
            ShardEffect::Report(_) | ShardEffect::GcReport(_) => {}
            read => self.schedule(me, Event::Read(read)),
        }
    }

    fn schedule(&mut self, node: usize, event: Event) {
        let mut at = self.elapsed + Duration::from_micros(500 + self.draw(3000));
        if matches!(event, Event::Sync(..)) {
            at = at.max(self.nodes[node].log_stalls_until);
        }
        self.events.insert((at, self.random), (node, event));
    }

    fn happen(&mut self, me: usize, event: Event) {
        match event {
            Event::Message(from, input) if self.reaches(me, from) => self.input(me, *input),
            Event::Read(effect) => {
                let input = self.nodes[me].read(effect, self.bug);
                self.input(me, input);
            }
            Event::Sync(seq, sequence) if sequence > self.nodes[me].disk.durable => {
                self.nodes[me].disk.durable = sequence;
                self.input(me, ShardInput::Durable(seq));
            }
            Event::Filled(filled) if !self.delays_recovery => {
                let filled = filled.into_iter().collect();
                self.layout =
                    Arc::new(self.layout.with_filled(id(me), &filled, self.next_version()));
                self.publish();
            }
            _ => {}
        }
    }

    fn run_until(&mut self, seconds: u64, is_done: impl Fn(&Self) -> bool) {
        let end = self.elapsed + Duration::from_secs(seconds);
        for _ in 0..200_000 {
            if self.elapsed >= end || is_done(self) {
                return;
            }
            let timers = NODES.map(|node| self.nodes[node].shard.as_ref()?.next_timeout());
            let event = self.events.keys().next().map(|(at, _)| *at);
            let next =
                timers.into_iter().flatten().chain(event).fold(end.min(self.publish_at), Ord::min);
            self.elapsed = self.elapsed.max(next);
            if let Some(node) = timers.iter().position(|timer| *timer == Some(next)) {
                self.input(node, ShardInput::Timeout);
            } else if event == Some(next)
                && let Some((_, (node, event))) = self.events.pop_first()
            {
                self.happen(node, event);
            } else if next == self.publish_at {
                self.publish();
            }
        }
        panic!("the cluster never rests");
    }

    pub(super) fn wait(&mut self, seconds: u64) {
        self.run_until(seconds, |_| false);
    }

    #[track_caller]
    pub(super) fn expect(&mut self, what: &str, seconds: u64, is_done: impl Fn(&Self) -> bool) {
        self.run_until(seconds, &is_done);
        assert!(is_done(self), "expected {what} within {seconds} s");
    }
}

impl Node {
    fn read(&mut self, effect: ShardEffect, bug: Option<Bug>) -> ShardInput {
        let mut page = |scan: &ScanSince| {
            let page = self.disk.scan(scan, bug);
            if scan.range.place().is_some_and(|(keyspace, _)| keyspace != HINTS_KEYSPACE) {
                self.examined_bytes += page.examined_bytes;
            }
            page
        };
        match effect {
            ShardEffect::Load { op, key, .. } => {
                let result = Ok(self.disk.get(&key, self.disk.durable).cloned());
                ShardInput::Loaded { op, result }
            }
            ShardEffect::Scan { op, range, limit_bytes, .. } => {
                let ScanPage { rows, resume_after, .. } =
                    page(&ScanSince::new(range, 0, limit_bytes));
                ShardInput::Scanned { op, result: Ok(Page { rows, more: resume_after.is_some() }) }
            }
            ShardEffect::ScanSince { op, scan, .. } => {
                ShardInput::ScannedSince { op, result: Ok(page(&scan)) }
            }
            ShardEffect::ReadSequence { op, .. } => {
                if let Some(record) = self.unlogged_opening.take() {
                    self.disk.append(Openings::key(), Some(record));
                }
                self.disk.reported = self.disk.durable;
                ShardInput::Sequence { op, sequence: self.disk.durable }
            }
            other => panic!("unexpected {other:?}"),
        }
    }
}
