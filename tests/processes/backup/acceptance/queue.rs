//! One list that is far larger than the memory of the nodes.

use std::time::{Duration, Instant};

use super::{Job, scale};
use crate::backup::harness::{Place, noise};
use crate::harness::{Cluster, wait_for};
use crate::journal::leader;
use crate::redis::harness::{Raw, Value, start, words};

const JOB_BYTES: usize = 500;
const JOBS_PER_BATCH: usize = 200;
const BUDGET_MIB: u64 = 128;
/// A journal retains its entries for five minutes.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(900);

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_backlog_is_restored_and_drained_in_order_through_a_failover() {
    let batches = scale("BACKUP_JOBS", 2_000_000) / JOBS_PER_BATCH;
    let flags = format!("--redis-placement single --memory {BUDGET_MIB}MiB --gc-grace 10s");
    let source = start(3, &words(&flags));
    let mut producer = Raw::connect(&source.node("n1").redis);
    for batch in 0..batches {
        let push = [vec![b"RPUSH".to_vec(), b"jobs".to_vec()], jobs(batch)].concat();
        assert_eq!(call(&mut producer, &push).integer() as usize, (batch + 1) * JOBS_PER_BATCH);
    }

    let place = Place::directory();
    let mut target = start(3, &words(&flags));
    for (cluster, command) in [(&source, "backup create"), (&target, "restore")] {
        Job::start(command, place.command(Some(cluster), command, &["--rate", "unlimited"]))
            .finish();
        assert_within_budget(cluster);
    }

    // Meanwhile the target ends its compactions, which would slow the first pops.
    assert_eq!(producer.run("DEL jobs"), Value::Integer(1));
    wait_for_space(&source, batches);
    drop(source);
    drain(&mut target, batches);
    wait_for_space(&target, batches);
}

fn drain(cluster: &mut Cluster, batches: usize) {
    let victim = leader(cluster);
    let survivor = cluster.nodes.iter().find(|node| node.name != victim).unwrap();
    let mut consumer = Raw::connect(&survivor.redis);
    let count = JOBS_PER_BATCH.to_string();
    let pop = ["LPOP", "jobs", &count];
    let mut times = Vec::new();
    for batch in 0..batches {
        let started = Instant::now();
        consumer.send(&pop);
        if batch == batches * 3 / 10 {
            assert_within_budget(cluster);
            cluster.node_mut(&victim).kill();
        } else if batch == batches * 4 / 10 {
            cluster.node_mut(&victim).restart();
        }
        let mut popped = consumer.read();
        if popped.is_retryable() {
            popped = call(&mut consumer, &pop);
        }
        times.push(started.elapsed().as_secs_f64());
        assert!(popped.items() == Value::bulks(&jobs(batch)).items(), "batch {batch}");
    }
    assert_eq!(consumer.run("EXISTS jobs"), Value::Integer(0));
    let rate = |times: &[f64]| (times.len() * JOBS_PER_BATCH) as f64 / times.iter().sum::<f64>();
    let rates = Vec::from_iter(times.chunks_exact(batches / 10).map(rate));
    println!("jobs/s in each tenth: {rates:.0?}; end / start: {:.2}", rates[9] / rates[0]);
}

/// They are incompressible.
fn jobs(batch: usize) -> Vec<Vec<u8>> {
    noise(batch as u64, JOBS_PER_BATCH * JOB_BYTES).chunks(JOB_BYTES).map(<[u8]>::to_vec).collect()
}

fn call(client: &mut Raw, args: &[impl AsRef<[u8]>]) -> Value {
    wait_for("the command is applied", || {
        Some(client.call(args)).filter(|reply| !reply.is_retryable())
    })
}

#[track_caller]
fn assert_within_budget(cluster: &Cluster) {
    let processes = cluster.nodes.iter().flat_map(|node| &node.process);
    let peaks = Vec::from_iter(processes.map(|process| process.memory("VmHWM") >> 20));
    println!("peak memory: {peaks:?} MiB");
    assert!(peaks.iter().all(|peak| *peak <= BUDGET_MIB * 5 / 4));
}

/// Waits until each store is smaller than a tenth of the jobs, apart from its log.
#[track_caller]
fn wait_for_space(cluster: &Cluster, batches: usize) {
    let limit_mib = ((batches * JOBS_PER_BATCH * JOB_BYTES / 10) >> 20) + 32;
    let started = Instant::now();
    loop {
        let sizes =
            cluster.nodes.iter().map(|node| node.metric("kvorum_store_bytes") as usize >> 20);
        let sizes = Vec::from_iter(sizes);
        println!("stores after {:.0?}: {sizes:?} MiB", started.elapsed());
        if sizes.iter().all(|size| *size <= limit_mib) {
            break;
        }
        assert!(started.elapsed() < RECLAIM_TIMEOUT, "a store stays above {limit_mib} MiB");
        std::thread::sleep(Duration::from_secs(15));
    }
    assert_within_budget(cluster);
}
