//! Statistics: latency histograms, outages, significance tests, and whether the load generator was
//! the bottleneck. No I/O.

pub(crate) mod generator;
pub(crate) mod latencies;
pub(crate) mod outage;
pub(crate) mod ratio;
pub(crate) mod recorder;

use std::time::Duration;

/// `part / whole`, or 0 if `whole` is 0.
pub(crate) fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// The rate of `count` events in `time`, or 0 if `time` is zero.
pub(crate) fn per_second(count: u64, time: Duration) -> f64 {
    if time.is_zero() { 0.0 } else { count as f64 / time.as_secs_f64() }
}

pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

pub(crate) fn rounded(value: f64, digits: i32) -> f64 {
    let scale = 10f64.powi(digits);
    (value * scale).round() / scale
}
