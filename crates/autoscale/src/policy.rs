//! Decides when a cluster grows or shrinks, from the load that its nodes report. It reads no clock
//! and runs no command.

use std::time::Duration;

use kvorum_client::Member;

/// How long a newly started node may take to appear before another one is started.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);

/// The limits within which a cluster is scaled.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Policy {
    /// The minimum number of nodes.
    pub min: usize,
    /// The maximum number of nodes.
    pub max: usize,
    /// A node is busy when requests queue for this long.
    pub queue: Duration,
    /// A node is busy when its disk is this full.
    pub disk_percent: u32,
    /// A node is busy at this many operations per second. Without it, the cluster never shrinks.
    pub operations: Option<u64>,
    /// How long nodes must be busy or idle before the cluster changes.
    pub sustained_for: Duration,
    /// How long to wait after a change, or after rebalancing.
    pub cooldown: Duration,
}

/// The next step, with a human-readable reason.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// Change nothing.
    Wait(String),
    /// Start one node.
    Add(String),
    /// Decommission one node.
    Decommission {
        /// The node's name.
        name: String,
        /// The reason why the node is not needed.
        reason: String,
    },
}

/// State carried over from earlier polls.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Since when the cluster has been busy, below its minimum size, and idle, respectively.
    busy_since: Option<Duration>,
    short_since: Option<Duration>,
    idle_since: Option<Duration>,
    /// When a node was last added or decommissioned, and when rebalancing was last seen.
    changed: Option<Duration>,
    moved: Option<Duration>,
    /// The number of nodes up at the last poll, and the number started to reach the minimum since
    /// that last increased.
    up: usize,
    started: usize,
    /// While a started node has not appeared: the number of nodes running before it.
    awaited_after: Option<usize>,
}

impl History {
    /// Decides the next step from the members' current states and load.
    pub(crate) fn decide(
        &mut self,
        policy: &Policy,
        now: Duration,
        members: &[Member],
        is_moving: bool,
    ) -> Decision {
        let nodes: Vec<&Member> = members.iter().filter(|member| is_serving(member)).collect();
        // Nodes without data relieve no other node, but count towards --max.
        let is_running = |it: &&Member| it.weight > 0 && matches!(&*it.state, "up" | "joining");
        let running = members.iter().filter(is_running).count();
        self.awaited_after.take_if(|before| running > *before);
        let is_awaited = self.awaited_after.is_some()
            && self.changed.is_some_and(|at| now < at + STARTUP_TIMEOUT);
        let why_busy = nodes.iter().find_map(|node| policy.why_busy(node));
        let why_needed = nodes.iter().find_map(|node| policy.why_needed(node, nodes.len()));
        set(&mut self.busy_since, why_busy.is_some(), now);
        set(&mut self.idle_since, nodes.len() > 1 && why_needed.is_none(), now);
        let is_short = nodes.len() < policy.min;
        let short = format!("{} nodes are up, fewer than --min", nodes.len());
        set(&mut self.short_since, is_short, now);
        if is_moving {
            // Rebalancing distorts the load.
            (self.moved, self.busy_since, self.idle_since) = (Some(now), None, None);
        }
        if nodes.len() > self.up {
            self.started = 0;
        }
        self.up = nodes.len();
        let any_unreachable = members.iter().any(|it| it.state == "unreachable");
        let lasts =
            |since: Option<Duration>| since.is_some_and(|it| now >= it + policy.sustained_for);
        let unavailable =
            members.iter().find(|it| matches!(&*it.state, "down" | "unreachable" | "suspect"));
        let cooldown_after = |since: Option<Duration>| {
            since.map_or(Duration::ZERO, |at| (at + policy.cooldown).saturating_sub(now))
        };
        let cooldown_left = cooldown_after(self.changed.max(self.moved));
        let decision = match why_busy {
            _ if is_short && any_unreachable => Decision::Wait(format!(
                "{short}, but the queried node may be partitioned from the others"
            )),
            _ if is_short
                && cooldown_after(self.changed).is_zero()
                && nodes.len() + self.started >= policy.min =>
            {
                Decision::Wait(format!("{short}, and the started nodes have not appeared"))
            }
            _ if is_short && running >= policy.max => Decision::Wait(format!(
                "{short}, but --max nodes are running; `kvctl status` shows which hold no data"
            )),
            _ if is_awaited && cooldown_left.is_zero() => {
                Decision::Wait("the node that was started has not appeared yet".to_owned())
            }
            // Wait for the shortage to persist, since a node may just be restarting. Do not wait
            // for rebalancing, which may be blocked on the missing node.
            _ if is_short && cooldown_after(self.changed).is_zero() && lasts(self.short_since) => {
                Decision::Add(short)
            }
            _ if is_moving => Decision::Wait("rebalancing is in progress".to_owned()),
            _ if !cooldown_left.is_zero() => Decision::Wait(format!(
                "cooldown after the last change: {} s left",
                cooldown_left.as_secs()
            )),
            _ if is_short => Decision::Wait(format!("{short}, but for less than --for")),
            Some(why) if !lasts(self.busy_since) => {
                Decision::Wait(format!("{why}, but for less than --for"))
            }
            Some(why) if running >= policy.max => {
                Decision::Wait(format!("{why}, but the cluster is at --max"))
            }
            Some(why) => Decision::Add(why),
            None if let Some(why) = why_needed => {
                Decision::Wait(format!("nodes are neither busy nor idle: {why}"))
            }
            None if nodes.len() <= policy.min => {
                Decision::Wait("nodes are idle, but the cluster is at --min".to_owned())
            }
            None if unavailable.is_some() => {
                let name = unavailable.map(|member| member.name.as_str()).unwrap_or_default();
                Decision::Wait(format!("nodes are idle, but {name} is down"))
            }
            None if policy.operations.is_none() => {
                Decision::Wait("nodes seem idle, but scaling down needs --operations".to_owned())
            }
            None if !lasts(self.idle_since) => {
                Decision::Wait("nodes are idle, but for less than --for".to_owned())
            }
            None => {
                // Last in, first out.
                let last = nodes.iter().max_by_key(|node| rank(node));
                let name = last.map(|node| node.name.clone()).unwrap_or_default();
                let why =
                    format!("{} nodes can handle the load of {}", nodes.len() - 1, nodes.len());
                Decision::Decommission { name, reason: why }
            }
        };
        if !matches!(decision, Decision::Wait(_)) {
            let started = self.started + usize::from(is_short);
            let awaited_after = matches!(decision, Decision::Add(_)).then_some(running);
            let changed = Some(now);
            *self = Self { changed, up: self.up, started, awaited_after, ..Self::default() };
        }
        decision
    }

