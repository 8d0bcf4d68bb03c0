//! Sends the same random commands to Kvorum and to a real Redis 7.2, and compares the replies.
//! With a journal, it also compares all messages and keyspace notifications.
//!
//! Even seeds use RESP2 and odd ones RESP3. `DIFFERENTIAL_ROUNDS` sets the length of each. To run
//! other seeds:
//!
//! ```sh
//! DIFFERENTIAL_SEEDS=100..200 cargo test -p kvorum-tests -F slow differential -- --ignored
//! ```

mod compare;
mod generator;
mod grammar;
mod limits;
#[cfg(feature = "slow")]
mod strings;
#[cfg(feature = "slow")]
mod trees;

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use kvorum_redis::{Command, Group};

use self::generator::Generator;
use self::grammar::{GROUPS, JOURNAL_GROUPS};
use super::harness::{RELAXED, Raw, RedisServer, Value, request, start};

const ROUNDS_PER_SEED: usize = 100;
const MAX_REPORTED: usize = 20;

/// Redis keeps the order of a hash, and drops the sign of a zero score, only in its compact forms.
const COMPACT: [&str; 4] =
    ["--hash-max-listpack-value", "9999", "--zset-max-listpack-value", "9999"];

/// They divide the two keys of each type, so that most commands on several keys cross a boundary.
const BOUNDARIES: [&str; 7] = ["h2", "l2", "p2", "s2", "t2", "x2", "z2"];

/// A command with its arguments.
type Args = Vec<Bytes>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Placement {
    Key,
    Tag,
    Single,
    Range,
}

