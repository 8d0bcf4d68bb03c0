//! Adds up the members' latencies. Requests are merged, so their quantiles are the cluster's. Waits
//! are not: one slow disk must show however many quick ones there are.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_monitor::{Latencies, LatencyPoint, NodeWaits, RequestLatency, Waits};
use kvorum_stats::Distribution;

use super::causes::{Measured, judge};
use super::{LatencyReport, LatencySample, Selection, Series, count};
use crate::report::stats::quantiles;
use crate::report::{Gathered, MAX_STEPS};

/// The most pairs of keyspace and operation in a response.
const MAX_LISTED: usize = 100;

/// Everything but the time.
pub(crate) fn merge_latencies(
    gathered: Gathered<Vec<LatencyReport>>,
    selection: &Selection,
    step: u32,
) -> Latencies {
    let reports = &gathered.content;
    let nodes: Vec<Measured<'_>> = reports
        .iter()
        .filter_map(|report| Some(Measured { node: &report.node, sample: report.recent.as_ref()? }))
        .collect();
    let mut requests: BTreeMap<Series, Distribution> = BTreeMap::new();
    let mut rates: BTreeMap<&Series, f64> = BTreeMap::new();
    for Measured { sample, .. } in &nodes {
        for (series, latency) in &sample.requests {
            requests.entry(series.clone()).or_default().merge(latency);
            *rates.entry(series).or_default() += sample.per_second(count(latency));
        }
    }

    let mut all = Latencies::default();
    for (series, latency) in &requests {
        let Some(latency) = quantiles(latency) else { continue };
        let mut listed = RequestLatency::default();
        listed.keyspace.clone_from(&series.keyspace);
        listed.operation.clone_from(&series.operation);
        listed.per_second = rates[series];
        listed.latency = latency;
        all.requests.push(listed);
    }
    all.requests.sort_by_key(|listed| Reverse(listed.latency.p99));
    all.requests.truncate(MAX_LISTED);

    requests.retain(|series, _| selection.includes(series));
    all.total = quantiles(&sum(requests.values()));
    (all.verdict, all.causes) = judge(&requests, &nodes);
    all.nodes = reports.iter().map(node_waits).collect();
    all.step = Duration::from_secs(step.into());
    all.history = (0..MAX_STEPS).rev().filter_map(|index| point(reports, index, step)).collect();
    all.answered_by = gathered.answered_by;
    all.members = gathered.members;
    all
}

fn node_waits(report: &LatencyReport) -> NodeWaits {
    let mut node = NodeWaits::default();
    node.node.clone_from(&report.node);
    if let Some(sample) = &report.recent {
        node.waits = waits(&[sample]);
        let slowest = sample.peers.iter().max_by_key(|(_, times)| times.quantile(0.99));
        node.slowest_peer = slowest.map(|(peer, _)| peer.clone());
    }
    node
}

fn point(reports: &[LatencyReport], index: usize, step: u32) -> Option<LatencyPoint> {
    let samples: Vec<&LatencySample> =
        reports.iter().filter_map(|report| report.history.get(index)?.as_ref()).collect();
    if samples.is_empty() {
        return None;
    }
    let mut point = LatencyPoint::default();
    point.age = Duration::from_secs(index as u64 * u64::from(step));
    point.members = samples.len() as u32;
    point.latency = quantiles(&sum(samples.iter().flat_map(|sample| sample.requests.values())));
    point.waits = waits(&samples);
    Some(point)
}

fn waits(samples: &[&LatencySample]) -> Waits {
    let mut waits = Waits::default();
    for sample in samples {
        let peer = sample.peers.values().filter_map(|times| times.quantile(0.99)).max();
        let held_up = sample.holdups.values().map(|holdup| holdup.longest).max();
        waits.queue = waits.queue.max(sample.queue.quantile(0.99));
        waits.sync = waits.sync.max(sample.sync.quantile(0.99));
        waits.peer = waits.peer.max(peer);
        waits.longest_turn = waits.longest_turn.max(Some(sample.longest_turn));
        waits.held_up = waits.held_up.max(held_up);
        for (work, slots) in &sample.background {
            *waits.background.entry(work.clone()).or_default() += sample.per_second(*slots);
        }
    }
    waits
}

fn sum<'a>(parts: impl Iterator<Item = &'a Distribution>) -> Distribution {
    let mut sum = Distribution::default();
    parts.for_each(|part| sum.merge(part));
    sum
}
