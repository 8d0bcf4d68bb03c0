//! Fuzzes `kvorum_lsm::fuzz::whole_table`, which documents the input format.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvorum_lsm::fuzz::whole_table(bytes);
});
