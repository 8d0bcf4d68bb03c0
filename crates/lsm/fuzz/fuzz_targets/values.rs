//! Fuzzes `kvorum_lsm::fuzz::values`, which documents the input format.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvorum_lsm::fuzz::values(bytes);
});
