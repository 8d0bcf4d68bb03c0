use proptest::prelude::*;

use crate::transcript::{Database, args, check};
use crate::{Entry, Kind, Reply};

#[test]
fn bits_are_numbered_from_the_left() {
    check(
        r"SETBIT k 9 1 => 0
          SETBIT k 9 1 => 1
          GET k => '\x00@'
          GETBIT k 9 => 1
          GETBIT k 4294967295 => 0
          GETBIT k 4294967296 => ERR bit offset is not an integer or out of range
          SETBIT k 0 2 => ERR bit is not an integer or out of range
          SETBIT list 0 1 => WRONGTYPE
          SETBIT zero 0 0 => 0
          STRLEN zero => 1",
    );
}

#[test]
fn ranges_count_in_bytes_or_bits() {
    check(
        "SET k foobar => OK
         BITCOUNT k => 26
         BITCOUNT k 1 1 => 6
         BITCOUNT k 5 30 BIT => 17
         BITCOUNT k -98 -99 => 0
         BITCOUNT k 0 => ERR syntax error
         BITCOUNT k 0 1 WORD => ERR syntax error
         BITCOUNT absent 0 => 0
         BITPOS k 1 2 => 17
         BITPOS k 2 => ERR The bit argument must be 1 or 0.
         BITPOS absent 0 => 0
         BITPOS absent 1 => -1
         BITFIELD ones SET i16 0 -1 => [0]
         BITPOS ones 0 => 16
         BITPOS ones 0 0 -1 => -1
         BITPOS ones 0 2 => -1",
    );
}

proptest! {
    #[test]
    fn counting_and_searching_agree_with_a_loop_over_the_bits(
        value in prop::collection::vec(prop_oneof![Just(0), Just(0xff), any::<u8>()], 1..20),
        first in 0..100_usize,
        last in 0..200_usize,
    ) {
        let bit = |at: usize| value[at / 8] >> (7 - at % 8) & 1;
        let range = first..=last.min(value.len() * 8 - 1);
        let mut database = Database::new();
        database.entries.insert("k".into(), Entry::new(Kind::String, value.clone().into(), None));
        let count = Reply::count(range.clone().filter(|&at| bit(at) == 1).count());
        prop_assert_eq!(database.run(&args(&format!("BITCOUNT k {first} {last} BIT"))), count);
        for wanted in [0, 1] {
            let position = range.clone().find(|&at| bit(at) == wanted);
            let reply = database.run(&args(&format!("BITPOS k {wanted} {first} {last} BIT")));
            prop_assert_eq!(reply, position.map_or(Reply::Integer(-1), Reply::count));
        }
    }
}

#[test]
fn fields_wrap_saturate_or_fail() {
    check(
        "BITFIELD k GET u8 0 => [0]
         EXISTS k => 0
         BITFIELD k SET i5 3 -3 GET u5 3 GET i5 3 INCRBY i5 3 20 => [0 29 -3 -15]
         BITFIELD k OVERFLOW SAT INCRBY i5 3 -9 INCRBY u4 #3 99 SET u4 #3 -1 => [-16 15 15]
         BITFIELD k OVERFLOW FAIL INCRBY u4 #3 1 SET u8 #9 256 GET u4 12 => [nil nil 15]
         STRLEN k => 10
         BITFIELD k SET i64 1 9223372036854775807 => [2314287258515013632]
         BITFIELD k INCRBY i64 1 1 => [-9223372036854775808]
         BITFIELD_RO k GET u2 0 => [1]
         BITFIELD_RO k SET u2 0 1 => ERR BITFIELD_RO only supports the GET subcommand
         BITFIELD k GET u64 0 => ERR Invalid bitfield type
         BITFIELD k GET u8 #9223372036854775807 => ERR bit offset is not an integer
         BITFIELD k OVERFLOW NOPE => ERR Invalid OVERFLOW type specified
         BITFIELD k SET u8 0 => ERR syntax error",
    );
}

#[test]
fn bitop_pads_shorter_strings_with_zeros() {
    check(
        r"MSET a ab b c => OK
          SETEX r 10 old => OK
          BITOP AND r a b => 2
          GET r => 'a\x00'
          TTL r => -1
          BITOP or r b a => 2
          GET r => 'cb'
          BITOP XOR r r a => 2
          GET r => '\x02\x00'
          BITOP NOT r r => 2
          GET r => '\xfd\xff'
          BITOP NOT r a b => ERR BITOP NOT must be called with a single source key.
          BITOP NAND r a => ERR syntax error
          BITOP OR r a list => WRONGTYPE
          BITOP OR r absent => 0
          EXISTS r => 0",
    );
}
