//! Fuzzes `kvorum_lsm::fuzz::manifest_file`, which documents the input format.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvorum_lsm::fuzz::manifest_file(bytes);
});