impl Placement {
    fn groups(self) -> Vec<&'static str> {
        if self == Self::Key { GROUPS.into() } else { [JOURNAL_GROUPS, &GROUPS].concat() }
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn random_commands_get_the_replies_of_redis() {
        run_seeds(Placement::Key, 0..32);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_single_database_replies_and_notifies_as_redis_does() {
        run_seeds(Placement::Single, 0..2 * Placement::Single.groups().len() as u64);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_database_in_ranges_replies_and_notifies_as_redis_does() {
        run_seeds(Placement::Range, 0..Placement::Range.groups().len() as u64);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn one_tag_replies_and_notifies_as_redis_does() {
        run_seeds(Placement::Tag, 0..2);
    }
}

/// The connections to one server.
struct Session {
    clients: [Raw; 2],
    subscriber: Option<Raw>,
}

impl Session {
    fn open(address: &str, placement: Placement, seed: u64) -> Self {
        let connect = if seed.is_multiple_of(2) { Raw::connect } else { Raw::resp3 };
        let subscriber = (placement != Placement::Key).then(|| {
            let mut subscriber = connect(address);
            assert_eq!(subscriber.run("CONFIG SET notify-keyspace-events KEAmn"), Value::ok());
            subscriber.pipeline(&["PSUBSCRIBE __key*@0__:*", "SUBSCRIBE news", "SSUBSCRIBE news"]);
            subscriber
        });
        Self { clients: [connect(address), connect(address)], subscriber }
    }

    /// The messages that a client has caused since the last call.
    fn messages(&mut self, client: usize) -> Vec<Value> {
        let Some(subscriber) = &mut self.subscriber else { return Vec::new() };
        assert!(self.clients[client].run("PUBLISH news end").integer() > 0);
        let messages = std::iter::repeat_with(|| subscriber.read());
        let mut messages =
            Vec::from_iter(messages.take_while(|message| message.items()[2] != Value::bulk("end")));
        // `SORT` looks up the weights of a set in any order.
        let is_miss =
            |message: &Value| message.items().iter().any(|part| part.text().ends_with("keymiss"));
        messages.chunk_by_mut(|one, next| is_miss(one) && is_miss(next)).for_each(<[_]>::sort);
        messages
    }
}

fn run_seeds(placement: Placement, seeds: Range<u64>) {
    // Redis ends a blocking command only at a tick.
    let real = RedisServer::start_with(&[&COMPACT[..], &["--hz", "500"]].concat());
    let version = Raw::connect(&real.address).run("INFO server").text();
    if !version.contains("redis_version:7.2.") {
        crate::harness::missing("redis-server 7.2");
    }
    let name = format!("{placement:?}").to_lowercase();
    // A random transaction need not stay within one key, slot or database.
    let cluster =
        start(1, &[&["--partitions", "4", "--redis-placement", &name][..], &RELAXED].concat());
    if placement == Placement::Range {
        let mut create = vec!["keyspace", "create", "db0", "--mode=strong", "--placement=range"];
        create.extend(BOUNDARIES.into_iter().flat_map(|key| ["--split-at", key]));
        cluster.run("n1", &create);
    }
    let chosen = std::env::var("DIFFERENTIAL_SEEDS").ok().map(|range| {
        let (first, end) = range.split_once("..").expect("the seeds should be FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });

    let (mut succeeded, mut differences) = (BTreeSet::new(), Vec::new());
    for seed in chosen.clone().unwrap_or(seeds) {
        let ours = Session::open(&cluster.nodes[0].redis, placement, seed);
        let redis = Session::open(&real.address, placement, seed);
        if let Err(difference) =
            run_seed(Generator::new(seed, placement), ours, redis, &mut succeeded)
        {
            differences.push(format!("DIFFERENTIAL_SEEDS={seed}..{}, {difference}", seed + 1));
        }
        if differences.len() == MAX_REPORTED {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    if placement == Placement::Range {
        let crossed = || cluster.nodes[0].metric("kvorum_cross_journal_transactions_total");
        crate::harness::wait_for("commands have crossed", || (crossed() > 0.0).then_some(()));
    }
    if placement == Placement::Single && crate::harness::has_random_moves() {
        assert!(cluster.nodes[0].metric("kvorum_range_moves_total") > 10.0, "hardly any moves");
    }
    exchange_payloads(&cluster.nodes[0].redis, &real.address);
    succeeded.extend(["dump", "restore", "restore-asking"]);
    let untested: Vec<_> =
        data_commands(placement).filter(|name| !succeeded.contains(name)).collect();
    assert!(
        chosen.is_some()
            || matches!(placement, Placement::Tag | Placement::Range)
            || untested.is_empty(),
        "these commands never succeeded: {untested:?}"
    );
}

/// The payloads of `DUMP` differ between servers, so random commands cannot compare them. Instead,
/// each server restores those of the other.
fn exchange_payloads(ours: &str, redis: &str) {
    for (from, to) in [(ours, redis), (redis, ours)] {
        let (mut from, mut to) = (Raw::connect(from), Raw::connect(to));
        from.pipeline(&["DEL dumped", "RPUSH dumped a b"]);
        let Value::Bulk(payload) = from.run("DUMP dumped") else { panic!("no payload") };
        for command in [&b"RESTORE"[..], b"RESTORE-ASKING"] {
            to.run("DEL restored");
            assert_eq!(to.call(&[command, b"restored", b"0", &payload]), Value::ok());
            assert_eq!(to.run("LRANGE restored 0 -1"), Value::bulks(&["a", "b"]));
        }
    }
}

/// Runs one seed from empty databases up to its first difference, and notes the commands that had
/// another reply than an error.
fn run_seed(
    mut generator: Generator,
    mut ours: Session,
    mut redis: Session,
    succeeded: &mut BTreeSet<&'static str>,
) -> Result<(), String> {
    let rounds = std::env::var("DIFFERENTIAL_ROUNDS");
    for number in 0..rounds.map_or(ROUNDS_PER_SEED, |rounds| rounds.parse().unwrap()) {
        let round = if number == 0 { vec![generator.setup()] } else { generator.round() };
        let mut report = format!("round {number}:\n");
        for (pipeline, client) in round.iter().zip((0..2).cycle()) {
            let actual = exchange(&mut ours.clients[client], pipeline);
            let expected = exchange(&mut redis.clients[client], pipeline);
            let sent = pipeline.iter().map(|args| format!("  {client}> {args:?}\n"));
            if let Some(index) = compare::first_difference(pipeline, &actual, &expected) {
                report.extend(sent.take(index + 1));
                return Err(format!(
                    "{report}  Kvorum: {:?}\n  Redis:  {:?}",
                    actual[index], expected[index]
                ));
            }
            report.extend(sent);
            for (args, reply) in pipeline.iter().zip(&expected) {
                if !matches!(reply, Value::Error(_)) && *reply != Value::status("QUEUED") {
                    succeeded.insert(name_of(args));
                }
            }
            let actual = ours.messages(client);
            let expected = redis.messages(client);
            if actual != expected {
                let same =
                    actual.iter().zip(&expected).take_while(|(ours, redis)| ours == redis).count();
                let [actual, expected] = [actual.get(same), expected.get(same)];
                return Err(format!(
                    "{report}  message {same}\n  Kvorum: {actual:?}\n  Redis:  {expected:?}"
                ));
            }
        }
    }
    Ok(())
}

/// Sends commands as one pipeline. A scan that is alone is followed to its end.
fn exchange(server: &mut Raw, round: &[Args]) -> Vec<Value> {
    if let [args] = round
        && let Some(position) = limits::cursor_position(args)
    {
        return vec![scan(server, args.clone(), position)];
    }
    server.send_bytes(&round.iter().flat_map(|args| request(args)).collect::<Vec<_>>());
    round.iter().map(|_| server.read()).collect()
}

fn scan(server: &mut Raw, mut args: Args, cursor_position: usize) -> Value {
    let mut found = BTreeSet::new();
    loop {
        let reply = server.call(&args);
        let Value::Array(page) = &reply else { return reply };
        let [Value::Bulk(cursor), Value::Array(names)] = &page[..] else { return reply };
        found.extend(names.iter().cloned());
        if cursor == b"0" {
            return Value::Array(found.into_iter().collect());
        }
        args[cursor_position] = cursor.clone().into();
    }
}

/// The supported commands that read or write data, or frame a transaction. Those that only
/// [`JOURNAL_GROUPS`] has do not count for `key`.
fn data_commands(placement: Placement) -> impl Iterator<Item = &'static str> {
    let is_covered = |command: &&Command| {
        let has_data = command.is_read() || command.is_write();
        command.unsupported().is_none() && (has_data || command.group() == Group::Transactions)
    };
    let groups = placement.groups().concat();
    let has = |groups: &str, name: &str| {
        let parent = name.split('|').next().unwrap();
        groups.split(' ').any(|word| word.eq_ignore_ascii_case(parent))
    };
    let names = Command::all().iter().filter(is_covered).map(Command::name);
    // The module `strings` compares these. Redis's encodings depend on a value's past.
    let names = names.filter(move |name| !has("OBJECT MOVE", name));
    names.filter(move |name| has(&groups, name) || !has(&JOURNAL_GROUPS.concat(), name))
}

/// The name of a command in the table; empty if it is unknown or has a wrong number of arguments.
fn name_of(args: &[Bytes]) -> &'static str {
    Command::resolve(args).map_or("", Command::name)
}

fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}
