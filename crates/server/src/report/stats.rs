//! Adds up the members' statistics. Each member's counts become rates over its own time first, so
//! that members need neither the same clock nor the same uptime.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_monitor::{
    CacheStats, HistoryPoint, KeyspaceStats, Latency, MemberStats, NodeActivity, RequestRate,
    Respondent, Stats, Traffic,
};
use kvorum_stats::Distribution;

use super::{HISTORY_SECONDS, MAX_STEPS, Sample, StatsReport};

/// The steps of a history, in seconds. There are few, so that callers can share results.
const STEPS: [u32; 4] = [1, 5, 15, HISTORY_SECONDS / MAX_STEPS as u32];

/// The shortest step whose history covers `window`, or else the longest; 0 for no history.
pub(crate) fn step_for(window: Duration) -> u32 {
    let covers = |step: &u32| Duration::from_secs(u64::from(*step) * MAX_STEPS as u64) >= window;
    let [.., longest] = STEPS;
    if window.is_zero() { 0 } else { STEPS.into_iter().find(covers).unwrap_or(longest) }
}

/// The parts of [`Stats`] that come from the members' reports. `past` has the histories of
/// processes that no longer report.
pub(crate) fn merge_stats(
    members: Vec<(Respondent, Option<StatsReport>)>,
    past: &[StatsReport],
    step: u32,
) -> Stats {
    let reports: Vec<&StatsReport> = members.iter().filter_map(|(_, it)| it.as_ref()).collect();
    let mut stats = Stats::default();
    stats.total = recent_traffic(&reports);
    stats.keyspaces = keyspaces(&reports);
    stats.step = Duration::from_secs(step.into());
    let reports: Vec<&StatsReport> = reports.into_iter().chain(past).collect();
    stats.history = (0..MAX_STEPS).rev().filter_map(|index| point(&reports, index, step)).collect();
    for (member, report) in members {
        let mut own = MemberStats::default();
        own.member = member;
        if let Some(report) = report {
            own.traffic = recent_traffic(&[&report]);
            own.activity = report.recent.as_ref().map(|sample| activity(&[sample]));
            own.gauges = Some(report.gauges);
        }
        stats.members.push(own);
    }
    stats
}

/// Adds the part of another shard or member.
pub(crate) fn sum_caches(mut sum: CacheStats, part: CacheStats) -> CacheStats {
    sum.max_bytes = sum.max_bytes.max(part.max_bytes);
    sum.used_bytes = sum.used_bytes.saturating_add(part.used_bytes);
    sum.hits = sum.hits.saturating_add(part.hits);
    sum.misses = sum.misses.saturating_add(part.misses);
    sum.evictions = sum.evictions.saturating_add(part.evictions);
    sum
}

/// Lists rates that are keyed by their operation and outcome.
pub(crate) fn request_rates(rates: BTreeMap<(&str, &str), f64>) -> Vec<RequestRate> {
    let rates = rates.into_iter().map(|((operation, outcome), per_second)| {
        let mut rate = RequestRate::default();
        rate.operation = operation.to_owned();
        rate.outcome = outcome.to_owned();
        rate.per_second = per_second;
        rate
    });
    rates.collect()
}

fn recent_traffic(reports: &[&StatsReport]) -> Option<Traffic> {
    let samples: Vec<&Sample> = reports.iter().filter_map(|it| it.recent.as_ref()).collect();
    if samples.is_empty() {
        return None;
    }
    let mut rates: BTreeMap<(&str, &str), f64> = BTreeMap::new();
    for rate in reports.iter().flat_map(|report| &report.requests) {
        *rates.entry((&rate.operation, &rate.outcome)).or_default() += rate.per_second;
    }
    let mut total = traffic(&samples);
    total.requests = request_rates(rates);
    Some(total)
}

fn keyspaces(reports: &[&StatsReport]) -> Vec<KeyspaceStats> {
    let mut sums: BTreeMap<&str, KeyspaceStats> = BTreeMap::new();
    for one in reports.iter().flat_map(|report| &report.keyspaces) {
        let sum = sums.entry(&one.name).or_default();
        sum.name.clone_from(&one.name);
        sum.reads += one.reads;
        sum.writes += one.writes;
        sum.errors += one.errors;
        sum.cache = sum.cache.into_iter().chain(one.cache).reduce(sum_caches);
        sum.bytes = sum.bytes.into_iter().chain(one.bytes).reduce(u64::saturating_add);
    }
    sums.into_values().collect()
}

fn point(reports: &[&StatsReport], index: usize, step: u32) -> Option<HistoryPoint> {
    let samples: Vec<&Sample> =
        reports.iter().filter_map(|report| report.history.get(index)?.as_ref()).collect();
    if samples.is_empty() {
        return None;
    }
    let sum = |of: fn(&Sample) -> u64| samples.iter().map(|it| of(it)).fold(0, u64::saturating_add);
    let mut point = HistoryPoint::default();
    point.age = Duration::from_secs(index as u64 * u64::from(step));
    point.members = samples.len() as u32;
    point.traffic = Some(traffic(&samples));
    point.activity = Some(activity(&samples));
    point.hints = sum(|it| it.hints);
    point.streaming = sum(|it| it.streaming);
    point.out_of_sync = sum(|it| it.out_of_sync);
    Some(point)
}

fn traffic(samples: &[&Sample]) -> Traffic {
    let (mut reads, mut writes) = (Distribution::default(), Distribution::default());
    for sample in samples {
        reads.merge(&sample.read_latency);
        writes.merge(&sample.write_latency);
    }
    let (read_latency, write_latency) = (quantiles(&reads), quantiles(&writes));
    reads.merge(&writes);
    let mut traffic = Traffic::default();
    traffic.reads = rate(samples, |it| it.reads);
    traffic.writes = rate(samples, |it| it.writes);
    traffic.errors = rate(samples, |it| it.errors);
    traffic.bytes_in = rate(samples, |it| it.bytes_in);
    traffic.bytes_out = rate(samples, |it| it.bytes_out);
    traffic.latency = quantiles(&reads);
    traffic.read_latency = read_latency;
    traffic.write_latency = write_latency;
    traffic
}

fn activity(samples: &[&Sample]) -> NodeActivity {
    let has_cpu = samples.iter().any(|sample| sample.cpu_us.is_some());
    let mut activity = NodeActivity::default();
    activity.cpu_cores = has_cpu.then(|| rate(samples, |it| it.cpu_us.unwrap_or(0)) / 1e6);
    activity.repair_keys = rate(samples, |it| it.repair_keys);
    activity.repair_bytes = rate(samples, |it| it.repair_bytes);
    activity
}

fn rate(samples: &[&Sample], count: fn(&Sample) -> u64) -> f64 {
    samples.iter().map(|it| count(it) as f64 * 1000.0 / it.duration_ms as f64).sum()
}

pub(super) fn quantiles(latency: &Distribution) -> Option<Latency> {
    let mut quantiles = Latency::default();
    quantiles.p50 = latency.quantile(0.5)?;
    quantiles.p99 = latency.quantile(0.99)?;
    quantiles.max = latency.quantile(1.0);
    Some(quantiles)
}
