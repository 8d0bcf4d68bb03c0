//! Fuzzes the reader and the writer of JSON lines.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvctl_fuzz::jsonl(bytes);
});
