//! The parser never panics on binary packets, and gives the same requests however they are split.
//!
//! Random bytes rarely have sizes that agree, and a wrong size ends the connection. So this target
//! writes the sizes itself, and appends arbitrary bytes.

#![no_main]

/// The opcode, the extras, the key and the value.
type Packet<'a> = (u8, &'a [u8], &'a [u8], &'a [u8]);

libfuzzer_sys::fuzz_target!(|input: (u8, u64, Vec<Packet<'_>>, &[u8])| {
    let (piece_bytes, cas, packets, rest) = input;
    let mut bytes = Vec::new();
    for (opcode, extras, key, value) in packets {
        bytes.extend([0x80, opcode]);
        bytes.extend((key.len() as u16).to_be_bytes());
        bytes.extend([extras.len() as u8, 0, 0, 0]);
        bytes.extend(((extras.len() + key.len() + value.len()) as u32).to_be_bytes());
        bytes.extend([opcode; 4]);
        bytes.extend(cas.to_be_bytes());
        bytes.extend([extras, key, value].concat());
    }
    bytes.extend(rest);
    kvorum_memcached::Parser::check_pieces(&bytes, usize::from(piece_bytes));
});
