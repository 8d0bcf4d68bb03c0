//! Fuzzes the parser of `--chaos` scripts: any text gives steps in time order, or an error.
#![no_main]

#[expect(dead_code, reason = "the program uses the rest")]
#[path = "../../src/chaos/plan.rs"]
mod plan;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(plan) = text.parse::<plan::Plan>() {
        assert!(plan.steps().is_sorted_by_key(|step| step.at));
        let last = plan.steps().last().expect("a plan has steps");
        assert!(std::time::Instant::now().checked_add(last.at).is_some());
    }
});
