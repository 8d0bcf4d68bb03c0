//! Sends the same random commands to Kvorum and to a real Redis 7.0, and compares the replies.
//!
//! Even seeds use RESP2 and odd ones RESP3. To run other seeds:
//!
//! ```sh
//! DIFFERENTIAL_SEEDS=100..200 cargo test -p kvorum-tests differential -- --ignored
//! ```

mod compare;
mod generator;
mod grammar;
mod limits;

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use kvorum_redis::{Command, Group};

use self::generator::Generator;
use super::harness::{Raw, RedisServer, Value, request, start};

const SEEDS: Range<u64> = 0..32;
const ROUNDS_PER_SEED: usize = 100;
const MAX_REPORTED: usize = 20;

/// Redis keeps the order of a hash, and drops the sign of a zero score, only in its compact forms.
const COMPACT: [&str; 4] =
    ["--hash-max-listpack-value", "9999", "--zset-max-listpack-value", "9999"];

/// A command with its arguments.
type Args = Vec<Bytes>;

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn random_commands_get_the_replies_of_redis() {
        super::run_seeds();
    }
}

fn run_seeds() {
    let real = RedisServer::start_with(&COMPACT);
    let version = Raw::connect(&real.address).run("INFO server").text();
    if !version.contains("redis_version:7.0.") {
        crate::harness::missing("redis-server 7.0");
    }
    let cluster = start(1, &["--partitions", "4"]);
    let chosen = std::env::var("DIFFERENTIAL_SEEDS").ok().map(|range| {
        let (first, end) = range.split_once("..").expect("the seeds should be FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });

    let (mut succeeded, mut differences) = (BTreeSet::new(), Vec::new());
    for seed in chosen.clone().unwrap_or(SEEDS) {
        let connect = if seed % 2 == 0 { Raw::connect } else { Raw::resp3 };
        let (mut ours, mut redis) = (connect(&cluster.nodes[0].redis), connect(&real.address));
        if let Err(difference) = run_seed(seed, &mut ours, &mut redis, &mut succeeded) {
            differences.push(format!("DIFFERENTIAL_SEEDS={seed}..{}, {difference}", seed + 1));
        }
        if differences.len() == MAX_REPORTED {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    let untested: Vec<_> = data_commands().filter(|name| !succeeded.contains(name)).collect();
    assert!(
        chosen.is_some() || untested.is_empty(),
        "these commands never succeeded: {untested:?}"
    );
}

/// Runs one seed from empty databases up to its first difference, and notes the commands that had
/// another reply than an error.
fn run_seed(
    seed: u64,
    ours: &mut Raw,
    redis: &mut Raw,
    succeeded: &mut BTreeSet<&'static str>,
) -> Result<(), String> {
    let mut generator = Generator::new(seed);
    for number in 0..ROUNDS_PER_SEED {
        let round = if number == 0 { generator.setup() } else { generator.round() };
        let (actual, expected) = (exchange(ours, &round), exchange(redis, &round));
        if let Some(index) = compare::first_difference(&round, &actual, &expected) {
            let sent: String = round[..=index].iter().map(|it| format!("  > {it:?}\n")).collect();
            let (actual, expected) = (&actual[index], &expected[index]);
            return Err(format!(
                "round {number}:\n{sent}  Kvorum: {actual:?}\n  Redis:  {expected:?}"
            ));
        }
        for (args, reply) in round.iter().zip(&expected) {
            if !matches!(reply, Value::Error(_)) && *reply != Value::status("QUEUED") {
                succeeded.insert(name_of(args));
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

/// The supported commands that read or write data, or frame a transaction.
fn data_commands() -> impl Iterator<Item = &'static str> {
    let is_covered = |command: &&Command| {
        let has_data = command.is_read() || command.is_write();
        command.unsupported().is_none() && (has_data || command.group() == Group::Transactions)
    };
    Command::all().iter().filter(is_covered).map(Command::name)
}

/// The name of a command in the table; empty if it is unknown or has a wrong number of arguments.
fn name_of(args: &[Bytes]) -> &'static str {
    Command::resolve(args).map_or("", Command::name)
}

fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}
