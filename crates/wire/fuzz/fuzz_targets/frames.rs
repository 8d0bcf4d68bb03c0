//! Parses arbitrary bytes as the frames of a raw TCP stream.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| kvorum_wire::plain::fuzz::frames(input));
