//! `floors grow`: grows a cluster from three nodes to six and shrinks it again, at half the peak
//! throughput of three nodes.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::args::GrowArgs;
use crate::report::median;
use crate::under_load::UnderLoad;

/// The target: the maximum ratio of p99 during rebalancing to p99 before it.
const BAR: f64 = 2.0;

/// The relevant part of the output of `kvctl layout show`.
#[derive(Deserialize)]
struct Layout {
    nodes: Vec<Holder>,
    moves: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct Holder {
    partitions: u32,
}

/// The relevant part of the output of `kvctl repair`.
#[derive(Deserialize)]
struct Repairs {
    nodes: Vec<Repair>,
}

#[derive(Deserialize)]
struct Repair {
    name: String,
    keys: u64,
}

pub(crate) fn grow(args: &GrowArgs) -> Result<()> {
    let rounds: Vec<_> = (0..args.rounds.get()).map(|_| round(args)).collect::<Result<_>>()?;
    let [joining, leaving] = [0, 1].map(|phase| median(rounds.iter().map(|round| round[phase])));
    println!(
        "p99 relative to before, medians: joining {joining:.2}, leaving {leaving:.2} (target: \
         {BAR})"
    );
    Ok(())
}

/// The p99 while nodes join and while they are decommissioned, as ratios to the p99 before.
fn round(args: &GrowArgs) -> Result<[f64; 2]> {
    let it = UnderLoad::start(args.programs.as_deref(), args.records)?;
    let _apart = args.apart.then(|| it.cluster.keep_apart()).transpose()?;
    let most = it.during("--clients 64", || rest(10))?.throughput;
    let options = format!("--clients 256 --rate {:.0}", most / 2.0);
    println!("three nodes reach {most:.0} ops/s with 64 clients");
    println!("         seconds    ops/s  errors  p50 ms  p99 ms  fetched");
    let phase = |name: &str, work: &dyn Fn() -> Result<()>| -> Result<f64> {
        let before = fetched(&it)?;
        let course = it.during(&options, work)?;
        let more = |(node, keys): (String, u64)| keys - before.get(&node).unwrap_or(&0);
        // Three of six nodes hold half of the three replicas of each record.
        let fetched =
            fetched(&it)?.into_iter().map(more).sum::<u64>() as f64 / (1.5 * args.records as f64);
        let (p50, p99) = (course.overall_latency_us.p50 / 1e3, course.overall_latency_us.p99 / 1e3);
        println!(
            "{name:8} {:7.0} {:8.0} {:7} {p50:7.1} {p99:7.1} {fetched:8.2}",
            course.seconds, course.throughput, course.errors
        );
        Ok(p99)
    };
    let verify = it.verify()?;
    let before = phase("before", &|| rest(30))?;
    let joining = phase("joining", &|| {
        (0..3).try_for_each(|_| it.add_node())?;
        until_moved(&it, 6)
    })?;
    phase("six", &|| rest(10))?;
    let leaving = phase("leaving", &|| {
        it.kvctl("node leave n4 n5 n6")?;
        until_moved(&it, 3)
    })?;
    println!("{}", verify.interrupt()?);
    Ok([joining / before, leaving / before])
}

/// The number of records that each member has streamed from others.
fn fetched(it: &UnderLoad) -> Result<BTreeMap<String, u64>> {
    // With `--rate`, the command starts no repair, and `auto` is already the current rate.
    let repairs: Repairs = serde_json::from_str(&it.kvctl("repair --rate auto -o json")?)
        .context("unexpected output from kvctl repair")?;
    Ok(repairs.nodes.into_iter().map(|node| (node.name, node.keys)).collect())
}

fn rest(seconds: u64) -> Result<()> {
    sleep(Duration::from_secs(seconds));
    Ok(())
}

fn until_moved(it: &UnderLoad, holders: usize) -> Result<()> {
    loop {
        let layout: Layout = serde_json::from_str(&it.kvctl("layout show -o json")?)
            .context("unexpected output from kvctl layout show")?;
        let holding = layout.nodes.iter().filter(|node| node.partitions > 0);
        if layout.moves.is_empty() && holding.count() == holders {
            return Ok(());
        }
        rest(2)?;
    }
}
