//! A member's latencies and waits in protobuf. What a peer sends is cut to this node's limits.

use std::time::Duration;

use kvorum_monitor::whole_micros;
use kvorum_stats::Distribution;
use kvorum_wire::v1;

use super::each;
use crate::report::{Holdup, LatencyReport, LatencySample, MAX_STEPS, Series};

impl From<LatencyReport> for v1::LatencyReport {
    fn from(report: LatencyReport) -> Self {
        Self {
            node: report.node,
            recent: report.recent.map(encode_sample),
            history: each(report.history, |sample| sample.map_or_default(encode_sample)),
        }
    }
}

impl From<v1::LatencyReport> for LatencyReport {
    fn from(report: v1::LatencyReport) -> Self {
        Self {
            node: report.node,
            recent: report.recent.and_then(decode_sample),
            history: report.history.into_iter().take(MAX_STEPS).map(decode_sample).collect(),
        }
    }
}

pub(super) fn encode_buckets(times: &Distribution) -> v1::LatencyBuckets {
    let (bounds_us, counts) =
        times.buckets().map(|(bound, count)| (whole_micros(bound), count)).unzip();
    v1::LatencyBuckets { bounds_us, counts }
}

pub(super) fn decode_buckets(buckets: Option<v1::LatencyBuckets>) -> Distribution {
    let v1::LatencyBuckets { bounds_us, counts } = buckets.unwrap_or_default();
    bounds_us.into_iter().map(Duration::from_micros).zip(counts).collect()
}

fn encode_sample(sample: LatencySample) -> v1::LatencySample {
    let requests = sample.requests.into_iter().map(|(series, latency)| v1::LatencySeries {
        keyspace: series.keyspace,
        operation: series.operation,
        latency: Some(encode_buckets(&latency)),
    });
    let holdups = sample.holdups.into_iter().map(|(keyspace, holdup)| {
        let Holdup { command, longest, total } = holdup;
        let (longest_us, total_us) = (whole_micros(longest), whole_micros(total));
        (keyspace, v1::Holdup { command, longest_us, total_us })
    });
    let peers = sample.peers.into_iter().map(|(peer, times)| (peer, encode_buckets(&times)));
    v1::LatencySample {
        duration_ms: sample.duration_ms,
        requests: requests.collect(),
        queue: Some(encode_buckets(&sample.queue)),
        sync: Some(encode_buckets(&sample.sync)),
        peers: peers.collect(),
        longest_turn_us: whole_micros(sample.longest_turn),
        holdups: holdups.collect(),
        background: sample.background.into_iter().collect(),
    }
}

fn decode_sample(sample: v1::LatencySample) -> Option<LatencySample> {
    if sample.duration_ms == 0 {
        return None;
    }
    let requests = sample.requests.into_iter().map(|series| {
        let v1::LatencySeries { keyspace, operation, latency } = series;
        (Series { keyspace, operation }, decode_buckets(latency))
    });
    let holdups = sample.holdups.into_iter().map(|(keyspace, holdup)| {
        let longest = Duration::from_micros(holdup.longest_us);
        let total = Duration::from_micros(holdup.total_us);
        (keyspace, Holdup { command: holdup.command, longest, total })
    });
    let peers = sample.peers.into_iter().map(|(peer, times)| (peer, decode_buckets(Some(times))));
    let decoded = LatencySample {
        duration_ms: sample.duration_ms,
        requests: requests.collect(),
        queue: decode_buckets(sample.queue),
        sync: decode_buckets(sample.sync),
        peers: peers.collect(),
        longest_turn: Duration::from_micros(sample.longest_turn_us),
        holdups: holdups.collect(),
        background: sample.background.into_iter().collect(),
    };
    Some(decoded.bounded())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_encoding() {
        let ms = Duration::from_millis;
        let times = |millis| Distribution::from_iter([(ms(millis), millis)]);
        let series = Series { keyspace: "db0".into(), operation: "put".into() };
        let holdup = Holdup { command: "EVAL".into(), longest: ms(6), total: ms(7) };
        let sample = LatencySample {
            duration_ms: 1000,
            requests: [(series, times(1))].into(),
            queue: times(2),
            sync: times(3),
            peers: [("n2".into(), times(4))].into(),
            longest_turn: ms(5),
            holdups: [("db0".into(), holdup)].into(),
            background: [("repair".into(), 8)].into(),
        };
        let history = vec![None, Some(sample.clone())];
        let report = LatencyReport { node: "n1".into(), recent: Some(sample), history };
        assert_eq!(LatencyReport::from(v1::LatencyReport::from(report.clone())), report);
    }
}
