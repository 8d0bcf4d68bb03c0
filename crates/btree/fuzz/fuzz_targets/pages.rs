//! No operation on corrupt pages panics or hangs.

#![no_main]

#[path = "../../tests/it/corruption.rs"]
mod corruption;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = corruption::exercise(input);
});
