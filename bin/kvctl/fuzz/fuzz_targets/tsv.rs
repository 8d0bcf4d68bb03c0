//! Fuzzes the reader and the writer of TSV.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvctl_fuzz::tsv(bytes);
});
