//! A simulated network in virtual time, with delay, loss, duplication, partitions, pauses, crashes
//! and restarts, all derived from one seed. The assertions about the protocol are in the tests.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};

use kvorum_gossip::{
    ClusterTag, Config, Effect, Envelope, Event, Gossip, Incarnation, Input, Member, Message,
    MessageKind, Setup, State,
};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

pub(crate) type Id = u64;
pub(crate) type Node = Gossip<Id, SocketAddr>;
pub(crate) type Noted = Event<Id, SocketAddr>;
type Packet = Message<Id, SocketAddr>;

/// Maximum number of messages queued for a paused node. Further messages are lost.
const BACKLOG: usize = 256;
/// UDP and IPv4 header overhead per message.
const HEADERS: usize = 28;

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Ids are scattered, so that no test depends on their order.
pub(crate) fn id(node: usize) -> Id {
    (node as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The node with this id.
pub(crate) fn index(id: Id) -> usize {
    id.wrapping_mul(0xf1de_83e1_9937_733d).wrapping_sub(1) as usize
}

pub(crate) fn address(node: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0x0a00_0000 + node as u32), 7946))
}

fn node_at(address: SocketAddr) -> usize {
    match address {
        SocketAddr::V4(it) => (u32::from(*it.ip()) - 0x0a00_0000) as usize,
        SocketAddr::V6(_) => panic!("the simulated network has no IPv6 addresses"),
    }
}

/// A seeded generator.
#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }
}

enum Item {
    /// A node's timer. It is stale unless `number` is the node's latest timer number.
    Timer {
        node: usize,
        number: u64,
    },
    Delivery {
        from: usize,
        to: usize,
        message: Packet,
    },
    /// A paused node runs again.
    Resume {
        node: usize,
    },
}

/// Ordered for a max-heap: earliest first, and FIFO for equal times.
struct Due(Duration, u64, Item);

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}
impl Eq for Due {}
impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Due {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        (other.0, other.1).cmp(&(self.0, self.1))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) largest: usize,
}

pub(crate) struct Network {
    pub(crate) config: Config,
    pub(crate) loss_percent: u64,
    pub(crate) duplicate_percent: u64,
    pub(crate) max_delay_ms: u64,
    pub(crate) now: Duration,
    pub(crate) nodes: Vec<Option<Node>>,
    /// Number of times that each node has started, which is also its incarnation.
    pub(crate) starts: Vec<u64>,
    timers: Vec<u64>,
    /// The backlog of each paused node.
    paused: Vec<Option<VecDeque<(usize, Packet)>>>,
    /// Directed links that drop all messages.
    pub(crate) broken_links: BTreeSet<(usize, usize)>,
    /// Messages between nodes on different sides are lost.
    pub(crate) sides: Vec<u8>,
    queue: BinaryHeap<Due>,
    queued: u64,
    pub(crate) random: Random,
    pub(crate) seed: u64,
    /// All events except metadata changes, with their time and node.
    pub(crate) log: Vec<(Duration, usize, Noted)>,
    /// Whether messages are counted and round-tripped through the wire format.
    pub(crate) counts_traffic: bool,
    pub(crate) traffic: Traffic,
    /// Total number of rounds run by all nodes.
    pub(crate) rounds: u64,
    /// A real clock, for measuring the total time spent in the state machines.
    pub(crate) stopwatch: Option<fn() -> Duration>,
    pub(crate) spent: Duration,
}

impl Network {
    pub(crate) fn new(seed: u64, config: Config) -> Self {
        Self {
            config,
            loss_percent: 0,
            duplicate_percent: 0,
            max_delay_ms: 10,
            now: Duration::ZERO,
            nodes: Vec::new(),
            starts: Vec::new(),
            timers: Vec::new(),
            paused: Vec::new(),
            broken_links: BTreeSet::new(),
            sides: Vec::new(),
            queue: BinaryHeap::new(),
            queued: 0,
            random: Random::new(seed ^ 0x6e65_7477_6f72_6b73),
            seed,
            log: Vec::new(),
            counts_traffic: false,
            traffic: Traffic::default(),
            rounds: 0,
            stopwatch: None,
            spent: Duration::ZERO,
        }
    }

    /// Returns a converged cluster of `n` nodes with no pending rumours.
    pub(crate) fn settled(seed: u64, n: usize, config: Config) -> Self {
        let mut network = Self::new(seed, config);
        (0..n).for_each(|node| network.start(node, &[0, n / 2]));
        network.introduce_all();
        let quiet = network.config.round_interval * 20;
        network.run_until(quiet * 20, "the cluster forms", Network::all_see_all_up);
        network.run_for(quiet);
        network.log.clear();
        network
    }

