//! Watches, readers, uploads and backups beside moves. Neither side may stop the other.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use kvorum_client::{WatchCursor, WatchOptions};
use tokio::time::timeout;

use crate::harness::{Cluster, WAIT_TIMEOUT, block_on, client, kvctl, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, Value, start};

const FLAGS: [&str; 4] = ["--partitions", "8", "--redis-placement", "range"];
const LISTS: [&str; 3] = ["b-list", "m-list", "x-list"];

fn connect(cluster: &Cluster, database: u8) -> Raw {
    let mut client = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
    client
}

fn moves(cluster: &Cluster) -> f64 {
    cluster.nodes.iter().map(|node| node.metric("kvorum_range_moves_total")).sum()
}

/// Repeats `work` until this many more ranges have moved.
fn during_moves(cluster: &Cluster, count: u8, mut work: impl FnMut()) {
    let wanted = moves(cluster) + f64::from(count);
    while let before = moves(cluster)
        && before < wanted
    {
        wait_for("a range moves", || {
            work();
            (moves(cluster) > before).then_some(())
        });
    }
}

/// Runs `main` while `background` is repeated.
fn beside<T>(mut background: impl FnMut() + Send, main: impl FnOnce() -> T) -> T {
    /// Also stops the thread if the test fails.
    struct StopOnDrop<'a>(&'a AtomicBool);

    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }

    let is_stopped = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        scope.spawn(|| {
            while !is_stopped.load(Relaxed) {
                background();
            }
        });
        main()
    })
}

fn job(number: usize) -> String {
    format!("{number:0200}")
}

