//! Decides whether requests are slow, and why. The console and `kvctl top` both show this verdict.
//!
//! A wait is a cause if it is long enough to explain the slowest requests. One fault lengthens
//! several waits: a node with a slow disk is also a slow peer. So the causes are tried from the
//! root to the symptom, and a symptom of one that has been found is left out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvorum_monitor::LatencyCause;
use kvorum_node::Work;
use kvorum_stats::Distribution;

use super::{LatencySample, OTHER, Series, count};

/// A p99 from this on is high.
const HIGH_P99: Duration = Duration::from_millis(20);
/// A single request of this length is explained too. Clients that wait for it send no others, so a
/// stall catches too few requests to reach the p99.
const STALL: Duration = Duration::from_millis(500);
/// A request may pass through the same wait this often, as a write does that waits for the
/// journal's previous entry and then for its own.
const MAX_PASSES: u32 = 3;
/// Bulk work is the first suspect if it has one slot for this many requests.
const REQUESTS_PER_BULK_SLOT: u64 = 10;
const MAX_CAUSES: usize = 6;

/// The recent sample of a member.
#[derive(Clone, Copy)]
pub(super) struct Measured<'a> {
    pub(super) node: &'a str,
    pub(super) sample: &'a LatencySample,
}

/// The requests that need an explanation.
struct Slow<'a> {
    series: &'a Series,
    latency: Duration,
    /// The quantile of a wait that is comparable with `latency`.
    quantile: f64,
    is_stall: bool,
}

/// The time that `observer` has waited for `peer`.
struct Link<'a> {
    observer: &'a str,
    peer: &'a str,
    wait: Duration,
}

