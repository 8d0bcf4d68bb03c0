//! Writes ten times the size of a cache, which is four times the memory of its nodes.

use std::path::Path;
use std::time::Instant;

use crate::cache::{connect, info, start};
use crate::harness::{Cluster, run_alone, wait_for};
use crate::journal::leader;
use crate::redis::harness::{Raw, Value, random, request, words};

const BUDGET_MIB: u64 = 128;
const MAX_BYTES: u64 = 500_000_000;
const VALUE_BYTES: u64 = 10_000;
const LAPS: u64 = 10;
const WRITERS: u64 = 4;
const PIPELINE: u64 = 25;
const HOT_KEYS: u64 = 100;
const JOBS: usize = 5000;

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn ten_times_the_limit_is_written_through_kills() {
    run_alone();
    let mut cluster = start(3, &["--memory", &format!("{BUDGET_MIB}MiB")]);
    let create = format!("keyspace create db0 --max-size {MAX_BYTES} --eviction volatile-lru");
    cluster.run("n1", &words(&create));
    let mut client = connect(cluster.node("n1"), 0);
    client.run(&format!("RPUSH jobs{}", " job".repeat(JOBS)));
    client.pipeline(&Vec::from_iter((0..HOT_KEYS).map(|key| format!("SET hot:{key} x EX 99999"))));

    let mut disk_bytes = Vec::new();
    for lap in 0..LAPS {
        let started = Instant::now();
        let victim = leader(&cluster);
        let entrance = if victim == "n1" { "n2" } else { "n1" };
        let mut client = connect(cluster.node(entrance), 0);
        let evicted = info(&mut client, "evicted_keys");
        std::thread::scope(|scope| {
            for writer in 0..WRITERS {
                let client = connect(cluster.node(entrance), 0);
                scope.spawn(move || write_share(client, lap * WRITERS + writer));
            }
            if lap % 3 == 1 {
                wait_for("the leader is evicting", || {
                    Some(info(&mut client, "evicted_keys")).filter(|now| *now > evicted + 5000)
                });
                check_memory(&cluster);
                cluster.node_mut(&victim).kill();
                cluster.node_mut(&victim).restart();
            }
        });
        cluster.wait_until_up(3);
        let used = info(&mut client, "used_memory");
        let disk = cluster.nodes.iter().map(|node| size_of_files(node.data())).max().unwrap();
        println!(
            "lap {lap}: {:.0?}, {} MB used, {} MB on disk, peak memory {} MiB",
            started.elapsed(),
            used / 1_000_000,
            disk / 1_000_000,
            check_memory(&cluster)
        );
        assert!(used <= MAX_BYTES + MAX_BYTES / 19);
        assert_eq!(client.run("LLEN jobs"), Value::Integer(JOBS as i64));
        disk_bytes.push(disk);
    }
    // Compaction makes a sawtooth. Without it, the last four laps would add four times the limit.
    let (early, late) = disk_bytes.split_at(6);
    assert!(*late.iter().max().unwrap() <= early.iter().max().unwrap() + MAX_BYTES);
}

/// Writes new keys that do not compress, and reads a hot key after each pipeline.
fn write_share(mut client: Raw, share: u64) {
    for round in 0..MAX_BYTES / VALUE_BYTES / WRITERS / PIPELINE {
        let mut requests = Vec::new();
        for index in 0..PIPELINE {
            let seed = random((share, round, index));
            let mut value = vec![0; VALUE_BYTES as usize];
            blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut value);
            let key = format!("page:{seed:x}");
            requests.extend(request(&[b"SET", key.as_bytes(), &value, b"EX", b"99999"]));
        }
        client.send_bytes(&requests);
        for _ in 0..PIPELINE {
            assert_eq!(client.read(), Value::ok());
        }
        let hot = (round * WRITERS + share) % HOT_KEYS;
        assert_eq!(client.run(&format!("GET hot:{hot}")), Value::bulk("x"), "hot:{hot}");
    }
}

/// Returns the highest peak of a node, in MiB.
fn check_memory(cluster: &Cluster) -> u64 {
    let processes = cluster.nodes.iter().flat_map(|node| &node.process);
    let peak = processes.map(|process| process.memory("VmHWM") >> 20).max().unwrap();
    assert!(peak <= BUDGET_MIB * 5 / 4, "a node has used {peak} MiB");
    peak
}

/// Files may vanish meanwhile.
fn size_of_files(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_of_files(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
