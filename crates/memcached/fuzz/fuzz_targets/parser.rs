//! The parser never panics, and gives the same requests however the input is split.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Some((piece_bytes, input)) = input.split_first() {
        kvorum_memcached::Parser::check_pieces(input, usize::from(*piece_bytes));
    }
});