/// Returns a sentence about these requests, and the causes if they are slow.
pub(super) fn judge(
    requests: &BTreeMap<Series, Distribution>,
    nodes: &[Measured<'_>],
) -> (String, Vec<LatencyCause>) {
    if nodes.is_empty() {
        return ("latency is unknown: no node has reported it".to_owned(), Vec::new());
    }
    let Some((_, highest_p99)) = slowest(requests, 0.99) else {
        return ("no requests in the last ten seconds".to_owned(), Vec::new());
    };
    let Some(slow) = Slow::find(requests) else {
        return (
            format!("no requests are slow: the highest p99 is {}", time(highest_p99)),
            Vec::new(),
        );
    };

    let mut causes = slow.commands(nodes);
    causes.extend(bulk(nodes));
    causes.extend(slow.disks(nodes));
    let explained: BTreeSet<String> =
        causes.iter().filter_map(|cause| cause.node.clone()).collect();
    let others: Vec<Measured<'_>> =
        nodes.iter().filter(|measured| !explained.contains(measured.node)).copied().collect();
    causes.extend(slow.peers(&others, &explained));
    causes.extend(slow.threads(&others));
    if causes.is_empty() {
        causes.push(remaining(nodes));
    }
    causes.truncate(MAX_CAUSES);

    let Series { keyspace, operation } = slow.series;
    let measure = if slow.is_stall { "has stalled for" } else { "has a p99 of" };
    (format!("{operation} in {keyspace} {measure} {}", time(slow.latency)), causes)
}

impl<'a> Slow<'a> {
    fn find(requests: &'a BTreeMap<Series, Distribution>) -> Option<Self> {
        let (series, latency) = slowest(requests, 0.99)?;
        if latency >= HIGH_P99 {
            // The p99 of so few requests is their maximum.
            let quantile = if count(&requests[series]) < 100 { 1.0 } else { 0.99 };
            return Some(Self { series, latency, quantile, is_stall: false });
        }
        let (series, latency) = slowest(requests, 1.0).filter(|(_, max)| *max >= STALL)?;
        Some(Self { series, latency, quantile: 1.0, is_stall: true })
    }

    fn is_explained_by(&self, wait: Duration) -> bool {
        wait >= self.latency / MAX_PASSES
    }

    /// The comparable quantile of some times, if it explains the latency.
    fn explaining(&self, times: &Distribution) -> Option<Duration> {
        times.quantile(self.quantile).filter(|wait| self.is_explained_by(*wait))
    }

    /// Whether the node itself has not run for about as long as `wait`. Its clock has run on
    /// meanwhile, so whatever it was timing only seems slow.
    fn was_paused_for(&self, sample: &LatencySample, wait: Duration) -> bool {
        sample.queue.quantile(self.quantile).is_some_and(|queued| queued >= wait / 2)
    }

    fn commands(&self, nodes: &[Measured<'_>]) -> Vec<LatencyCause> {
        let mut found = Vec::new();
        for Measured { node, sample } in nodes {
            for (keyspace, holdup) in &sample.holdups {
                let is_concerned = [keyspace, OTHER].contains(&self.series.keyspace.as_str());
                // Shorter commands add up if several clients send them.
                let is_frequent = holdup.total >= Duration::from_millis(sample.duration_ms) / 4;
                if is_concerned && (self.is_explained_by(holdup.longest) || is_frequent) {
                    let kind =
                        if holdup.command.starts_with("EVAL") { "script" } else { "command" };
                    let message = format!(
                        "a long {kind}: {} has held {keyspace} up for {} on {node}; `kvctl \
                         clients` shows who sent it",
                        holdup.command,
                        time(holdup.longest),
                    );
                    found.push((holdup.total, cause("command", Some(node), message)));
                }
            }
        }
        longest_first(found)
    }

    fn disks(&self, nodes: &[Measured<'_>]) -> Vec<LatencyCause> {
        let mut found = Vec::new();
        for Measured { node, sample } in nodes {
            let Some(wait) = self.explaining(&sample.sync) else { continue };
            let is_usual = sample.sync.quantile(0.5).is_some_and(|median| median >= wait / 2);
            if is_usual || !self.was_paused_for(sample, wait) {
                let message = format!(
                    "a slow disk: {node} takes {} to make a write durable; check the disk, and \
                     what else uses it",
                    time(wait)
                );
                found.push((wait, cause("disk", Some(node), message)));
            }
        }
        longest_first(found)
    }

    /// A node with a slow network finds all its peers slow, and they find only that node slow. So
    /// the suspect is the node with the most slow links, at either end.
    fn peers(&self, nodes: &[Measured<'_>], explained: &BTreeSet<String>) -> Vec<LatencyCause> {
        let mut links = Vec::new();
        for Measured { node, sample } in nodes {
            for (peer, times) in &sample.peers {
                if let Some(wait) = self.explaining(times)
                    && !explained.contains(peer)
                    && !self.was_paused_for(sample, wait)
                {
                    links.push(Link { observer: node, peer, wait });
                }
            }
        }
        let mut found = Vec::new();
        while found.len() < MAX_CAUSES
            && let Some(suspect) = suspect(&links)
        {
            let own: Vec<Link<'_>> =
                links.extract_if(.., |link| link.other_end(suspect).is_some()).collect();
            let partners: BTreeSet<&str> =
                own.iter().filter_map(|link| link.other_end(suspect)).collect();
            let message = format!(
                "a slow peer: responses between {suspect} and {} take {}; check the network and \
                 the load of {suspect}",
                Vec::from_iter(partners).join(", "),
                time(own.iter().map(|link| link.wait).max().unwrap_or_default()),
            );
            found.push(cause("peer", Some(suspect), message));
        }
        found
    }

    fn threads(&self, nodes: &[Measured<'_>]) -> Vec<LatencyCause> {
        let mut found = Vec::new();
        for Measured { node, sample } in nodes {
            let queued = self.explaining(&sample.queue);
            let turn = sample.longest_turn;
            // A request waits for one turn only once, so that has to be most of its time.
            if turn >= self.latency / 2 && queued.is_none_or(|queued| turn >= queued / 2) {
                let message = format!(
                    "a long turn: a thread of {node} has done nothing else for {}; look for large \
                     values with `kvctl bigkeys`, and check that {node} gets enough CPU",
                    time(turn)
                );
                found.push((turn, cause("turn", Some(node), message)));
            } else if let Some(queued) = queued {
                let message = format!(
                    "a queue: requests wait {} until {node} takes them up; it is paused, or short \
                     of CPU",
                    time(queued)
                );
                found.push((queued, cause("queue", Some(node), message)));
            }
        }
        longest_first(found)
    }
}

impl<'a> Link<'a> {
    fn other_end(&self, node: &str) -> Option<&'a str> {
        if self.observer == node {
            Some(self.peer)
        } else if self.peer == node {
            Some(self.observer)
        } else {
            None
        }
    }
}

/// Of two nodes with equally many slow links, the one that is waited for is the suspect.
fn suspect<'a>(links: &[Link<'a>]) -> Option<&'a str> {
    let mut partners: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut awaited: BTreeMap<&str, Duration> = BTreeMap::new();
    for link in links {
        partners.entry(link.observer).or_default().insert(link.peer);
        partners.entry(link.peer).or_default().insert(link.observer);
        *awaited.entry(link.peer).or_default() += link.wait;
    }
    let ranked = partners.iter().max_by_key(|(node, others)| (others.len(), awaited.get(*node)));
    ranked.map(|(node, _)| *node)
}

fn bulk(nodes: &[Measured<'_>]) -> Option<LatencyCause> {
    let samples = || nodes.iter().map(|measured| measured.sample);
    let slots_of = |sample: &LatencySample| sample.background.get(Work::Bulk.name()).copied();
    let slots = samples().filter_map(slots_of).fold(0, u64::saturating_add);
    let requests = samples().flat_map(|sample| sample.requests.values()).map(count);
    if slots == 0 || slots < requests.fold(0, u64::saturating_add) / REQUESTS_PER_BULK_SLOT {
        return None;
    }
    let message = "an import, or another bulk job such as a backup: its requests wait for spare \
                   capacity, and compete with all others; `kvctl clients` shows who sends them";
    Some(cause("bulk", None, message.to_owned()))
}

/// What can be said if no wait is long enough.
fn remaining(nodes: &[Measured<'_>]) -> LatencyCause {
    let kinds = nodes.iter().flat_map(|measured| measured.sample.background.keys());
    // Every write to a journal is flushed, so that work tells nothing.
    let running: BTreeSet<&str> =
        kinds.map(String::as_str).filter(|kind| *kind != Work::Flush.name()).collect();
    if running.is_empty() {
        let message = "no single wait is long enough; look for a failover in the events, and at \
                       the CPU and `kvctl hotkeys`";
        return cause("unknown", None, message.to_owned());
    }
    let running = Vec::from_iter(running).join(", ");
    let message = format!("no single wait is long enough, but background work runs: {running}");
    cause("background", None, message)
}

fn slowest(
    requests: &BTreeMap<Series, Distribution>,
    quantile: f64,
) -> Option<(&Series, Duration)> {
    let latencies =
        requests.iter().filter_map(|(series, times)| Some((series, times.quantile(quantile)?)));
    latencies.max_by_key(|(_, latency)| *latency)
}

fn longest_first(mut found: Vec<(Duration, LatencyCause)>) -> Vec<LatencyCause> {
    found.sort_by_key(|(wait, _)| Reverse(*wait));
    found.into_iter().map(|(_, cause)| cause).collect()
}

fn cause(kind: &str, node: Option<&str>, message: String) -> LatencyCause {
    let mut cause = LatencyCause::default();
    kind.clone_into(&mut cause.kind);
    cause.node = node.map(str::to_owned);
    cause.message = message;
    cause
}

fn time(duration: Duration) -> String {
    match duration.as_secs_f64() * 1e3 {
        ms @ ..9.95 => format!("{ms:.1} ms"),
        ms @ ..999.5 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1e3),
    }
}
