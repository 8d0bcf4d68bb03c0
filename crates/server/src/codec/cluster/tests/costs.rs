//! Measures the virtual time and network bytes of a cluster state change with 100 members and 4,096
//! partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvorum_cluster::{Address, KeyspaceChange, Mode, Now, Settings};
use kvorum_control::{
    ClusterChange, Control, ControlConfig, ControlEffect, ControlInput, Founding, Load, MemberMeta,
    UpgradeHold,
};
use kvorum_record::Secret;
use kvorum_ring::{Placement, Replication};
use kvorum_vclock::Timestamp;
use prost::Message;

use super::super::*;
use crate::codec::control::{control_frame, gossip_config};

const MEMBERS: u64 = 100;
const LATENCY: Duration = Duration::from_millis(1);
/// How often `run_until` checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

struct Net {
    nodes: Vec<Control>,
    addresses: BTreeMap<Address, usize>,
    /// In-flight inputs, ordered by arrival time and then by send order.
    arriving: BTreeMap<Reverse<(Duration, u64)>, (usize, ControlInput)>,
    now: Duration,
    sent: u64,
    bytes: u64,
    answered: bool,
}

fn address(n: u64) -> Address {
    format!("10.0.0.{n}:7401").into()
}

impl Net {
    fn now(&self) -> Now {
        Now { elapsed: self.now, unix_ms: 1_700_000_000_000 + self.now.as_millis() as u64 }
    }

    fn start(&mut self, n: u64) {
        let text = |text: String| text.as_str().into();
        let meta = MemberMeta {
            name: text(format!("n{n}")),
            client: text(format!("10.0.0.{n}:7400")),
            dc: "dc1".into(),
            rack: text(format!("rack{}", n % 10)),
            weight: 1,
            joins: true,
            actor: ActorId(n << 40),
            since_ms: 1,
            began_ms: 1,
            ceiling: Timestamp::MIN,
            in_doubt: None,
            version: ClusterVersion::default(),
            directory: DirectoryId(0),
            protocol: 0,
            pulled: 0,
            to_pull: 0,
            bytes: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            owes_hints: false,
            load: Load::default(),
        };
        let plan = Plan {
            nodes: MEMBERS as u32,
            partitions: Partitions::new(4096).unwrap(),
            replication: Replication::PerCentre(3),
            pair_bytes: 10_240,
        };
        let config = ControlConfig {
            me: NodeId(n),
            boot: 1,
            shards: 1,
            peer: address(n),
            meta,
            in_doubt: None,
            is_blank: false,
            seeds: if n == 1 { Vec::new() } else { vec![address(1)] },
            saved: SavedState::default(),
            directory: DirectoryId(n),
            protocols: kvorum_wire::PEER_PROTOCOLS,
            clock_floor: Timestamp::MIN,
            founding: Some(Founding { cluster: ClusterId(1), secret: Secret([1; 32]), plan }),
            gossip: gossip_config(14),
            seed: n,
            gc_grace: None,
            upgrade_hold: UpgradeHold::default(),
            duplicate_of: None,
            peer_ceilings: kvorum_control::PeerCeilings::new(),
            seed_names: Vec::new(),
            offers_peer_tls: false,
            bootstraps_closed: false,
            may_bootstrap_alone: true,
            redis_placement: None,
            journal_bytes: None,
            labels: Vec::new(),
        };
        let mut effects = Vec::new();
        let node = Control::new(config, self.now(), &mut effects);
        self.addresses.insert(address(n), self.nodes.len());
        self.nodes.push(node);
        self.perform(self.nodes.len() - 1, effects);
    }

