use crate::transcript::{Database, check};

#[test]
fn expire_obeys_its_conditions() {
    check(
        "EXPIRE k 10 => 0
         SET k v => OK
         EXPIRE k 10 XX => 0
         EXPIRE k 10 GT => 0
         EXPIRE k 100 LT => 1
         EXPIRE k 10 NX => 0
         EXPIRE k 10 GT => 0
         EXPIRE k 200 LT => 0
         EXPIRE k 200 xx gt => 1
         TTL k => 200
         PERSIST k => 1
         PERSIST k => 0
         EXPIRE k 10 NX => 1
         EXPIRE k -1 GT => 0
         PEXPIRE k -9223372036854775808 => 1
         TTL k => -2",
    );
}

#[test]
fn expire_checks_options_and_then_the_time() {
    check(
        "EXPIRE k x Soon => ERR Unsupported option Soon
         EXPIRE k x NX GT => ERR NX and XX, GT or LT
         EXPIRE k x LT GT => ERR GT and LT
         EXPIRE k x => ERR value is not an integer
         EXPIREAT k -9223372036854776 => ERR invalid expire time in 'expireat' command
         PEXPIRE k 9223372036854775807 => ERR invalid expire time in 'pexpire' command",
    );
}

#[test]
fn times_are_rounded_to_the_nearest_second() {
    Database::new().check(
        "EXPIRETIME list => -1
         PEXPIREAT list 1001500 => 1
         PTTL list => 1500
         TTL list => 2
         PEXPIRETIME list => 1001500
         EXPIRETIME list => 1002
         PEXPIRE list 1499 => 1
         TTL list => 1
         EXPIREAT list 1000 => 1
         PEXPIRETIME list => -2",
    );
}

#[test]
fn renaming_and_copying_keep_type_and_expiry() {
    check(
        "EXPIRE list 50 => 1
         SET s v => OK
         RENAME absent absent => ERR no such key
         RENAMENX absent s => ERR no such key
         RENAME s s => OK
         RENAMENX s s => 0
         RENAMENX list s => 0
         COPY list s => 0
         COPY absent s REPLACE => 0
         COPY s s => ERR source and destination objects are the same
         COPY s t NOPE => ERR syntax error
         RENAMENX list moved => 1
         COPY moved s REPLACE => 1
         RENAME s t => OK
         EXISTS list s => 0
         TYPE moved => list
         TYPE t => list
         TTL t => 50
         TYPE s => none",
    );
}

#[test]
fn memory_usage_counts_key_and_value() {
    check(
        "SET key value => OK
         MEMORY USAGE key SAMPLES 0 => 8
         MEMORY USAGE absent => nil
         MEMORY USAGE key SAMPLES -1 => ERR syntax error
         MEMORY USAGE key SAMPLES x => ERR value is not an integer",
    );
}
