//! Adds up the members' statistics. Each member's counts become rates over its own time first, so
//! that members need neither the same clock nor the same uptime.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_stats::Distribution;

use super::{
    CacheStats, HISTORY_SECONDS, HistoryPoint, KeyspaceStats, LatencyQuantiles, MAX_STEPS,
    MemberStats, NodeActivity, RequestRate, RequestTraffic, Respondent, Sample, Stats, StatsReport,
};

/// The steps of a history, in seconds. There are few, so that callers can share results.
const STEPS: [u32; 4] = [1, 5, 15, HISTORY_SECONDS / MAX_STEPS as u32];

/// The shortest step whose history covers `window`, or else the longest; 0 for no history.
pub(crate) fn step_for(window: Duration) -> u32 {
    let covers = |step: &u32| Duration::from_secs(u64::from(*step) * MAX_STEPS as u64) >= window;
    let [.., longest] = STEPS;
    if window.is_zero() { 0 } else { STEPS.into_iter().find(covers).unwrap_or(longest) }
}

/// The parts of [`Stats`] that come from the members' reports.
pub(crate) fn merge_stats(members: Vec<(Respondent, Option<StatsReport>)>, step: u32) -> Stats {
    let reports: Vec<&StatsReport> = members.iter().filter_map(|(_, it)| it.as_ref()).collect();
    let (total, keyspaces) = (recent_traffic(&reports), keyspaces(&reports));
    let history = (0..MAX_STEPS).rev().filter_map(|index| point(&reports, index, step)).collect();
    let members = members.into_iter().map(|(member, report)| MemberStats {
        member,
        traffic: report.as_ref().and_then(|report| recent_traffic(&[report])),
        activity: report.as_ref().and_then(|it| it.recent.as_ref()).map(|it| activity(&[it])),
        gauges: report.map(|report| report.gauges),
    });
    let members = members.collect();
    Stats { members, total, keyspaces, step_seconds: step, history, ..Stats::default() }
}

fn recent_traffic(reports: &[&StatsReport]) -> Option<RequestTraffic> {
    let samples: Vec<&Sample> = reports.iter().filter_map(|it| it.recent.as_ref()).collect();
    let mut rates: BTreeMap<(&str, &str), f64> = BTreeMap::new();
    for rate in reports.iter().flat_map(|report| &report.requests) {
        *rates.entry((&rate.operation, &rate.outcome)).or_default() += rate.per_second;
    }
    let requests = rates.into_iter().map(|((operation, outcome), per_second)| RequestRate {
        operation: operation.to_owned(),
        outcome: outcome.to_owned(),
        per_second,
    });
    let requests = requests.collect();
    (!samples.is_empty()).then(|| RequestTraffic { requests, ..traffic(&samples) })
}

fn keyspaces(reports: &[&StatsReport]) -> Vec<KeyspaceStats> {
    let mut sums: BTreeMap<&str, KeyspaceStats> = BTreeMap::new();
    for one in reports.iter().flat_map(|report| &report.keyspaces) {
        let new = || KeyspaceStats { name: one.name.clone(), ..KeyspaceStats::default() };
        let sum = sums.entry(&one.name).or_insert_with(new);
        sum.reads += one.reads;
        sum.writes += one.writes;
        sum.errors += one.errors;
        sum.cache = sum.cache.into_iter().chain(one.cache).reduce(CacheStats::plus);
        sum.bytes = sum.bytes.into_iter().chain(one.bytes).reduce(u64::saturating_add);
    }
    sums.into_values().collect()
}

fn point(reports: &[&StatsReport], index: usize, step: u32) -> Option<HistoryPoint> {
    let samples: Vec<&Sample> =
        reports.iter().filter_map(|report| report.history.get(index)?.as_ref()).collect();
    let sum = |of: fn(&Sample) -> u64| samples.iter().map(|it| of(it)).fold(0, u64::saturating_add);
    (!samples.is_empty()).then(|| HistoryPoint {
        age_seconds: index as u32 * step,
        members: samples.len() as u32,
        traffic: traffic(&samples),
        activity: activity(&samples),
        hints: sum(|it| it.hints),
        streaming: sum(|it| it.streaming),
        out_of_sync: sum(|it| it.out_of_sync),
    })
}

fn traffic(samples: &[&Sample]) -> RequestTraffic {
    let (mut reads, mut writes) = (Distribution::default(), Distribution::default());
    for sample in samples {
        reads.merge(&sample.read_latency);
        writes.merge(&sample.write_latency);
    }
    let (read_latency, write_latency) = (quantiles(&reads), quantiles(&writes));
    reads.merge(&writes);
    RequestTraffic {
        reads: rate(samples, |it| it.reads),
        writes: rate(samples, |it| it.writes),
        errors: rate(samples, |it| it.errors),
        bytes_in: rate(samples, |it| it.bytes_in),
        bytes_out: rate(samples, |it| it.bytes_out),
        latency: quantiles(&reads),
        read_latency,
        write_latency,
        requests: Vec::new(),
    }
}

fn activity(samples: &[&Sample]) -> NodeActivity {
    let has_cpu = samples.iter().any(|sample| sample.cpu_us.is_some());
    NodeActivity {
        cpu_cores: has_cpu.then(|| rate(samples, |it| it.cpu_us.unwrap_or(0)) / 1e6),
        repair_keys: rate(samples, |it| it.repair_keys),
        repair_bytes: rate(samples, |it| it.repair_bytes),
    }
}

fn rate(samples: &[&Sample], count: fn(&Sample) -> u64) -> f64 {
    samples.iter().map(|it| count(it) as f64 * 1000.0 / it.duration_ms as f64).sum()
}

fn quantiles(latency: &Distribution) -> Option<LatencyQuantiles> {
    let micros = |quantile| latency.quantile(quantile).map(|it| it.as_micros() as u64);
    Some(LatencyQuantiles { p50_us: micros(0.5)?, p99_us: micros(0.99)? })
}
