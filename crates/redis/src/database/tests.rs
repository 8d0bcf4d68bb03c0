use std::time::Duration;

use super::*;
use crate::transcript::{args, render};

/// Pages have one key.
impl Rows for BTreeMap<Bytes, Entry> {
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn page(&mut self, _: u128, _: u32) -> Result<Option<Bytes>, Interruption> {
        Ok(None)
    }

    fn new_id(&mut self) -> u128 {
        1
    }

    fn keys(&mut self, prefix: &Bytes, after: Option<&Bytes>) -> Result<KeyPage, Interruption> {
        let next = self.iter().find(|(key, _)| key.starts_with(prefix) && Some(*key) > after);
        let page = next.map(|(key, entry)| (vec![(key.clone(), entry.kind)], Some(key.clone())));
        Ok(page.unwrap_or_default())
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        Ok(self.len() as u64)
    }

    fn subscribers(&mut self, _: &Message) -> usize {
        7
    }
}

fn settings() -> Settings {
    Settings::new(0, Context { max_value_bytes: 16, ..Context::new(1_000_000, 0) })
}

/// Each line is `command => reply`, followed by its events. For an error, its start is enough. The
/// stored keys are the strings `s1` and `s2`. Returns the written keys.
#[track_caller]
fn check(settings: Settings, transcript: &str) -> Vec<Bytes> {
    let string = |key: &'static str| (key.into(), Entry::new(Kind::String, key[1..].into(), None));
    let mut rows = BTreeMap::from(["s1", "s2"].map(string));
    let mut database = Database::new(&mut rows, settings);
    for line in transcript.lines() {
        let (request, expected) = line.split_once(" => ").unwrap();
        let command = Command::resolve(&args(request)).unwrap();
        let reply = database.run(command, &args(request), &mut { Budget::SHARD }).unwrap();
        let mut text = render(&reply);
        for Message { channel, payload, .. } in database.messages.drain(..) {
            text += &format!(", {} {}", channel.escape_ascii(), payload.escape_ascii());
        }
        if matches!(reply, Reply::Error(_)) {
            text.truncate(expected.len());
        }
        assert_eq!(text.replace("__keyevent@0__:", ""), expected, "{request}");
    }
    database.into_effects().writes.into_iter().map(|(key, _)| key).collect()
}

#[test]
fn a_command_that_fails_on_its_second_key_changes_nothing() {
    let transcript = "RPUSH l 0123456789abc => 1
        RPUSH full a => 1
        LMOVE l s1 LEFT LEFT => WRONGTYPE
        RPOPLPUSH l full => ERR the element would have 13 bytes
        MSET s1 x b 0123456789abcdef => ERR the value
        RENAME l \"\" => ERR the key is empty
        MSETNX a 1 s2 x => 0
        LLEN l => 1";
    assert_eq!(check(settings(), transcript), ["full", "l"]);
}

#[test]
fn events_come_in_the_order_of_redis() {
    check(
        Settings { notifications: Notifications::parse(b"EAnm").unwrap(), ..settings() },
        "SET a 1 GET EX 5 => nil, keymiss a, new a, set a, expire a
         MSET b 1 b 2 => OK, new b, set b, set b
         RENAME a b => OK, new b, rename_from a, rename_to b
         DEL b a b => 1, del b
         RPUSH a x => 1, new a, rpush a
         BLMOVE a b LEFT RIGHT 0 => 'x', new b, rpush b, lpop a, del a
         BLMPOP 0 2 a b RIGHT => ['b' ['x']], rpop b, del b
         SADD a x => 1, new a, sadd a
         SMOVE a b x => 1, srem a, del a, new b, sadd b
         SINTERSTORE b b a => 0, keymiss a, del b
         ZADD b INCR 1 x => Double(1.0), new b, zincr b
         BZPOPMAX a b 0 => ['b' 'x' Double(1.0)], zpopmax b, del b
         PUBLISH news hello => 7, news hello",
    );
}

#[test]
fn sort_follows_patterns_into_strings_and_hashes() {
    check(
        settings(),
        "RPUSH l 2 10 1 => 3
         HSET h2 f x => 1
         SORT l DESC LIMIT 1 5 => ['2' '1']
         SORT_RO l BY s* GET # GET h*->f => ['10' nil '1' nil '2' 'x']
         SORT l BY h*->f => ERR One or more scores
         SORT l ALPHA GET s* STORE l => 3
         SORT l BY nosort => ['1' '' '2']",
    );
}