    /// Gives every node all records and clears its rumours, which saves several seconds with 1,000
    /// nodes.
    fn introduce_all(&mut self) {
        let unused = SocketAddr::from(([127, 0, 0, 1], 1));
        let now = self.now;
        let say = |node: &mut Node| {
            let mut out = Vec::new();
            node.handle(now, Input::Contact(unused), &mut out);
            let Some(Effect::Send { message, .. }) = out.pop() else { panic!("expected a Syn") };
            message
        };
        // A new node's `Syn` carries its only rumour: its own record.
        let mut deltas: Vec<_> =
            self.nodes.iter_mut().flatten().flat_map(|node| say(node).deltas).collect();
        deltas.sort_by_key(|delta| *delta.id());
        deltas.dedup_by_key(|delta| *delta.id());
        let mut agreement: Option<Packet> = None;
        for node in self.nodes.iter_mut().flatten() {
            let greeting = say(node);
            let everything = Packet {
                kind: MessageKind::Ack2,
                deltas: deltas.clone(),
                digests: Vec::new(),
                ..greeting
            };
            node.handle(
                now,
                Input::Message(Packet { address: unused, ..everything }),
                &mut Vec::new(),
            );
            let agreement = agreement.get_or_insert_with(|| Packet {
                kind: MessageKind::Syn,
                address: unused,
                deltas: Vec::new(),
                digests: Vec::new(),
                range: None,
                wanted: Vec::new(),
                ..say(node)
            });
            for _ in 0..8 {
                node.handle(now, Input::Message(agreement.clone()), &mut Vec::new());
            }
        }
    }

