//! Detects whether the load generator, rather than the cluster, limited a run.

use std::time::Duration;

use serde::Serialize;

use crate::stats::latencies::{Latencies, Percentiles};
use crate::stats::rounded;

/// The CPU utilisation at which the generator's single thread counts as saturated.
const BUSY: f64 = 0.9;
/// A p99 lag below `OFTEN_US` is harmless, and so is a maximum lag below `ONCE_US`.
const OFTEN_US: f64 = 1000.0;
const ONCE_US: f64 = 100_000.0;

/// The load generator's own performance.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Generator {
    /// CPU time as a fraction of the length of the run, from 0 to 1.
    pub(crate) busy: f64,
    /// Scheduling lag, in microseconds.
    pub(crate) late_us: Percentiles,
    pub(crate) limit: Limit,
}

/// How the load generator limited the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Limit {
    /// It was not a limit: the results reflect the cluster.
    None,
    /// It was CPU-bound, which capped the throughput.
    Busy,
    /// Its scheduling lag, frequent or in one long stall, accounts for at least half of the
    /// measured latency.
    Late,
}

impl Generator {
    /// `durations` holds the time that each operation took to succeed or fail.
    pub(crate) fn new(
        cpu: Duration,
        time: Duration,
        lateness: &Latencies,
        durations: &Latencies,
    ) -> Generator {
        let busy = cpu.as_secs_f64() / time.as_secs_f64().max(1e-9);
        let late = lateness.percentiles();
        let at_fault = |late: f64, took: f64, min| late >= min && late >= took / 2.0;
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

    /// 998 short latencies and two long ones.
    fn latencies(short_us: u64, long_us: u64) -> Latencies {
        let mut latencies = Latencies::new();
        (0..998).for_each(|_| latencies.record(Duration::from_micros(short_us)));
        (0..2).for_each(|_| latencies.record(Duration::from_micros(long_us)));
        latencies
    }

    #[test]
    fn generator_stalls_are_distinguished_from_cluster_stalls() {
        let limit = |cpu_ms, late: [u64; 2], latency: [u64; 2]| {
            let (late, latency) = (latencies(late[0], late[1]), latencies(latency[0], latency[1]));
            let second = Duration::from_secs(1);
            Generator::new(Duration::from_millis(cpu_ms), second, &late, &latency).limit
        };
        assert_eq!(limit(300, [50, 300], [400, 900]), Limit::None);
        assert_eq!(limit(950, [50, 300], [400, 900]), Limit::Busy);
        assert_eq!(limit(300, [3000, 4000], [5000, 9000]), Limit::Late);
        // A one-second stall: first of the load generator, then of the cluster.
        assert_eq!(limit(300, [50, 1_000_000], [400, 1_000_000]), Limit::Late);
        assert_eq!(limit(300, [50, 2000], [400, 1_000_000]), Limit::None);
    }
}
