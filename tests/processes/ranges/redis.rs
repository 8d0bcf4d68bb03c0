//! What several Redis clients see of each other in a database with ranges. The replies to one
//! client are compared with those of Redis in [`crate::redis`].

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use crate::harness::{Cluster, SharedCluster, WAIT_TIMEOUT, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, Value, random, start};

/// One in each range.
const ACCOUNTS: [&str; 3] = ["ada", "ian", "zoe"];
const TRANSFER: &str = "redis.call('DECRBY', KEYS[1], 7) return redis.call('INCRBY', ARGV[1], 7)";

static CLUSTER: SharedCluster = SharedCluster::new(|| start(3, &["--partitions", "8"]));

/// Creates a database with three ranges, and connects to it on each node.
pub(super) fn open(cluster: &Cluster, database: u8) -> [Raw; 3] {
    let ranges = "--mode strong --placement range --split-at h --split-at q";
    run(cluster, &format!("keyspace create db{database} {ranges}"));
    [0, 1, 2].map(|node| connect(cluster, node, database))
}

pub(super) fn connect(cluster: &Cluster, node: usize, database: u8) -> Raw {
    let mut client = Raw::resp3(&cluster.nodes[node].redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
    client
}

/// Repeats a command that has had no effect, as it may on a busy machine.
pub(super) fn call(client: &mut Raw, args: &[&str]) -> Value {
    wait_for(args[0], || Some(client.call(args)).filter(|reply| !reply.is_retryable()))
}

/// Runs a write that returns a number. Returns false if it has timed out, and may have run.
fn write(client: &mut Raw, args: &[&str]) -> bool {
    match call(client, args) {
        Value::Integer(_) => true,
        reply => {
            reply.assert_error("indeterminate");
            false
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_reader_sees_half_of_a_script_in_either_direction() {
    const WRITERS: usize = 6;
    const TRANSFERS: usize = 40;
    let cluster = CLUSTER.get();
    let [mut auditor, ..] = open(&cluster, 0);
    assert_eq!(auditor.run("MSET ada 0 ian 0 zoe 0"), Value::ok());
    let mut audit = || {
        let balances = call(&mut auditor, &["MGET", "zoe", "ian", "ada"]);
        let balances = balances.items().iter().map(|text| text.text().parse::<i64>().unwrap());
        let balances: Vec<_> = balances.collect();
        assert_eq!(balances.iter().sum::<i64>(), 0, "{balances:?}");
        balances
    };
    let mut expected = [0; 3];
    let in_doubt = &AtomicI64::new(0);
    thread::scope(|scope| {
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let mut client = connect(&cluster, writer % 3, 0);
            let pick = |step: usize, side: usize| random((writer, step, side)) as usize % 3;
            let transfers: Vec<_> =
                (0..TRANSFERS).map(|step| (pick(step, 0), pick(step, 1))).collect();
            for &(from, to) in &transfers {
                expected[from] -= 7;
                expected[to] += 7;
            }
            writers.push(scope.spawn(move || {
                for (from, to) in transfers {
                    // The second key is not declared.
                    let transfer = ["EVAL", TRANSFER, "1", ACCOUNTS[from], ACCOUNTS[to]];
                    if !write(&mut client, &transfer) {
                        in_doubt.fetch_add(7, Ordering::Relaxed);
                    }
                }
            }));
        }
        while !writers.iter().all(thread::ScopedJoinHandle::is_finished) {
            audit();
        }
    });
    // A busy machine lets a few time out. With many, the balances would prove nothing.
    let succeeded = WRITERS * TRANSFERS - in_doubt.load(Ordering::Relaxed) as usize / 7;
    assert!(succeeded >= WRITERS * TRANSFERS * 95 / 100, "only {succeeded} transfers succeeded");
    expected.reverse();
    for (balance, expected) in audit().into_iter().zip(expected) {
        assert!((balance - expected).abs() <= in_doubt.load(Ordering::Relaxed), "{balance}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_covers_the_keys_of_other_ranges_even_if_they_are_absent_again() {
    let cluster = CLUSTER.get();
    let [mut watcher, mut other, _] = open(&cluster, 1);
    let mut commits_after = |change: &[&str]| {
        assert_eq!(watcher.run("WATCH ada zoe"), Value::ok());
        for command in change {
            other.run(command);
        }
        !watcher.pipeline(&["MULTI", "INCR ian", "EXEC"])[2].is_null()
    };
    assert!(commits_after(&["SET zed 1", "DEL zed"]));
    assert!(!commits_after(&["SET zoe 1", "DEL zoe"]));
    assert!(!commits_after(&["MSET ian 5 ada 1"]));
    assert!(commits_after(&["GET ada"]));
    assert_eq!(other.run("GET ian"), Value::bulk("6"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_blocked_client_hears_of_a_push_to_any_of_its_ranges() {
    let cluster = CLUSTER.get();
    let [mut worker, mut producer, _] = open(&cluster, 2);
    for queue in ["urgent", "bulk", "mail"] {
        worker.send(&["BLPOP", "bulk", "mail", "urgent", "0"]);
        wait_for("the worker is blocked", || {
            let clients = Raw::connect(&cluster.nodes[0].redis).run("CLIENT LIST").text();
            let is_blocked = |line: &str| line.contains(" db=2 ") && line.contains("flags=b");
            clients.lines().any(is_blocked).then_some(())
        });
        producer.run("RPUSH incoming job");
        producer.run(&format!("LMOVE incoming {queue} LEFT RIGHT"));
        assert_eq!(worker.read(), Value::bulks(&[queue, "job"]));
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_large_list_moves_to_another_range_and_back_whole() {
    let cluster = CLUSTER.get();
    let [mut client, mut other, _] = open(&cluster, 3);
    let jobs: Vec<_> = (0..3000).map(|number| format!("{number:0200}")).collect();
    for chunk in jobs.chunks(500) {
        client.run(&format!("RPUSH active {}", chunk.join(" ")));
    }
    for (from, to) in [("active", "waiting"), ("waiting", "later"), ("later", "active")] {
        assert_eq!(call(&mut client, &["RENAME", from, to]), Value::ok());
        assert_eq!(call(&mut other, &["DBSIZE"]), Value::Integer(1));
        assert!(call(&mut other, &["LRANGE", to, "0", "-1"]) == Value::bulks(&jobs), "{to}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_tracking_client_keeps_no_value_that_a_write_across_ranges_has_changed() {
    let cluster = CLUSTER.get();
    let [mut cache, mut writer, _] = open(&cluster, 4);
    assert_eq!(writer.run("MSET ada 1 zoe 1"), Value::ok());
    assert_eq!(cache.run("CLIENT TRACKING ON"), Value::ok());
    let invalidated = |cache: &mut Raw| cache.read().items()[1].clone();

    // Only the key in the journal of the command is followed.
    assert_eq!(cache.run("MGET zoe ada"), Value::bulks(&["1", "1"]));
    assert_eq!(invalidated(&mut cache), Value::bulks(&["ada"]));
    assert_eq!(writer.run("MSET ada 2 zoe 2"), Value::ok());
    assert_eq!(invalidated(&mut cache), Value::bulks(&["zoe"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn transactions_and_single_commands_on_two_hot_keys_do_not_starve_each_other() {
    const ROUNDS: i64 = 50;
    /// How many times as many rounds one client may get as another. An `INCR` in the coordinator's
    /// range needs no lock, and gets about ten times as many.
    const MAX_LEAD: i64 = 50;
    let cluster = CLUSTER.get();
    let [mut reader, ..] = open(&cluster, 5);
    let both = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])";
    let commands: [&[&str]; 4] = [
        &["INCR", "ada"],
        &["INCR", "zoe"],
        &["EVAL", both, "2", "ada", "zoe"],
        &["EVAL", both, "2", "zoe", "ada"],
    ];
    let clients = commands.repeat(3);
    // Each keeps up its load until the slowest has had its rounds.
    let unfinished = AtomicUsize::new(clients.len());
    let in_doubt = &AtomicI64::new(0);
    let increments: i64 = thread::scope(|scope| {
        let mut threads = Vec::new();
        for (number, command) in clients.into_iter().enumerate() {
            let mut client = connect(&cluster, number % 3, 5);
            let unfinished = &unfinished;
            threads.push(scope.spawn(move || {
                let mut rounds = 0;
                let mut last_round = Instant::now();
                while unfinished.load(Ordering::Relaxed) > 0 {
                    // A busy machine slows all clients down, so they are compared with each other.
                    assert!(rounds < MAX_LEAD * ROUNDS, "{command:?} starves another client");
                    assert!(last_round.elapsed() < WAIT_TIMEOUT, "{command:?} stops at {rounds}");
                    if !write(&mut client, command) {
                        in_doubt.fetch_add(2, Ordering::Relaxed);
                        continue;
                    }
                    rounds += 1;
                    last_round = Instant::now();
                    if rounds == ROUNDS {
                        unfinished.fetch_sub(1, Ordering::Relaxed);
                    }
                }
                if command[0] == "EVAL" { 2 * rounds } else { rounds }
            }));
        }
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    let values = call(&mut reader, &["MGET", "ada", "zoe"]);
    let values = values.items().iter().map(|value| value.text().parse::<i64>().unwrap());
    let surplus = values.sum::<i64>() - increments;
    assert!((0..=in_doubt.load(Ordering::Relaxed)).contains(&surplus), "{surplus}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn status_names_a_lock_until_its_script_is_killed() {
    let cluster = start(3, &["--partitions", "8", "--redis-script-timeout", "4m"]);
    let [mut client, mut other, _] = open(&cluster, 0);
    let warnings = || json(&cluster, "status")["warnings"].to_string();
    let is_named = || warnings().contains("keys of db0 in partition");
    assert!(!is_named());
    let endless = "redis.call('SET', KEYS[2], 1) while true do end";
    client.send(&["EVAL", endless, "2", "ada", "zoe"]);
    wait_for("status names the lock", || is_named().then_some(()));
    assert!(warnings().contains("`kvctl clients` shows slow scripts"));
    thread::scope(|scope| {
        let script = scope.spawn(|| client.read());
        wait_for("the script has ended", || {
            other.run("SCRIPT KILL");
            script.is_finished().then_some(())
        });
        script.join().unwrap().assert_error("Script killed");
    });
    assert!(call(&mut other, &["GET", "zoe"]).is_null());
    wait_for("the warning is gone", || (!is_named()).then_some(()));
}

/// A database with three ranges, and one with placement `single`.
fn open_both(cluster: &Cluster, ranged: u8, single: u8) -> [[Raw; 3]; 2] {
    [open(cluster, ranged), [0, 1, 2].map(|node| connect(cluster, node, single))]
}

/// Runs a transaction, and repeats it while it has certainly not run.
fn exec(client: &mut Raw, commands: &[&str]) -> Value {
    let commands = [&["MULTI"], commands, &["EXEC"]].concat();
    wait_for("EXEC", || client.pipeline(&commands).pop().filter(|reply| !reply.is_retryable()))
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_reader_finds_a_database_empty_while_a_transaction_reloads_it() {
    let cluster = CLUSTER.get();
    for [mut loader, mut reader, _] in open_both(&cluster, 10, 11) {
        // The list has pages, which the flush has to free or discard.
        let push = format!("RPUSH queue{}", " element".repeat(1000));
        let reload = [&push, "SET new 1", "FLUSHDB", "MSET ada 1 ian 1 zoe 1", &push, "DBSIZE"];
        let mut load = move || {
            let replies = exec(&mut loader, &reload);
            assert_eq!(replies.items()[4..], [1000, 4].map(Value::Integer), "{replies:?}");
        };
        load();
        thread::scope(|scope| {
            let loading = scope.spawn(|| (0..10).for_each(|_| load()));
            while !loading.is_finished() {
                let found = call(&mut reader, &["EXISTS", "ada", "ian", "new", "queue", "zoe"]);
                assert_eq!(found, Value::Integer(4));
            }
        });
        assert_eq!(call(&mut reader, &["DBSIZE"]), Value::Integer(4));
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn keys_lists_a_key_once_while_it_is_renamed_between_pages() {
    const FILLERS: usize = 600;
    let cluster = CLUSTER.get();
    for [mut renamer, mut lister, _] in open_both(&cluster, 12, 13) {
        // Their values fill more than one page of a scan.
        let value = "v".repeat(8000);
        let fill: Vec<_> = (0..FILLERS).map(|number| format!("SET m{number} {value}")).collect();
        wait_for("the database is filled", || {
            renamer.pipeline(&fill).iter().all(|reply| *reply == Value::ok()).then_some(())
        });
        assert_eq!(call(&mut renamer, &["SET", "a-token", "1"]), Value::ok());
        thread::scope(|scope| {
            let listing = scope.spawn(|| {
                for (pattern, count) in [("*-token", 1), ("*", FILLERS + 1)].repeat(8) {
                    assert_eq!(call(&mut lister, &["KEYS", pattern]).items().len(), count);
                }
            });
            while !listing.is_finished() {
                renamer.pipeline(&["RENAME a-token z-token", "RENAME z-token a-token"]);
            }
        });
    }
}
