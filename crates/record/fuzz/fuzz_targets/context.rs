//! Fuzzes the causal context decoder.

#![no_main]

#[expect(dead_code, reason = "each target checks one decoder")]
#[path = "../../tests/decoders/properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    properties::context(input);
});
