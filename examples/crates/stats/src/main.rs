//! Merges the access logs of two web servers into a report: the busy pages, and a latency target.

use kvorum_stats::{Histogram, Summary};
use std::time::Duration;

/// Each entry is a path, its latency in milliseconds, and how often that occurred.
const LOGS: [[(&str, u64, u32); 3]; 2] = [
    [("/", 5, 600), ("/search", 400, 30), ("/about", 5, 10)],
    [("/", 5, 100), ("/cart", 40, 250), ("/search", 400, 10)],
];

fn main() {
    let (mut all_latencies, mut all_pages) = (Histogram::new(), Summary::new(16));
    for log in LOGS {
        let (mut latencies, mut pages) = (Histogram::new(), Summary::new(16));
        for (path, millis, times) in log {
            for _ in 0..times {
                latencies.record(Duration::from_millis(millis));
                pages.record(path, millis, || path);
            }
        }
        all_latencies.merge(&latencies);
        all_pages.merge(&pages);
    }
    for page in all_pages.frequent(0.1, 1) {
        println!("{}: {} of {} requests", page.label, page.count, all_latencies.count());
    }
    for quantile in [0.9, 0.99] {
        let met = all_latencies.quantile(quantile) < Some(Duration::from_millis(100));
        println!("quantile {quantile} is under 100 ms: {met}");
    }
}
