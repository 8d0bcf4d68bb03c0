use crate::transcript::{Database, check};

#[test]
fn set_obeys_its_conditions() {
    check(
        "SET k a XX => nil
         SET k a NX GET => nil
         SET k b NX => nil
         SET k b nx get nx => 'a'
         SET k c XX GET => 'a'
         GETSET k d => 'c'
         SETNX k e => 0
         GETDEL k => 'd'
         SETNX k e => 1
         GET k => 'e'
         SET list v GET => WRONGTYPE
         GETSET list v => WRONGTYPE
         GETDEL list => WRONGTYPE
         SET list v => OK",
    );
}

#[test]
fn set_refuses_contradictions_and_bad_times() {
    check(
        "SET k v NX XX => ERR syntax error
         SET k v EX 1 PX 1 => ERR syntax error
         SET k v EX 1 KEEPTTL => ERR syntax error
         SET k v KEEPTTL EX 1 => ERR syntax error
         SET k v PERSIST => ERR syntax error
         SET k v EX => ERR syntax error
         SET k v EX x NOPE => ERR syntax error
         SET list v GET EX x => ERR value is not an integer
         SET k v EX 0 => ERR invalid expire time in 'set' command
         SETEX k 9223372036854776 v => ERR invalid expire time in 'setex' command
         PSETEX k 9223372036854775807 v => ERR invalid expire time in 'psetex' command
         GETEX k NX => ERR syntax error
         GETEX k KEEPTTL => ERR syntax error
         GETEX k EX 0 => nil",
    );
}

#[test]
fn replacing_a_string_drops_its_expiry_and_changing_it_does_not() {
    check(
        "SET k 1 EX x EX 100 => OK
         SET k 2 KEEPTTL => OK
         INCR k => 3
         APPEND k 0 => 2
         SETRANGE k 0 4 => 2
         INCRBYFLOAT k 0.5 => '40.5'
         TTL k => 100
         GETSET k v => '40.5'
         TTL k => -1
         GETEX k PX 5000 => 'v'
         GETEX k => 'v'
         TTL k => 5
         GETEX k PERSIST => 'v'
         TTL k => -1
         GETEX k EX 0 => ERR invalid expire time in 'getex' command
         GETEX k EXAT 1 => 'v'
         EXISTS k => 0
         PSETEX k 7000 v => OK
         TTL k => 7
         SET k v PXAT 1 => OK
         EXISTS k => 0",
    );
}

#[test]
fn a_default_ttl_applies_to_keys_that_are_created_or_replaced() {
    let mut database = Database::new();
    database.context.default_ttl_ms = Some(9000);
    for create in ["SET k 1 => OK", "SET k 1 KEEPTTL => OK", "INCR k => 1", "MSET k 1 => OK"] {
        database.check(create);
        database.check("TTL k => 9\nPERSIST k => 1\nINCR k => 2\nTTL k => -1\nDEL k => 1");
    }
}

#[test]
fn counters_never_overflow() {
    check(
        "DECR n => -1
         DECRBY n 9223372036854775807 => -9223372036854775808
         DECR n => ERR increment or decrement would overflow
         DECRBY n -9223372036854775808 => ERR decrement would overflow
         INCRBY n 9223372036854775807 => -1
         INCRBY list x => ERR value is not an integer
         INCRBYFLOAT list x => WRONGTYPE
         INCRBYFLOAT n x => ERR value is not a valid float
         INCRBYFLOAT n inf => ERR increment would produce NaN or Infinity
         INCRBYFLOAT n 1.1 => '0.1'
         INCR n => ERR value is not an integer",
    );
}

#[test]
fn ranges_are_clamped_and_padded() {
    check(
        r#"SETRANGE k 5 "" => 0
           EXISTS k => 0
           SETRANGE k 2 abc => 5
           GETRANGE k 0 -1 => '\x00\x00abc'
           SUBSTR k -2 99 => 'bc'
           GETRANGE k 0 -99 => '\x00'
           GETRANGE k -98 -99 => ''
           GETRANGE k 3 2 => ''
           GETRANGE absent 0 -1 => ''
           SETRANGE k -1 x => ERR offset is out of range
           SETRANGE k 9223372036854775807 x => ERR string exceeds maximum allowed size
           STRLEN k => 5
           APPEND empty "" => 0
           GET empty => ''"#,
    );
}

#[test]
fn no_command_grows_a_string_beyond_the_limit() {
    let mut database = Database::new();
    database.context.max_value_bytes = 4;
    database.check(
        "SET k 12345 => ERR the value would have 5 bytes
         SET k 9999 => OK
         INCR k => ERR the value would have 5 bytes
         APPEND k x => ERR the value would have 5 bytes
         SETRANGE k 500000000 x => ERR the value would have 500000001 bytes
         SETBIT k 4294967295 1 => ERR the value would have 536870912 bytes
         BITFIELD k SET u8 0 1 SET u8 #4 1 => ERR the value would have 5 bytes
         GET k => '9999'",
    );
}

#[test]
fn lcs_finds_the_runs() {
    check(
        "MSET a ohmytext b mynewtext => OK
         LCS a b => 'mytext'
         LCS a b LEN => 6
         LCS a a => 'ohmytext'
         LCS a absent => ''
         LCS a b IDX => {'matches': [[[4 7] [5 8]] [[2 3] [0 1]]], 'len': 6}
         LCS a b IDX MINMATCHLEN 3 WITHMATCHLEN => {'matches': [[[4 7] [5 8] 4]], 'len': 6}
         LCS a b IDX LEN => ERR If you want both
         LCS a b MINMATCHLEN => ERR syntax error
         LCS a list NOPE => ERR The specified keys must contain string values
         MSET a xy b yx => OK
         LCS a b => 'y'",
    );
}

#[test]
fn lcs_refuses_long_strings() {
    check("SETRANGE a 4096 x => 4097\nLCS a a => ERR the product of the strings' lengths");
}
