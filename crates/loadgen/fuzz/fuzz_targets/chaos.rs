//! Fuzzes the parser of `--chaos` scripts: any text gives steps in time order, or an error.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| kvorum_loadgen::fuzz::chaos_plan(text));
