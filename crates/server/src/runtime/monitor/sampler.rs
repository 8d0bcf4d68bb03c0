//! Turns readings of this node's ever-growing counters into a history and current rates.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kvorum_monitor::KeyspaceStats;
use kvorum_stats::{Histogram, History};

use crate::report::{HISTORY_SECONDS, MAX_STEPS, Sample, StatsReport, request_rates};

/// Current rates cover the intervals of this many readings.
const RECENT: usize = 5;

/// The counters at one moment, and the gauges that have a history.
#[derive(Default)]
pub(super) struct Reading {
    pub(super) at: Duration,
    pub(super) requests: BTreeMap<Series, u64>,
    pub(super) read_latency: Histogram,
    pub(super) write_latency: Histogram,
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
    /// With their sizes, if known. They are reported even without requests.
    pub(super) keyspaces: BTreeMap<String, Option<u64>>,
    pub(super) cpu: Option<Duration>,
    pub(super) repair_keys: u64,
    pub(super) repair_bytes: u64,
    pub(super) hints: u64,
    pub(super) streaming: u64,
    pub(super) out_of_sync: u64,
}

/// What requests are counted by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    pub(super) keyspace: String,
    pub(super) operation: &'static str,
    pub(super) outcome: &'static str,
    pub(super) is_read: bool,
    pub(super) is_error: bool,
}

pub(super) struct Sampler {
    /// The time of the first reading, from which ticks are counted.
    began: Duration,
    /// The oldest first; never empty.
    readings: VecDeque<Reading>,
    history: History<Sample>,
}

impl Sampler {
    pub(super) fn new(first: Reading) -> Self {
        let history = History::new(HISTORY_SECONDS.into());
        Self { began: first.at, readings: [first].into(), history }
    }

    /// Takes a reading, which is due at each whole second after the first. Ignores a second one
    /// within the same second.
    pub(super) fn push(&mut self, reading: Reading) {
        let tick = |it: &Reading| it.at.saturating_sub(self.began).as_secs();
        let Some(last) = self.readings.back().filter(|last| tick(last) < tick(&reading)) else {
            return;
        };
        self.history.push(tick(&reading), between(last, &reading));
        if self.readings.len() > RECENT {
            self.readings.pop_front();
        }
        self.readings.push_back(reading);
    }

    /// Everything but the gauges. `step` is 0 for no history.
    pub(super) fn report(&self, step: u32) -> StatsReport {
        let mut report = StatsReport::default();
        if step > 0 {
            report.history = self.history.downsample(step.into(), MAX_STEPS, Sample::extend);
        }
        let ends = self.readings.front().zip(self.readings.back());
        let Some((first, last)) = ends.filter(|(first, last)| first.at < last.at) else {
            return report;
        };
        let seconds = (last.at - first.at).as_secs_f64();
        let mut requests: BTreeMap<(&str, &str), f64> = BTreeMap::new();
        let mut keyspaces: BTreeMap<&str, KeyspaceStats> = BTreeMap::new();
        for (name, bytes) in &last.keyspaces {
            keyspaces.entry(name).or_default().bytes = *bytes;
        }
        for (series, count) in increases(first, last) {
            let rate = count as f64 / seconds;
            *requests.entry((series.operation, series.outcome)).or_default() += rate;
            let keyspace = keyspaces.entry(&series.keyspace).or_default();
            *if series.is_read { &mut keyspace.reads } else { &mut keyspace.writes } += rate;
            keyspace.errors += if series.is_error { rate } else { 0.0 };
        }
        for (name, stats) in &mut keyspaces {
            stats.name = (*name).to_owned();
        }
        StatsReport {
            recent: Some(between(first, last)),
            requests: request_rates(requests),
            keyspaces: keyspaces.into_values().collect(),
            ..report
        }
    }
}

fn between(earlier: &Reading, later: &Reading) -> Sample {
    let cpu = later.cpu.zip(earlier.cpu).map(|(later, earlier)| later.saturating_sub(earlier));
    let mut sample = Sample {
        duration_ms: ((later.at - earlier.at).as_millis() as u64).max(1),
        bytes_in: later.bytes_in.saturating_sub(earlier.bytes_in),
        bytes_out: later.bytes_out.saturating_sub(earlier.bytes_out),
        read_latency: later.read_latency.since(&earlier.read_latency).buckets().collect(),
        write_latency: later.write_latency.since(&earlier.write_latency).buckets().collect(),
        cpu_us: cpu.map(|cpu| cpu.as_micros() as u64),
        repair_keys: later.repair_keys.saturating_sub(earlier.repair_keys),
        repair_bytes: later.repair_bytes.saturating_sub(earlier.repair_bytes),
        hints: later.hints,
        streaming: later.streaming,
        out_of_sync: later.out_of_sync,
        ..Sample::default()
    };
    for (series, count) in increases(earlier, later) {
        *if series.is_read { &mut sample.reads } else { &mut sample.writes } += count;
        sample.errors += if series.is_error { count } else { 0 };
    }
    sample
}

/// The counters that have grown. One that has shrunk belongs to a keyspace that was dropped and
/// created again.
fn increases<'a>(
    earlier: &'a Reading,
    later: &'a Reading,
) -> impl Iterator<Item = (&'a Series, u64)> {
    let increase = |(series, count): (&'a Series, &u64)| {
        (series, count.saturating_sub(earlier.requests.get(series).copied().unwrap_or(0)))
    };
    later.requests.iter().map(increase).filter(|(_, count)| *count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(at_ms: u64, failed_puts: u64) -> Reading {
        let (keyspace, operation, outcome) = ("carts".to_owned(), "put", "timed_out");
        let series = Series { keyspace, operation, outcome, is_read: false, is_error: true };
        let (at, requests) = (Duration::from_millis(at_ms), [(series, failed_puts)].into());
        Reading { at, requests, ..Reading::default() }
    }

    #[test]
    fn there_are_no_rates_in_the_first_second() {
        let mut sampler = Sampler::new(reading(300, 0));
        sampler.push(reading(301, 0));
        assert_eq!(sampler.report(1), StatsReport::default());
    }

    #[test]
    fn current_rates_cover_the_last_five_seconds() {
        let mut sampler = Sampler::new(reading(0, 0));
        (1..=10).for_each(|second| sampler.push(reading(second * 1000, second * second)));
        let StatsReport { recent, requests, keyspaces, history, .. } = sampler.report(5);
        assert_eq!(recent.map(|it| (it.duration_ms, it.writes, it.errors)), Some((5000, 75, 75)));
        assert_eq!((requests[0].per_second, keyspaces[0].errors), (15.0, 15.0));
        assert!(history.iter().flatten().map(|sample| sample.writes).eq([75, 25]));
    }

    #[test]
    fn a_pause_leaves_a_gap_and_does_not_inflate_the_rate() {
        let mut sampler = Sampler::new(reading(0, 0));
        [reading(1000, 10), reading(4500, 45)].into_iter().for_each(|it| sampler.push(it));
        let history = sampler.report(1).history.into_iter();
        let counts: Vec<_> = history.map(|it| it.map(|it| (it.writes, it.duration_ms))).collect();
        assert_eq!(counts, [Some((35, 3500)), None, None, Some((10, 1000))]);
    }
}
