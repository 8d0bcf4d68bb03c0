//! Fuzzes `kvorum_lsm::fuzz::directory`, which documents the input format.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvorum_lsm::fuzz::directory(bytes);
});
