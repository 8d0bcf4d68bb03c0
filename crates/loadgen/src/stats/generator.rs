//! Owns the question whether this program, not the cluster, was what limited a run.

use std::time::Duration;

use serde::Serialize;

use crate::stats::latencies::{Latencies, Percentiles};
use crate::stats::rounded;

/// One thread does everything. From this share of its time on it has none left to be quick.
const BUSY: f64 = 0.9;
/// To be often late by less than this is harmless, in microseconds; and to be so once by less than
/// that.
const OFTEN_US: f64 = 1000.0;
const ONCE_US: f64 = 100_000.0;

/// How this program itself did.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Generator {
    /// The share of the run in which its thread worked, from 0 to 1.
    pub(crate) busy: f64,
    /// How late it was at what it had to do, in microseconds.
    pub(crate) late_us: Percentiles,
    pub(crate) limit: Limit,
}

/// In what way it was the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Limit {
    /// The figures are the cluster's.
    None,
    /// It had no processor time left: more operations per second were not possible.
    Busy,
    /// It was so late, often or once for long, that the latencies are its own as much as the
    /// cluster's.
    Late,
}

impl Generator {
    /// `durations` are those of all operations, until they succeeded or failed.
    pub(crate) fn new(
        cpu: Duration,
        time: Duration,
        lateness: &Latencies,
        durations: &Latencies,
    ) -> Generator {
        let busy = cpu.as_secs_f64() / time.as_secs_f64().max(1e-9);
        let late = lateness.percentiles();
        let at_fault = |late: f64, took: f64, least| late >= least && late >= took / 2.0;
        let limit = if busy >= BUSY {
            Limit::Busy
        } else if at_fault(late.p99, durations.quantile(0.99), OFTEN_US)
            || at_fault(late.max, durations.quantile(1.0), ONCE_US)
        {
            Limit::Late
        } else {
            Limit::None
        };
        Generator { busy: rounded(busy, 3), late_us: late, limit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 998 short ones, and two long ones.
    fn latencies(short_us: u64, long_us: u64) -> Latencies {
        let mut latencies = Latencies::new();
        (0..998).for_each(|_| latencies.record(Duration::from_micros(short_us)));
        (0..2).for_each(|_| latencies.record(Duration::from_micros(long_us)));
        latencies
    }

    #[test]
    fn who_was_late_is_told_apart() {
        let limit = |cpu_ms, late: [u64; 2], latency: [u64; 2]| {
            let (late, latency) = (latencies(late[0], late[1]), latencies(latency[0], latency[1]));
            let second = Duration::from_secs(1);
            Generator::new(Duration::from_millis(cpu_ms), second, &late, &latency).limit
        };
        assert_eq!(limit(300, [50, 300], [400, 900]), Limit::None);
        assert_eq!(limit(950, [50, 300], [400, 900]), Limit::Busy);
        assert_eq!(limit(300, [3000, 4000], [5000, 9000]), Limit::Late);
        // A second in which one of the two stood still: this program, then the cluster.
        assert_eq!(limit(300, [50, 1_000_000], [400, 1_000_000]), Limit::Late);
        assert_eq!(limit(300, [50, 2000], [400, 1_000_000]), Limit::None);
    }
}
