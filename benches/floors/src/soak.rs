//! `floors soak`: checks that a cluster under full load stays stable while values expire and tables
//! are compacted.

use std::time::Duration;

use anyhow::Result;

use crate::args::SoakArgs;
use crate::cluster::NODES;
use crate::cpu;
use crate::under_load::UnderLoad;

pub(crate) fn soak(args: &SoakArgs) -> Result<()> {
    let it = UnderLoad::start(args.programs.as_deref(), args.records)?;
    // Otherwise compactions would slow the first tenth, which is the reference for the last.
    it.cluster.settle()?;
    it.kvctl("keyspace alter default --ttl 1m")?;
    // The mean resident memory per node, sampled every second.
    let mut mebibytes = Vec::new();
    let course = it.during("--clients 64", || {
        for _ in 0..60 * args.minutes.get() {
            std::thread::sleep(Duration::from_secs(1));
            mebibytes.push((cpu::resident(&it.cluster.processes)? >> 20) as f64 / NODES as f64);
        }
        Ok(())
    })?;
    let speed = |number| mean(tenth(&course.intervals, number).map(|it| it.throughput));
    println!("tenth    ops/s      max ms  mean MiB/node  max MiB");
    for number in 0..10 {
        let latencies = tenth(&course.intervals, number).filter_map(|it| it.max);
        let memory = tenth(&mebibytes, number).copied();
        println!(
            "{:5} {:8.0} {:11.0} {:14.0} {:8.0}",
            number + 1,
            speed(number),
            latencies.fold(0.0, f64::max) / 1e3,
            mean(memory.clone()),
            memory.fold(0.0, f64::max)
        );
    }
    println!(
        "throughput of last tenth to first: {:.2} (target: 0.9); max latency: {:.2} s (target: 1); \
         errors: {}",
        speed(9) / speed(0),
        course.overall_latency_us.max / 1e6,
        course.errors
    );
    Ok(())
}

fn tenth<T>(all: &[T], number: usize) -> std::slice::Iter<'_, T> {
    all[all.len() * number / 10..all.len() * (number + 1) / 10].iter()
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len();
    values.sum::<f64>() / count as f64
}
