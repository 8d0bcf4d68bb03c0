//! Write throttling and compaction rate limiting, as pure functions of the state and a given time.
//! The caller does the waiting.

use std::time::Duration;

use super::Options;

/// Maximum for a single delay. After that long, its inputs are out of date.
const LONGEST_DELAY: Duration = Duration::from_secs(1);
/// Burst size of the token bucket, as the time it takes to earn it.
const BURST: Duration = Duration::from_millis(100);

/// The debt that delays no write: this many memtables, or this part of the tables if that is more.
const FREE_DEBT_MEMTABLES: u64 = 8;
const FREE_DEBT_DIVISOR: u64 = 10;
/// The pressure of such debt would reach 1 at this multiple, but stays below the limit.
const FULL_DEBT_MULTIPLE: f64 = 3.0;
const MAX_SPACE_PRESSURE: f64 = 0.9;

/// The backlog of background work.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pressure {
    /// Tables in level 0.
    pub(crate) l0_tables: usize,
    /// Bytes in all memtables.
    pub(crate) memtable_bytes: usize,
    /// Bytes that compactions must rewrite before all levels meet their targets.
    pub(crate) debt_bytes: u64,
    /// The garbage in the value tables that are due for a rewrite.
    pub(crate) garbage_bytes: u64,
    /// Bytes in the last level and in value tables.
    pub(crate) stored_bytes: u64,
}

/// The throttling to apply before a write, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pace {
    /// Write at full speed.
    Free,
    /// Delay the write by this long.
    Delay(Duration),
    /// Stall until the pressure falls.
    Wait,
}

impl Options {
    /// Returns the throttling for a write of `bytes`. `drained_per_second` is the measured
    /// background throughput, in bytes of user writes.
    ///
    /// The delay per byte is the background's time per byte, times a factor that is 0 at the
    /// slowdown threshold, 1 halfway, and unbounded towards the stop threshold. So writers converge
    /// smoothly on the background throughput instead of hitting a sudden stall.
    pub(crate) fn pace(&self, pressure: &Pressure, drained_per_second: u64, bytes: usize) -> Pace {
        let pressure = self.pressure(pressure);
        if pressure >= 1.0 {
            return Pace::Wait;
        }
        let factor = 2.0 * pressure * pressure / (1.0 - pressure);
        let delay = factor * bytes as f64 / drained_per_second.max(1) as f64;
        match Duration::from_secs_f64(delay.min(LONGEST_DELAY.as_secs_f64())) {
            Duration::ZERO => Pace::Free,
            delay => Pace::Delay(delay),
        }
    }

    /// Returns the highest of the L0, debt, space and memtable pressures: 0 at the slowdown
    /// threshold, and 1 at the stop threshold.
    fn pressure(&self, now: &Pressure) -> f64 {
        let part = |at: f64, slow: f64, stop: f64| ((at - slow) / (stop - slow)).clamp(0.0, 1.0);
        let tables = part(now.l0_tables as f64, self.l0_slow as f64, self.l0_stop as f64);
        let debt =
            part(now.debt_bytes as f64, self.debt_slow_bytes as f64, self.debt_stop_bytes as f64);
        // Debt takes disk space, so it is kept in proportion to the data. That never stalls a
        // write: the garbage is only an estimate, and a large delete creates debt at once.
        let free = (self.memtable_bytes as u64).saturating_mul(FREE_DEBT_MEMTABLES);
        let free = free.max(now.stored_bytes / FREE_DEBT_DIVISOR) as f64;
        let owed = now.debt_bytes as f64 + now.garbage_bytes as f64;
        let space = part(owed, free, FULL_DEBT_MULTIPLE * free).min(MAX_SPACE_PRESSURE);
        // Flushes are keeping up as long as there is space for another full memtable.
        let memtable = self.memtable_bytes as f64;
        let all = memtable * self.memtables as f64;
        let memtables = part(now.memtable_bytes as f64, all - memtable, all);
        tables.max(debt).max(space).max(memtables)
    }
}

/// Limits throughput to a number of bytes per second, allowing a burst after an idle period. It
/// uses the generic cell rate algorithm (GCRA), which represents the bucket level as a single
/// timestamp.
#[derive(Clone, Debug)]
pub(crate) struct TokenBucket {
    bytes_per_second: Option<u64>,
    /// The time at which all bytes admitted so far will have been earned.
    earned_at: Duration,
}

impl TokenBucket {
    /// Creates a bucket. Without a rate, it never delays.
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, earned_at: Duration::ZERO }
    }

    /// Takes `bytes` at time `now`, which must be monotonic, and returns how long to wait before
    /// using them.
    pub(crate) fn take(&mut self, now: Duration, bytes: u64) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(rate.max(1));
        let cost = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.earned_at = self.earned_at.max(now.saturating_sub(BURST)).saturating_add(cost);
        self.earned_at.saturating_sub(now)
    }
}
