//! The checks that the targets in `fuzz/` run. Each panics on a violation. Not a stable interface.

use std::time::Instant;

use crate::driver::ChaosPlan;
use crate::report::hdr_log::reader::Reader;

/// Any text gives steps in time order, or an error.
pub fn chaos_plan(text: &str) {
    if let Ok(plan) = text.parse::<ChaosPlan>() {
        assert!(plan.steps().is_sorted_by_key(|step| step.at));
        let last = plan.steps().last().expect("a plan has steps");
        assert!(Instant::now().checked_add(last.at).is_some());
    }
}

/// Any bytes give histograms within the limits, or an error.
pub fn hdr_log(bytes: &[u8]) {
    let mut log = Reader::new(bytes);
    while let Ok(Some(entry)) = log.next_entry() {
        assert!(entry.start.checked_add(entry.length).is_some());
        let values = entry.values().unwrap_or_default();
        assert!(values.iter().map(|(_, count)| count).sum::<u64>() <= 1 << 40);
    }
}