#[test]
fn listing_keys_sees_earlier_writes() {
    check(
        settings(),
        "DEL s1 => 1
         RANDOMKEY => 's2'
         SADD s0 x => 1
         INCR s2 => 3
         DBSIZE => 2
         KEYS s? => ['s0' 's2']
         SCAN 0 TYPE set COUNT 1 => ['0' ['s0']]",
    );
    check(Settings { is_whole: false, ..settings() }, "DBSIZE => ERR DBSIZE is not supported");
}

#[test]
fn a_command_that_has_waited_skips_sources_of_another_type() {
    check(settings(), "BLPOP s1 l 0 => WRONGTYPE");
    check(
        Settings { is_resumed: true, ..settings() },
        "BRPOPLPUSH s1 s1 0 => nil
         RPUSH l a => 1
         BRPOPLPUSH l s1 0 => WRONGTYPE
         BLPOP s1 l 0 => ['l' 'a']",
    );
}

#[test]
fn only_a_well_formed_command_blocks() {
    let blocking = |line| {
        let blocking = Command::resolve(&args(line)).unwrap().blocking(&args(line))?;
        Some((blocking.keys, blocking.timeout))
    };
    assert_eq!(blocking("BLMOVE a b LEFT LEFT 0"), Some((args("a"), None)));
    let shortest = Some(Duration::from_millis(1));
    assert_eq!(blocking("BZMPOP 0.0001 2 a b MIN"), Some((args("a b"), shortest)));
    assert_eq!(blocking("BLMOVE a b LEFT UP 0").or(blocking("BLPOP a -1")), None);
}

#[test]
fn commands_add_data_unless_they_only_move_it_or_remove_more() {
    for (commands, adds_data) in [
        ("SET old 1234", true),
        ("SET old 1 NX; EXPIRE old 5; RENAME old longer", false),
        ("DEL old; SET a 1", false),
        ("DEL old; SET a 12345678", true),
    ] {
        let mut rows =
            BTreeMap::from([("old".into(), Entry::new(Kind::String, "1234".into(), None))]);
        let mut database =
            Database::new(&mut rows, Settings { measures_growth: true, ..settings() });
        for words in commands.split("; ").map(args) {
            database
                .run(Command::resolve(&words).unwrap(), &words, &mut { Budget::SHARD })
                .unwrap();
        }
        assert_eq!(database.into_effects().adds_data, adds_data, "{commands}");
    }
}

#[test]
fn geo_commands_have_the_events_of_sorted_sets() {
    check(
        Settings { notifications: Notifications::parse(b"Ezgm").unwrap(), ..settings() },
        "GEOADD a 1 2 x => 1, zadd a
         GEORADIUS a 1 2 1 km STORE b => 1, georadiusstore b
         GEOSEARCHSTORE b a FROMMEMBER x BYRADIUS 1 m => 1, geosearchstore b
         GEORADIUS c 1 2 1 km STORE b => 0, keymiss c, del b",
    );
}

#[test]
fn a_rank_can_come_with_its_score() {
    check(
        Settings::new(0, Context::new(0, 0)),
        "ZADD z 1 a 2 b => 2
         ZREVRANK z a WITHSCORE => [1 Double(1.0)]
         ZRANK z c WITHSCORE => NullArray
         ZRANK z a WITHSCORES => ERR syntax error",
    );
}

#[test]
fn a_script_can_try_a_blocking_pop() {
    let mut rows = BTreeMap::new();
    let mut database = Database::new(&mut rows, settings());
    let reply = database.call_from_script(&args("BLPOP l 0"), false, &mut { Budget::SHARD });
    assert_eq!(reply, Ok(Reply::NullArray));
}

#[test]
fn a_consumer_that_gets_nothing_is_noted_once_a_second() {
    for attempt in ["XREADGROUP GROUP g c STREAMS x >", "XCLAIM x g c 0 1", "XAUTOCLAIM x g c 0 -"]
    {
        let mut rows = BTreeMap::new();
        let mut database = Database::new(&mut rows, Settings::new(0, Context::new(0, 0)));
        let mut run_at = |now_ms, line| {
            database.settings.context.now_ms = now_ms;
            render(&database.call_from_script(&args(line), false, &mut { Budget::SHARD }).unwrap())
        };
        run_at(0, "XGROUP CREATE x g 0 MKSTREAM");
        for now_ms in [0, 1000, 1500] {
            run_at(now_ms, attempt);
        }
        let expected = "[{'name': 'c', 'pending': 0, 'idle': 700, 'inactive': 700}]";
        assert_eq!(run_at(1700, "XINFO CONSUMERS x g"), expected, "{attempt}");
    }
}