    fn perform(&mut self, at: usize, effects: Vec<ControlEffect>) {
        for effect in effects {
            let (to, delay, input) = match effect {
                ControlEffect::Send { to, message } => {
                    self.bytes += control_frame(message.clone()).encoded_len() as u64;
                    let to = self.addresses.get(&to).copied();
                    (to, LATENCY, ControlInput::Message(message))
                }
                ControlEffect::Save { version, .. } => {
                    (Some(at), LATENCY, ControlInput::Saved { version })
                }
                ControlEffect::Changed { outcome, .. } => {
                    self.answered = outcome.is_ok();
                    continue;
                }
                _ => continue,
            };
            self.sent += 1;
            let place = Reverse((self.now + delay, self.sent));
            to.into_iter().for_each(|to| drop(self.arriving.insert(place, (to, input.clone()))));
        }
    }

    /// Runs until `done` holds, and returns the elapsed virtual time.
    fn run_until(&mut self, done: impl Fn(&Self) -> bool) -> Duration {
        let (started, mut poll_at) = (self.now, self.now);
        loop {
            if self.now >= poll_at {
                if done(self) {
                    return self.now - started;
                }
                poll_at = self.now + POLL_INTERVAL;
            }
            assert!(
                self.now - started < Duration::from_secs(60),
                "the condition did not hold within 60 s"
            );
            let timers = self.nodes.iter().enumerate();
            let timer = timers.filter_map(|(at, node)| Some((node.next_timeout()?, at))).min();
            let arrival = self.arriving.last_key_value().map(|(Reverse((at, _)), _)| *at);
            let mut effects = Vec::new();
            let at = match (timer, arrival) {
                (Some((due, at)), arrival) if arrival.is_none_or(|arrival| due < arrival) => {
                    self.now = self.now.max(due);
                    let now = self.now();
                    self.nodes[at].handle_timeout(now, &mut effects);
                    at
                }
                (_, Some(arrival)) => {
                    self.now = self.now.max(arrival);
                    let now = self.now();
                    let (_, (at, input)) = self.arriving.pop_last().unwrap();
                    self.nodes[at].handle(now, input, &mut effects);
                    at
                }
                _ => unreachable!("gossip never ends"),
            };
            self.perform(at, effects);
        }
    }

    fn versions(&self) -> BTreeSet<Option<u64>> {
        let version = |node: &Control| Some(node.cluster_status().cluster?.version.number);
        self.nodes.iter().map(version).collect()
    }
}

#[test]
#[ignore = "prints the cost of a change in a large cluster"]
#[expect(clippy::print_stdout, reason = "the test exists to print its results")]
fn measure_a_change_that_reaches_a_hundred_members() {
    let (nodes, addresses, arriving) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    let now = Duration::ZERO;
    let mut net = Net { nodes, addresses, arriving, now, sent: 0, bytes: 0, answered: false };
    (1..=MEMBERS).for_each(|n| net.start(n));
    let founded = net.run_until(|net| net.nodes.iter().all(Control::is_ready));
    println!("{MEMBERS} nodes bootstrap a cluster in {founded:?}, sending {} bytes", net.bytes);
    let state = net.nodes[7].cluster_status().cluster.unwrap();
    println!("the cluster state has {} bytes", cluster_to_wire(&state).encoded_len());
    // Measure the background gossip traffic.
    net.bytes = 0;
    let until = net.now + Duration::from_secs(10);
    net.run_until(|net| net.now >= until);
    let each_second = net.bytes / 10;
    let (mode, settings) = (Mode::Lww, Settings::default());
    let change = KeyspaceChange::create_with("carts", mode, Placement::Key, settings.into());
    let timeout = Duration::from_secs(5);
    let (started, mut effects) = (net.now(), Vec::new());
    net.bytes = 0;
    let input = ControlInput::propose(1, ClusterChange::Keyspace(change), timeout);
    net.nodes[50].handle(started, input, &mut effects);
    net.perform(50, effects);
    let decided = net.run_until(|net| net.answered);
    let known = decided + net.run_until(|net| net.versions().len() == 1);
    let gossip = each_second as f64 * known.as_secs_f64();
    println!(
        "a change commits in {decided:?} and reaches all members in {known:?}, costing {} bytes \
         per member on top of {each_second} bytes/s of cluster-wide gossip",
        (net.bytes as f64 - gossip) as u64 / MEMBERS
    );
}