    /// Starts or restarts a node.
    pub(crate) fn start(&mut self, node: usize, seeds: &[usize]) {
        while self.nodes.len() <= node {
            self.nodes.push(None);
            self.starts.push(0);
            self.timers.push(0);
            self.paused.push(None);
            self.sides.push(0);
        }
        self.starts[node] += 1;
        let incarnation = self.starts[node];
        let setup = Setup {
            incarnation: Incarnation(incarnation),
            seeds: seeds.iter().map(|seed| address(*seed)).collect(),
            random_seed: self.seed.wrapping_mul(1_000_003) ^ (node as u64) << 20 ^ incarnation,
            ..Setup::new(id(node), address(node))
        };
        let started =
            Gossip::new(self.config.clone(), setup, self.now).expect("the configuration is valid");
        assert_eq!(started.next_timeout(), Some(self.now));
        self.nodes[node] = Some(started);
        // Stagger the first rounds.
        let interval = self.config.round_interval.as_micros() as u64;
        let offset = Duration::from_micros(self.random.below(interval));
        self.set_timer(node, self.now + offset);
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node].take().expect("the node is running");
        self.paused[node] = None;
    }

    /// Pauses a node for `span`. It handles no messages or timers meanwhile.
    pub(crate) fn pause(&mut self, node: usize, span: Duration) {
        if self.nodes[node].is_some() && self.paused[node].is_none() {
            self.paused[node] = Some(VecDeque::new());
            self.push(self.now + span, Item::Resume { node });
        }
    }

    /// Drops all messages between two nodes, in both directions.
    pub(crate) fn break_link(&mut self, a: usize, b: usize) {
        self.broken_links.extend([(a, b), (b, a)]);
    }

    pub(crate) fn heal(&mut self) {
        self.broken_links.clear();
        self.sides.fill(0);
    }

    pub(crate) fn input(&mut self, node: usize, input: Input<Id, SocketAddr>) {
        let (now, start) = (self.now, self.stopwatch.map(|now| now()));
        let mut effects = Vec::new();
        self.node_mut(node).handle(now, input, &mut effects);
        self.stop(start);
        self.perform(node, effects);
    }

    pub(crate) fn node(&self, node: usize) -> &Node {
        self.nodes[node].as_ref().expect("the node is running")
    }

    pub(crate) fn node_mut(&mut self, node: usize) -> &mut Node {
        self.nodes[node].as_mut().expect("the node is running")
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = usize> {
        self.nodes.iter().enumerate().filter(|(_, node)| node.is_some()).map(|(node, _)| node)
    }

    /// The state of `target` as seen by `observer`.
    pub(crate) fn state(&self, observer: usize, target: usize) -> Option<State> {
        self.node(observer).member(&id(target)).map(|member| member.state())
    }

    /// Whether every other running node sees `target` in this state.
    pub(crate) fn all_others_see(&self, target: usize, state: Option<State>) -> bool {
        self.running().filter(|node| *node != target).all(|node| self.state(node, target) == state)
    }

    /// Whether all running nodes see all running nodes up, and know of no others.
    pub(crate) fn all_see_all_up(&self) -> bool {
        let running = self.running().count();
        self.nodes.iter().flatten().all(|node| {
            let up = |member: Member<'_, Id, SocketAddr>| {
                member.state() == State::Up && self.nodes[index(*member.id())].is_some()
            };
            node.members().all(up) && node.members().count() == running
        })
    }

    /// Returns the (observer, target) of every logged transition to `state`, in order.
    pub(crate) fn verdicts(&self, state: State) -> Vec<(usize, usize)> {
        let changes = self.log.iter().filter_map(|(_, at, event)| match event {
            Event::StateChanged { id, to, .. } if *to == state => Some((*at, index(*id))),
            _ => None,
        });
        changes.collect()
    }

    pub(crate) fn run_for(&mut self, span: Duration) {
        let end = self.now + span;
        while self.step(end) {}
    }

    pub(crate) fn run_rounds(&mut self, rounds: u32) {
        self.run_for(self.config.round_interval * rounds);
    }

    /// Runs until the condition holds, and returns the time taken. Panics after `limit`.
    pub(crate) fn run_until(
        &mut self,
        limit: Duration,
        what: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        let start = self.now;
        while !condition(self) {
            assert!(self.now - start < limit, "seed {}: not within {limit:?}: {what}", self.seed);
            self.run_for(self.config.round_interval / 4);
        }
        self.now - start
    }

    /// Processes the next item due by `end`, or advances to `end` if there is none.
    fn step(&mut self, end: Duration) -> bool {
        if self.queue.peek().is_none_or(|due| due.0 > end) {
            self.now = end;
            return false;
        }
        let Some(Due(now, _, item)) = self.queue.pop() else { return false };
        self.now = now;
        match item {
            Item::Timer { node, number } if self.timers[node] == number => {
                if self.paused[node].is_none()
                    && let Some(it) = self.nodes[node].as_mut()
                {
                    let start = self.stopwatch.map(|now| now());
                    let mut effects = Vec::new();
                    it.handle_timeout(now, &mut effects);
                    let next = it.next_timeout().expect("there is always a next round");
                    assert!(next > now, "time advances");
                    self.stop(start);
                    self.rounds += 1;
                    self.set_timer(node, next);
                    self.perform(node, effects);
                }
            }
            Item::Timer { .. } => {}
            Item::Delivery { from, to, message } => self.deliver(from, to, message),
            Item::Resume { node } => {
                let backlog = self.paused[node].take().unwrap_or_default();
                // The order of timer and backlog depends on the runtime, so test both.
                let timer_first = self.random.below(2) == 0;
                if timer_first {
                    self.set_timer(node, now);
                }
                for (from, message) in backlog {
                    self.push(now, Item::Delivery { from, to: node, message });
                }
                if !timer_first {
                    self.set_timer(node, now);
                }
            }
        }
        true
    }

    fn deliver(&mut self, from: usize, to: usize, message: Packet) {
        if self.broken_links.contains(&(from, to))
            || self.sides[from] != self.sides[to]
            || self.nodes[to].is_none()
        {
            return;
        }
        if let Some(backlog) = &mut self.paused[to] {
            if backlog.len() < BACKLOG {
                backlog.push_back((from, message));
            }
            return;
        }
        self.input(to, Input::Message(message));
    }

    fn perform(&mut self, from: usize, effects: Vec<Effect<Id, SocketAddr>>) {
        for effect in effects {
            match effect {
                Effect::Event(Event::MetaChanged { .. }) => {}
                Effect::Event(event) => self.log.push((self.now, from, event)),
                Effect::Send { to, message } => {
                    assert_ne!(to, address(from), "a node never sends to itself");
                    let message = if self.counts_traffic { self.count(message) } else { message };
                    let copies = 1 + u64::from(self.random.below(100) < self.duplicate_percent);
                    for _ in 0..copies {
                        let is_nowhere = node_at(to) >= self.nodes.len();
                        if self.random.below(100) < self.loss_percent || is_nowhere {
                            continue;
                        }
                        let delay = Duration::from_micros(
                            self.random.below(self.max_delay_ms * 1000) + 100,
                        );
                        let (to, message) = (node_at(to), message.clone());
                        self.push(self.now + delay, Item::Delivery { from, to, message });
                    }
                }
            }
        }
    }

    /// Counts a message and round-trips it through the wire format.
    fn count(&mut self, message: Packet) -> Packet {
        let envelope = Envelope::new(ClusterTag::from(1)).with_key([7; 32]);
        let bytes = envelope.seal(&message);
        assert!(bytes.len() <= self.config.message_bytes, "{} bytes: {message:?}", bytes.len());
        self.traffic.messages += 1;
        self.traffic.bytes += (bytes.len() + HEADERS) as u64;
        self.traffic.largest = self.traffic.largest.max(bytes.len());
        let opened = envelope.open(&bytes).expect("a sealed message can be opened");
        assert_eq!(opened, message);
        opened
    }

    fn stop(&mut self, start: Option<Duration>) {
        if let (Some(now), Some(start)) = (self.stopwatch, start) {
            self.spent += now() - start;
        }
    }

    fn set_timer(&mut self, node: usize, at: Duration) {
        self.timers[node] += 1;
        let number = self.timers[node];
        self.push(at, Item::Timer { node, number });
    }

    fn push(&mut self, at: Duration, item: Item) {
        self.queued += 1;
        self.queue.push(Due(at, self.queued, item));
    }
}