/// Creates lists with pages, and returns their length.
fn fill_lists(client: &mut Raw) -> usize {
    let jobs: Vec<_> = (0..300).map(job).collect();
    for list in LISTS {
        assert_eq!(client.run(&format!("RPUSH {list} {}", jobs.join(" "))), Value::Integer(300));
    }
    jobs.len()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_sees_each_change_once_and_in_order_while_ranges_move() {
    const KEYS: [&str; 5] = ["a", "f", "k", "p", "u"];
    let mut cluster = start(1, &FLAGS);
    let mut writer = connect(&cluster, 0);
    writer.run("MSET a 0 f 0 k 0 p 0 u 0");
    let open = async |cluster: &Cluster, from: Option<WatchCursor>| {
        let client = client(cluster, &["n1"]).in_keyspace("db0");
        client.watch(WatchOptions::new().from(from)).await.unwrap()
    };
    let first = block_on(async { open(&cluster, None).await.cursor().clone() });
    cluster.move_ranges_at_random();

    // Follows the counters until all have the final value, through a new watch now and then.
    let follow = |events_per_watch: usize| {
        block_on(async {
            let mut watch = open(&cluster, Some(first.clone())).await;
            let mut seen = BTreeMap::new();
            let mut finished = 0;
            for number in 1.. {
                let event = timeout(WAIT_TIMEOUT, watch.next_event()).await.unwrap().unwrap();
                let count = seen.entry(event.key).or_insert(0);
                *count += 1;
                match event.value {
                    Some(version) => assert_eq!(version.value, count.to_string()),
                    None => finished += 1,
                }
                if finished == KEYS.len() {
                    break;
                } else if number % events_per_watch == 0 {
                    watch = open(&cluster, Some(watch.cursor().clone())).await;
                }
            }
            seen
        })
    };
    let mut rounds = 0;
    let seen = thread::scope(|scope| {
        let live = scope.spawn(|| follow(usize::MAX));
        during_moves(&cluster, 20, || {
            for _ in 0..5 {
                rounds += 1;
                for key in KEYS {
                    assert_eq!(writer.run(&format!("INCR {key}")), Value::Integer(rounds));
                }
            }
        });
        assert_eq!(writer.run("DEL a f k p u"), Value::Integer(5));
        [live.join().unwrap(), follow(37)]
    });
    for counts in seen {
        assert_eq!(Vec::from_iter(counts.into_values()), [rounds + 1; KEYS.len()]);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn large_strings_are_written_and_read_while_their_ranges_move() {
    let mut cluster = start(1, &FLAGS);
    let mut clients = [0, 0].map(|database| connect(&cluster, database));
    clients[0].run("MSET a 0 z 0");
    cluster.move_ranges_at_random();
    let write_and_read = |client: &mut Raw, key: &str, round: &mut u8| {
        *round = round.wrapping_add(1);
        let value = vec![*round; 1_200_000];
        assert_eq!(client.call(&[b"SET", key.as_bytes(), &value[..]]), Value::ok());
        assert!(client.call(&["GET", key]) == Value::bulk(&value));
    };
    let [first, second] = &mut clients;
    let [mut first_round, mut second_round] = [0; 2];
    beside(
        || write_and_read(first, "m1", &mut first_round),
        || during_moves(&cluster, 6, || write_and_read(second, "m2", &mut second_round)),
    );
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_has_one_instant_of_large_values_that_change_and_move() {
    let mut cluster = start(1, &FLAGS);
    let mut writer = connect(&cluster, 0);
    let mut length = fill_lists(&mut writer);
    writer.run("COPY m-list c-renamed");
    cluster.move_ranges_at_random();
    let location = cluster.path("backups").display().to_string();
    let mut names = ["c-renamed", "d-renamed"];
    let write = || {
        let mut commands = vec!["MULTI".to_owned()];
        commands.extend(LISTS.map(|list| format!("RPUSH {list} {}", job(length))));
        commands.extend([format!("RENAME {} {}", names[0], names[1]), "EXEC".to_owned()]);
        assert_eq!(writer.pipeline(&commands)[5].items()[3], Value::ok());
        names.reverse();
        length += 1;
        // The lists must not outgrow the backup's rate.
        thread::sleep(std::time::Duration::from_millis(50));
    };
    let mut backups = Vec::new();
    beside(write, || {
        // At this rate, a backup takes some seconds.
        let back_up = || json(&cluster, &format!("backup create {location} --rate 100kB"));
        during_moves(&cluster, 10, || backups.push(back_up()));
    });

    let id = backups[backups.len() - 1]["id"].as_str().unwrap();
    run(&cluster, &format!("restore {location} --backup {id} -k db0 --into db1"));
    let mut restored = connect(&cluster, 1);
    let length = restored.run("LLEN b-list").integer() as usize;
    let jobs: Vec<_> = (0..length).map(job).collect();
    for list in LISTS {
        assert!(restored.run(&format!("LRANGE {list} 0 -1")) == Value::bulks(&jobs), "{list}");
    }
    let name = ["c-renamed", "d-renamed"][length % 2];
    assert!(restored.run(&format!("LRANGE {name} 0 -1")) == Value::bulks(&jobs[..300]));
    assert_eq!(restored.run("DBSIZE"), Value::Integer(4));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_survives_conversions_between_single_and_range() {
    let cluster = start(1, &["--partitions", "8"]);
    let length = fill_lists(&mut connect(&cluster, 0));
    let jobs: Vec<_> = (0..length).map(job).collect();
    let endpoint = cluster.node("n1").client.clone();
    for (database, placement) in [(1, "range"), (2, "single")] {
        let location = cluster.path(placement);
        let path = location.display().to_string();
        thread::scope(|scope| {
            // At this rate, the backup outlasts the conversion as a rule. If not, it passes too.
            let arguments = ["backup", "create", &path, "--rate", "30kB"];
            let endpoint = &endpoint;
            let backup = scope.spawn(move || kvctl(endpoint, &arguments, b""));
            wait_for("the backup has begun", || location.join("backups").exists().then_some(()));
            run(&cluster, &format!("keyspace convert db0 --placement {placement} --yes"));
            if placement == "range" {
                run(&cluster, "keyspace split db0 m");
            }
            let output = backup.join().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        });
        run(&cluster, &format!("restore {path} -k db0 --into db{database}"));
        let mut restored = connect(&cluster, database);
        for list in LISTS {
            assert!(restored.run(&format!("LRANGE {list} 0 -1")) == Value::bulks(&jobs), "{list}");
        }
    }
}
