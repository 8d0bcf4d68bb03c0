//! A database with sessions and running job queues grows from three nodes to nine, while some die.
//! Needs npm and the package ruby-sidekiq. `GROWTH_MIB` sets the size of the sessions.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use super::workers::{LIBRARIES, command};
use crate::harness::{Cluster, Process, REDIS, assert_success, finish, run_alone, wait_for};
use crate::placement::{json, run};
use crate::redis::groups::connect;
use crate::redis::harness::{Raw, Value, random, start};

const SCRIPTS: &str = "processes/redis/groups/acceptance/growth";
const FLAGS: [&str; 4] = ["--shards", "1", "--memory", "512MiB"];
const SESSION_BYTES: u64 = 16 << 10;
/// The split size is the sessions' size divided by this.
const PIECES: u64 = 16;
const PATIENCE: Duration = Duration::from_secs(1800);

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn sessions_spread_over_nine_nodes_and_every_job_runs() {
    run_alone();
    let install = "npm install bullmq@6 ioredis@6 --prefix";
    assert_success(&command(install, "").arg(LIBRARIES).output().expect(install), install);
    let mebibytes = std::env::var("GROWTH_MIB").map_or(2048, |text| text.parse().unwrap());
    let bytes: u64 = mebibytes << 20;
    let mut cluster = start(3, &[&FLAGS[..], &["--partitions", "64"]].concat());
    let mut client = connect(cluster.node("n1"), 0);
    store_sessions(&mut client, bytes / SESSION_BYTES);

    let address = cluster.node("n1").redis.clone();
    let launch = |line| Process::start(line, script(line, &address));
    let _workers = ["sidekiq --require ./job.rb --concurrency 2", "node queue.js work"].map(launch);
    let producers = ["ruby job.rb", "node queue.js add"].map(launch);
    let rate_before = jobs_per_second(&address);

    let began = Instant::now();
    print!("{}", run(&cluster, "keyspace convert db0 --placement range --yes"));
    for _ in 0..6 {
        cluster.join(&[&FLAGS[..], &REDIS].concat());
    }
    cluster.wait_until_up(9);
    run(&cluster, &format!("keyspace alter db0 --split-size {}", bytes / PIECES));
    let ranges = spread_while_nodes_die(&mut cluster, bytes / PIECES);
    println!("spread after {:.0?}\n{}", began.elapsed(), run(&cluster, "keyspace ranges db0"));
    println!("most data on a node / the mean: {:.2}", unevenness(&cluster, &ranges));
    println!("BullMQ jobs a second: {rate_before} before, {} after", jobs_per_second(&address));

    let boundaries = ranges.iter().map(|range| range["from"].as_str().unwrap());
    for boundary in boundaries {
        assert!(!boundary.starts_with("bull:") && !boundary.starts_with("queue"), "{boundary}");
    }
    assert_eq!(client.run("SET stop 1"), Value::ok());
    for (producer, library) in producers.iter().zip(["sidekiq", "bullmq"]) {
        let added: i64 = producer.line("added ").rsplit(' ').next().unwrap().parse().unwrap();
        println!("{library}: {added} jobs");
        wait_for(&format!("all {added} jobs of {library} have run"), || {
            (client.run(&format!("SCARD done:{library}")).integer() >= added).then_some(())
        });
    }
    let sessions = client.run("KEYS session:*").items().len() as u64;
    assert_eq!(sessions, bytes / SESSION_BYTES);
    for number in (0..sessions).step_by(97) {
        let (key, value) = session(number);
        assert!(client.call(&["GET", &key]) == Value::bulk(value), "{key}");
    }
}

fn script(line: &str, address: &str) -> Command {
    let mut command = command(line, address);
    command.current_dir(SCRIPTS);
    command
}

fn session(number: u64) -> (String, Vec<u8>) {
    let mut value = vec![0; SESSION_BYTES as usize];
    blake3::Hasher::new().update(&number.to_be_bytes()).finalize_xof().fill(&mut value);
    (format!("session:{:016x}", random(number)), value)
}

fn store_sessions(client: &mut Raw, count: u64) {
    let mut unstored: Vec<u64> = (0..count).collect();
    while !unstored.is_empty() {
        let batch = unstored.split_off(unstored.len().saturating_sub(64));
        for (key, value) in batch.iter().copied().map(session) {
            client.send(&[&b"SET"[..], key.as_bytes(), &value, b"EX", b"86400"]);
        }
        unstored.extend(batch.into_iter().filter(|_| client.read() != Value::ok()));
    }
}

/// The median of three runs.
fn jobs_per_second(address: &str) -> u64 {
    let mut rates = [(); 3].map(|()| {
        let output = finish(script("node queue.js rate", address));
        assert_success(&output, "queue.js rate");
        String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
    });
    rates.sort_unstable();
    rates[1]
}

/// Kills a node during each of the first moves, and returns the ranges once they stay as they are.
fn spread_while_nodes_die(cluster: &mut Cluster, split_bytes: u64) -> Vec<Json> {
    let mut victims = vec!["n8", "n3", "n5", "n2"];
    let deadline = Instant::now() + PATIENCE;
    let mut calm_rounds = 0;
    loop {
        sleep(Duration::from_secs(2));
        let mut listing = json(cluster, "keyspace ranges db0");
        assert!(Instant::now() < deadline, "{listing}");
        let is_moving = listing["moves"][0].is_object();
        if is_moving && let Some(victim) = victims.pop() {
            cluster.node_mut(victim).kill();
            sleep(Duration::from_secs(5));
            cluster.node_mut(victim).restart();
            cluster.wait_until_up(9);
        }
        let ranges: Vec<Json> = serde_json::from_value(listing["ranges"].take()).unwrap();
        let is_small = |range: &Json| range["bytes"].as_u64().is_some_and(|it| it <= split_bytes);
        let is_calm = !is_moving
            && ranges.iter().all(is_small)
            && cluster.kvctl("n1", &["health"]).stdout.starts_with(b"healthy");
        calm_rounds = if is_calm { calm_rounds + 1 } else { 0 };
        if calm_rounds == 3 {
            assert!(victims.is_empty(), "too few moves were seen");
            return ranges;
        }
    }
}

fn unevenness(cluster: &Cluster, ranges: &[Json]) -> f64 {
    let mut stored = vec![0.0; cluster.nodes.len()];
    for range in ranges {
        let key = format!("{}0", range["from"].as_str().unwrap());
        let replicas = cluster.json("n1", &["ring", "-k", "db0", &key])["replicas"].to_string();
        for (node, bytes) in cluster.nodes.iter().zip(&mut stored) {
            if replicas.contains(&format!("\"{}\"", node.name)) {
                *bytes += range["bytes"].as_f64().unwrap();
            }
        }
    }
    assert!(stored.iter().all(|bytes| *bytes > 0.0), "a node has no data: {stored:?}");
    stored.iter().copied().fold(0.0, f64::max) * stored.len() as f64 / stored.iter().sum::<f64>()
}
