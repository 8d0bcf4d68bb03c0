//! Decides when a cluster grows or shrinks, from the load that its nodes report. It reads no clock
//! and runs no command.

use std::time::Duration;

use kvorum_client::{Hotspot, Member};

use crate::plan::{Forecast, Plan};

/// How long a newly started node may take to appear before another one is started.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);
/// With this share of its requests in one partition, a node's queue would stay.
const DOMINANT_PERMILLE: u32 = 800;

/// The limits within which a cluster is scaled.
#[derive(Debug, Clone)]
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
    pub(crate) hotspots: Vec<Hotspot>,
    /// The plan for the decommission of the node that is [`next_to_leave`].
    pub(crate) plan: Option<Plan>,
}

/// A limit that a node has reached.
#[derive(Debug)]
struct Excess<'a> {
    why: String,
    /// The partition that would keep it there, however many nodes are added.
    hotspot: Option<&'a Hotspot>,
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
        let excesses = nodes.iter().flat_map(|node| policy.excesses(node, &self.hotspots));
        let excess = excesses.min_by_key(|excess| excess.hotspot.is_some());
        let hotspot = excess.as_ref().and_then(|excess| excess.hotspot);
        let why_busy = excess.map(|excess| excess.why);
        let leaver = next_to_leave(members);
        let plan = self.plan.as_ref().map(|plan| &plan.replicas);
        let planned = plan.and_then(|replicas| replicas.as_ref().ok());
        let why_unplanned = match plan {
            Some(replicas) => replicas.as_ref().err().cloned(),
            None => Some("the layout without it has not been planned".to_owned()),
        };
        let why_needed = match leaver {
            Some(_) if nodes.len() == 1 => Some("there is only one node".to_owned()),
            Some(leaver) => nodes
                .iter()
                .find_map(|node| policy.why_needed(node, Forecast::new(node, leaver, planned))),
            None => None,
        };
        let leaver = leaver.map_or_default(|leaver| leaver.name.clone());
        set(&mut self.busy_since, why_busy.is_some() && hotspot.is_none(), now);
        set(&mut self.idle_since, why_unplanned.is_none() && why_needed.is_none(), now);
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
            Some(why) if let Some(Hotspot { message, .. }) = hotspot => {
                Decision::Wait(format!("{why}, but another node would not help: {message}"))
            }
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
                let name = unavailable.map_or_default(|member| member.name.as_str());
                Decision::Wait(format!("nodes are idle, but {name} is down"))
            }
            None if policy.operations.is_none() => {
                Decision::Wait("nodes seem idle, but scaling down needs --operations".to_owned())
            }
            None if let Some(why) = why_unplanned => {
                Decision::Wait(format!("nodes seem idle, but {leaver} cannot leave: {why}"))
            }
            None if !lasts(self.idle_since) => {
                Decision::Wait("nodes are idle, but for less than --for".to_owned())
            }
            None => {
                let why =
                    format!("{} nodes can handle the load of {}", nodes.len() - 1, nodes.len());
                Decision::Decommission { name: leaver, reason: why }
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

/// The node that a decommission would take out: last in, first out.
pub(crate) fn next_to_leave(members: &[Member]) -> Option<&Member> {
    members.iter().filter(|member| is_serving(member)).max_by_key(|member| rank(member))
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

/// Only the store's share of the disk usage moves. If it is unknown, assume that is all of it.
fn store_permille(node: &Member) -> u64 {
    let disk = u64::from(node.load.disk_permille);
    node.bytes.saturating_mul(1000).checked_div(node.load.disk_bytes).unwrap_or(disk).min(disk)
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

    fn excesses<'a>(&self, node: &Member, hotspots: &'a [Hotspot]) -> Vec<Excess<'a>> {
        let Member { name, load, .. } = node;
        let own = hotspots.iter().filter(|hotspot| hotspot.node == *name);
        let of_requests = own.clone().find(|hotspot| !hotspot.is_data);
        let of_data = own.clone().find(|hotspot| hotspot.is_data);
        let part = |hotspot: &Hotspot, whole: u64| whole * u64::from(hotspot.permille) / 1000;
        let mut excesses = Vec::new();
        let queue = Duration::from_micros(load.queue_us);
        if queue >= self.queue {
            let why = format!("requests queue for {queue:.1?} on {name}");
            let hotspot = of_requests.filter(|spot| spot.permille >= DOMINANT_PERMILLE);
            excesses.push(Excess { why, hotspot });
        }
        let disk = u64::from(load.disk_permille);
        let limit = u64::from(10 * self.disk_percent);
        if disk >= limit {
            let why = format!("the disk of {name} is {}% full", disk / 10);
            let store = store_permille(node);
            let hotspot = of_data.filter(|spot| disk - store + part(spot, store) >= limit);
            excesses.push(Excess { why, hotspot });
        }
        if let Some(limit) = self.operations.filter(|limit| load.operations >= *limit) {
            let why = format!("{name} serves {} operations per second", load.operations);
            let hotspot = of_requests.filter(|spot| part(spot, load.operations) >= limit);
            excesses.push(Excess { why, hotspot });
        }
        excesses
    }

    /// Returns why the cluster cannot shrink, or `None` if this node would stay well below all
    /// limits with one node fewer.
    fn why_needed(&self, node: &Member, forecast: Forecast<'_>) -> Option<String> {
        let load = node.load;
        // The remaining nodes must keep 20% headroom.
        let fits =
            |predicted: u64, limit: u64| predicted.saturating_mul(5) <= limit.saturating_mul(4);
        let disk = u64::from(load.disk_permille);
        let store = store_permille(node);
        let capacity = u64::from(10 * self.disk_percent).saturating_sub(disk - store);
        let bound = match () {
            () if Duration::from_micros(load.queue_us) * 4 > self.queue => "--queue",
            () if !fits(forecast.scale(store), capacity) => "--disk",
            () if self.operations.is_some_and(|limit| !fits(forecast.operations(), limit)) => {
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
mod tests;