    /// Records that the requested node failed to start.
    pub(crate) fn on_add_failed(&mut self) {
        self.started = self.started.saturating_sub(1);
        self.awaited_after = None;
    }

    /// Records that the last decision was carried out, or failed.
    pub(crate) fn on_change(&mut self, now: Duration) {
        self.changed = Some(now);
    }
}

/// Whether a member is up and holds data, or is about to.
pub(crate) fn is_serving(member: &Member) -> bool {
    member.state == "joining" || member.state == "up" && member.partitions > 0
}

/// The node with the highest rank is decommissioned first: n10 before n9.
pub(crate) fn rank(member: &Member) -> (usize, &str) {
    (member.name.len(), &member.name)
}

/// Lists the members that are down, with the remedy. No data moves to or from them.
pub(crate) fn dead_nodes(members: &[Member]) -> Option<String> {
    let dead = members.iter().filter(|it| matches!(&*it.state, "down" | "unreachable"));
    let describe = |Member { name, state, .. }: &Member| {
        format!(
            "{name} is {state}: start it, or run `kvctl node remove --lost {name}` if it is \
             permanently lost"
        )
    };
    dead.map(describe).reduce(|all, next| format!("{all}; {next}"))
}

fn set(since: &mut Option<Duration>, is_so: bool, now: Duration) {
    *since = is_so.then(|| since.unwrap_or(now));
}

impl Policy {
    /// A policy for `min` to `max` nodes. A node is busy at 5 ms of queueing or 75% of its disk,
    /// sustained for one minute; the cooldown is five minutes.
    #[must_use]
    pub fn new(min: usize, max: usize) -> Policy {
        Policy {
            min,
            max,
            queue: Duration::from_millis(5),
            disk_percent: 75,
            operations: None,
            sustained_for: Duration::from_secs(60),
            cooldown: Duration::from_secs(300),
        }
    }

    fn why_busy(&self, node: &Member) -> Option<String> {
        let (name, load) = (&node.name, node.load);
        let queue = Duration::from_micros(load.queue_us);
        if queue >= self.queue {
            return Some(format!("requests queue for {queue:.1?} on {name}"));
        }
        if load.disk_permille >= 10 * self.disk_percent {
            return Some(format!("the disk of {name} is {}% full", load.disk_permille / 10));
        }
        let operations = self.operations.filter(|limit| load.operations >= *limit);
        operations.map(|_| format!("{name} serves {} operations per second", load.operations))
    }

