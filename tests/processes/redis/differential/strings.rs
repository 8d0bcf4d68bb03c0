//! Strings with pages, and the commands that depend on encodings or on several databases.

use bytes::Bytes;

use super::{Args, exchange};
use crate::redis::harness::{Raw, RedisServer, Value, random, start, words};

const STEPS: u64 = 300;
/// Values and offsets are near these: a page, and the sizes from which a string gets pages.
const BOUNDARIES: [usize; 6] = [0, 16 << 10, 32 << 10, 64 << 10, 1 << 20, 5 << 18];

/// `$` is a key, `#` a value, `?` an offset and `@` the same in bits.
const COMMANDS: &str = "
    SET $ # | SET $ # NX | SET $ # XX GET | SETEX $ 9999 # | SETNX $ # | GETSET $ # | MSET $ # $ #
  | APPEND $ # | APPEND $ x | SETRANGE $ ? # | SETRANGE $ ? xyz | GETRANGE $ ? ? | GETRANGE $ -? -1
  | GET $ | MGET $ $ | STRLEN $ | GETDEL $ | GETEX $ PERSIST | PERSIST $ | TYPE $ | INCR $ | LLEN $
  | SETBIT $ @ 1 | GETBIT $ @ | BITCOUNT $ | BITCOUNT $ @ @ BIT | BITPOS $ 1 ? | BITPOS $ 0 ? ?
  | BITFIELD $ INCRBY i37 @ 12345 GET u9 @ | BITOP XOR $ $ $ | RENAME $ $ | COPY $ $ REPLACE
  | MULTI ; SET $ # ; GET $ ; EXEC | EVAL return(redis.call('getset',KEYS[1],ARGV[1])) 1 $ #
  | SET $ # ; GET $ ; STRLEN $";

const FIXED: &str = "
    SET i 12 | SET e text | SETRANGE r 50 x | RPUSH l a | HSET h a b | SADD n 1 | SADD t a
  | ZADD z 1 a | XADD x 1-1 a b | OBJECT ENCODING i | OBJECT ENCODING e | OBJECT ENCODING r
  | OBJECT ENCODING l | OBJECT ENCODING h | OBJECT ENCODING n | OBJECT ENCODING t
  | OBJECT ENCODING z | OBJECT ENCODING x | OBJECT ENCODING no | OBJECT REFCOUNT e | OBJECT FREQ e
  | OBJECT IDLETIME no | OBJECT NOSUCH e | EXPIREAT h 4000000000 | MOVE h 1 | MOVE h 1 | MOVE e 0
  | MOVE e 16 | MOVE e x | SET h other | MOVE h 1 | GET h | MOVE l 1 | EXISTS l | SELECT 1
  | HGETALL h | EXPIRETIME h | LPOP l | CLIENT NO-TOUCH ON | CLIENT NO-TOUCH x | CLIENT REPLY x
  | CLIENT CACHING YES | CLIENT GETREDIR | CLIENT TRACKINGINFO | CLIENT TRACKING ON PREFIX a
  | CLIENT TRACKING ON OPTIN OPTOUT | CLIENT TRACKING ON OPTIN NOLOOP | CLIENT CACHING NO
  | CLIENT TRACKINGINFO | CLIENT TRACKING ON BCAST | CLIENT TRACKING OFF | CLIENT GETREDIR";

/// Commands that run on stand-ins, and some that must not. `A` and `B` are large values.
const WHOLE_STRINGS: &str = "
    MSET a A b small a B | GETEX a EXAT 4000000000 | EXPIRETIME a | SET a A NX GET | MSETNX a A c B
  | MULTI ; GETEX a PERSIST ; SET b A GET ; SET a small ; MGET a b b ; EXEC | TTL a
  | MULTI ; SET a B ; STRLEN a ; RENAME b c ; GET c ; EXEC | SET a small ; GETSET c B ; GETDEL c
  | RPUSH c x ; MULTI ; SET c A GET ; SET a A ; DEL a ; EXEC | MGET a b c";

#[test]
#[ignore = "cargo xtask ci runs it"]
fn large_strings_encodings_and_moves_are_as_in_redis() {
    let real = RedisServer::start();
    let cluster = start(1, &["--memory", "1GiB"]);
    let mut servers = [&cluster.nodes[0].redis, &real.address].map(|address| Raw::connect(address));
    let commands = Vec::from_iter(COMMANDS.split('|'));
    let drawn = (0..STEPS).map(|step| commands[random(step) as usize % commands.len()]);
    let mut differences = String::new();
    for (step, command) in drawn
        .chain(["MGET k0 k1"])
        .chain(WHOLE_STRINGS.split('|'))
        .chain(["DEL a b c"])
        .chain(FIXED.split('|'))
        .enumerate()
    {
        let pipeline = expand(command, step);
        let [ours, redis] = servers.each_mut().map(|server| exchange(server, &pipeline));
        for (ours, redis) in ours.iter().zip(&redis).filter(|(ours, redis)| !agree(ours, redis)) {
            let [ours, redis] = [ours, redis].map(|reply| format!("{reply:?}"));
            differences +=
                &format!("{step}: {command}\n  Kvorum: {ours:.200}\n  Redis:  {redis:.200}\n");
        }
    }
    assert!(differences.is_empty(), "{differences:.5000}");

    let muted = "CLIENT REPLY OFF | INCR c | NOSUCH | CLIENT REPLY ON | CLIENT REPLY SKIP | INCR c
        | INCR c";
    let [ours, redis] = servers.map(|mut server| {
        for command in muted.split('|') {
            server.send(&words(command));
        }
        [server.read(), server.read()]
    });
    assert_eq!(ours, redis);
}

/// Errors need only the same code.
fn agree(ours: &Value, redis: &Value) -> bool {
    match (ours, redis) {
        (Value::Error(ours), Value::Error(redis)) => words(ours)[0] == words(redis)[0],
        _ => ours == redis,
    }
}

fn expand(commands: &str, step: usize) -> Vec<Args> {
    let mut position = 0;
    let mut word = |word: &str| {
        position += 1;
        let draw = |bound: usize| random((step, position, bound)) as usize % bound;
        let offset = (BOUNDARIES[draw(BOUNDARIES.len())] + draw(7)).saturating_sub(3);
        Bytes::from(match word {
            "$" => format!("k{}", draw(2)),
            "#" => format!("<{step:09}>").repeat(offset / 11 + 1)[..offset].to_owned(),
            "A" | "B" => word.repeat(BOUNDARIES[5]),
            "@" => (8 * offset + draw(8)).to_string(),
            _ => word.replace('?', &offset.to_string()),
        })
    };
    commands.split(';').map(|command| command.split_whitespace().map(&mut word).collect()).collect()
}
