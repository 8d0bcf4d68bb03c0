//! Fuzzes the reader of HDR logs: any bytes give histograms within the limits, or an error.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| kvorum_loadgen::fuzz::hdr_log(bytes));