    /// Returns why the cluster cannot shrink, or `None` if this node would stay well below all
    /// limits with one node fewer.
    fn why_needed(&self, node: &Member, nodes: usize) -> Option<String> {
        let load = node.load;
        // The remaining nodes share the removed node's load, and must keep 20% headroom.
        let fits = |now: u64, limit: u64| now * nodes as u64 * 5 <= limit * (nodes as u64 - 1) * 4;
        // Only the store's share of the disk usage moves. If unknown, assume that is all of it.
        let disk = u64::from(load.disk_permille);
        let store = node.bytes.saturating_mul(1000).checked_div(load.disk_bytes).unwrap_or(disk);
        let store = store.min(disk);
        let capacity = u64::from(10 * self.disk_percent).saturating_sub(disk - store);
        let bound = match () {
            () if nodes == 1 => return Some("there is only one node".to_owned()),
            () if Duration::from_micros(load.queue_us) * 4 > self.queue => "--queue",
            () if !fits(store, capacity) => "--disk",
            () if self.operations.is_some_and(|limit| !fits(load.operations, limit)) => {
                "--operations"
            }
            () => return None,
        };
        Some(format!("with one node fewer, {} would approach {bound}", node.name))
    }
}

/// Builds a member as a status would report it.
#[cfg(test)]
pub(crate) fn member(name: &str, state: &str, weight: u32) -> Member {
    Member {
        name: name.into(),
        id: String::new(),
        client: String::new(),
        peer: String::new(),
        dc: "dc1".into(),
        rack: "rack1".into(),
        weight,
        state: state.into(),
        partitions: 1,
        bytes: 1,
        heartbeat_age_ms: None,
        in_doubt: false,
        pulled: 0,
        to_pull: 0,
        disk_low: false,
        store_failed: false,
        clock_wrong: false,
        load: kvorum_client::Load::default(),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Load;

    use super::*;

    const POLICY: Policy = Policy {
        min: 2,
        max: 4,
        queue: Duration::from_millis(5),
        disk_percent: 80,
        operations: Some(1000),
        sustained_for: Duration::from_secs(60),
        cooldown: Duration::from_secs(300),
    };

    fn nodes(count: usize, operations: u64) -> Vec<Member> {
        let load = Load { operations, queue_us: 100, disk_permille: 100, ..Load::default() };
        (1..=count)
            .map(|number| Member { load, ..member(&format!("n{number}"), "up", 1) })
            .collect()
    }

    fn at(history: &mut History, seconds: u64, members: &[Member]) -> Decision {
        history.decide(&POLICY, Duration::from_secs(seconds), members, false)
    }

    fn waits(decision: &Decision, why: &str) {
        assert!(matches!(decision, Decision::Wait(reason) if reason.contains(why)), "{decision:?}");
    }

    #[test]
    fn sustained_load_adds_a_node_and_starts_the_cooldown() {
        let mut history = History::default();
        waits(
            &at(&mut history, 0, &nodes(3, 1500)),
            "n1 serves 1500 operations per second, but for less than --for",
        );
        waits(&at(&mut history, 30, &nodes(3, 10)), "idle, but for less than --for");
        waits(&at(&mut history, 60, &nodes(3, 1500)), "but for less than --for");
        assert!(matches!(at(&mut history, 120, &nodes(3, 1500)), Decision::Add(_)));
        waits(&at(&mut history, 200, &nodes(4, 1500)), "220 s left");
        waits(&at(&mut history, 600, &nodes(4, 1500)), "at --max");
    }

    #[test]
    fn no_second_node_is_started_while_the_first_may_still_appear() {
        let (mut history, policy) =
            (History::default(), Policy { cooldown: Duration::ZERO, ..POLICY });
        let mut at = |at| history.decide(&policy, Duration::from_secs(at), &nodes(2, 1500), false);
        at(0);
        assert!(matches!(at(60), Decision::Add(_)));
        waits(&at(70), "has not appeared");
        waits(&at(350), "has not appeared");
        assert!(matches!(at(360), Decision::Add(_)));
    }

    #[test]
    fn a_node_without_data_is_never_decommissioned_and_counts_towards_the_maximum() {
        let after_a_minute = |operations| {
            let mut members = nodes(4, operations);
            members[3].partitions = 0;
            let mut history = History::default();
            at(&mut history, 0, &members);
            at(&mut history, 60, &members)
        };
        assert!(matches!(after_a_minute(1), Decision::Decommission { name, .. } if name == "n3"));
        waits(&after_a_minute(1500), "at --max");
    }

    #[test]
    fn only_the_stores_share_of_disk_usage_moves() {
        let judged = |bytes, disk_bytes| {
            let mut nodes = nodes(3, 500);
            nodes[0].bytes = bytes;
            (nodes[0].load.disk_permille, nodes[0].load.disk_bytes) = (700, disk_bytes);
            at(&mut History::default(), 0, &nodes)
        };
        waits(&judged(10, 1000), "nodes are idle");
        waits(&judged(300, 1000), "n1 would approach --disk");
        waits(&judged(10, 0), "n1 would approach --disk");
    }

    #[test]
    fn scaling_in_requires_headroom_and_all_nodes_up() {
        let mut history = History::default();
        waits(
            &at(&mut history, 0, &nodes(3, 600)),
            "nor idle: with one node fewer, n1 would approach --operations",
        );
        waits(&at(&mut history, 0, &nodes(3, 500)), "but for less than --for");
        let mut unavailable = nodes(3, 500);
        unavailable[2].state = "down".into();
        unavailable.extend(nodes(1, 500));
        waits(&at(&mut history, 90, &unavailable), "n3 is down");
        let removed = at(&mut history, 100, &nodes(3, 500));
        assert!(
            matches!(removed, Decision::Decommission { ref name, .. } if name == "n3"),
            "{removed:?}"
        );
        waits(&at(&mut history, 900, &nodes(2, 1)), "at --min");
    }

    #[test]
    fn the_minimum_is_restored_and_rebalancing_defers_scaling() {
        let mut history = History::default();
        waits(&at(&mut history, 0, &nodes(1, 1)), "fewer than --min, but for less than --for");
        waits(&at(&mut history, 30, &nodes(2, 1)), "at --min");
        waits(&at(&mut history, 70, &nodes(1, 1)), "but for less than --for");
        assert!(matches!(at(&mut history, 130, &nodes(1, 1)), Decision::Add(_)));
        waits(&at(&mut history, 200, &nodes(1, 1)), "230 s left");
        let mut history = History::default();
        let moving = history.decide(&POLICY, Duration::from_secs(100), &nodes(3, 5000), true);
        waits(&moving, "rebalancing is in progress");
    }

    #[test]
    fn a_partitioned_node_starts_none_and_only_missing_nodes_are_started() {
        let mut cut_off = nodes(4, 1);
        cut_off[1..].iter_mut().for_each(|node| node.state = "unreachable".into());
        let mut history = History::default();
        for minute in 0..60 {
            waits(&at(&mut history, 60 * minute, &cut_off), "may be partitioned");
        }
        // Nodes are started, but cannot join.
        let mut history = History::default();
        let added = (0..60)
            .filter(|it| matches!(at(&mut history, 60 * it, &nodes(1, 1)), Decision::Add(_)));
        assert_eq!(added.count(), 1);
        // The command failed.
        history.on_add_failed();
        assert!(matches!(at(&mut history, 9999, &nodes(1, 1)), Decision::Add(_)));
    }

    #[test]
    fn scaling_in_requires_an_operations_limit() {
        let (mut history, policy) = (History::default(), Policy { operations: None, ..POLICY });
        for minute in 0..60 {
            let busy = nodes(4, 50_000);
            let decision = history.decide(&policy, Duration::from_secs(60 * minute), &busy, false);
            waits(&decision, "needs --operations");
        }
    }

    #[test]
    fn the_cooldown_starts_after_rebalancing() {
        let mut history = History::default();
        at(&mut history, 0, &nodes(2, 1500));
        assert!(matches!(at(&mut history, 60, &nodes(2, 1500)), Decision::Add(_)));
        for second in (100..2000).step_by(50) {
            let now = Duration::from_secs(second);
            waits(
                &history.decide(&POLICY, now, &nodes(3, 1500), true),
                "rebalancing is in progress",
            );
        }
        waits(&at(&mut history, 2000, &nodes(3, 1500)), "250 s left");
        waits(&at(&mut history, 2240, &nodes(3, 1500)), "10 s left");
        assert!(matches!(at(&mut history, 2260, &nodes(3, 1500)), Decision::Add(_)));
    }
}
