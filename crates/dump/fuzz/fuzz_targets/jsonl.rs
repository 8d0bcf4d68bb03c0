//! Fuzzes the reader and the writer of JSON lines.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kvorum_dump_fuzz::jsonl(bytes);
});
