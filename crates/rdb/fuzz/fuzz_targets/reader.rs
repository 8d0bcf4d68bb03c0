//! The reader: it never panics, keeps to its limit, and returns only values that can be written and
//! read again.

#![no_main]

#[path = "../../tests/it/laws.rs"]
mod laws;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    for header in [b"REDIS0014", b"VALKEY080"] {
        let _ = laws::check_file(&[header, input].concat());
    }
});
