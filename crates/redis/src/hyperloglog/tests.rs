//! The counts, bytes and errors are those of Redis 7.0.

use crate::Reply;
use crate::transcript::{Database, args, check};

#[test]
fn a_small_value_is_sparse() {
    check(
        r"PFCOUNT k => 0
          PFADD k => 1
          PFADD k a b c => 1
          PFADD k b => 0
          GETRANGE k 0 15 => 'HYLL\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80'
          GETRANGE k 16 -1 => '`\xf3\x80P\xb1\x84K\xfb\x80BZ'
          PFCOUNT k => 3",
    );
}

#[test]
fn a_growing_value_becomes_dense() {
    let mut database = Database::new();
    for (size, count, bytes) in [(1000, 997, 1898), (2000, 2004, 12_304), (20_000, 19_987, 12_304)]
    {
        let mut command = args("PFADD large");
        command.extend((1..=size).map(|number| format!("element:{number}").into()));
        assert_eq!(database.run(&command), Reply::Integer(1));
        database.check(&format!("PFCOUNT large => {count}\nSTRLEN large => {bytes}"));
    }
    database.check(
        r"GETRANGE large 16 21 => '\x02\x00\x00\x81P\x04'
          PFADD k a b c => 1
          PFCOUNT k absent large => 19990
          PFMERGE k absent large => OK
          PFCOUNT k => 19990",
    );
}

#[test]
fn a_cached_count_holds_until_a_change() {
    check(
        "PFADD k a => 1
         BITFIELD k SET u8 #8 7 SET u8 #15 0 => [0 128]
         PFCOUNT k => 7
         PFCOUNT k k => 1
         PFADD k b => 1
         PFCOUNT k => 2",
    );
}

#[test]
fn invalid_and_corrupt_values_are_refused() {
    check(
        "PFADD list a => WRONGTYPE Operation
         SET text HYLL => OK
         PFADD text a => WRONGTYPE Key is not a valid HyperLogLog string value.
         PFADD k => 1
         SETRANGE k 17 a => 18
         PFCOUNT k => INVALIDOBJ Corrupted HLL object detected
         APPEND k zz => 20
         PFMERGE other k => INVALIDOBJ
         SETBIT k 39 0 => 1
         PFCOUNT k => WRONGTYPE Key",
    );
}
