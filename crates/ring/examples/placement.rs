//! Prints the measurements in this crate's `BENCHMARKS.md`.
//!
//! ```text
//! cargo run --release -p kvorum-ring --example placement
//! ```
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the crate needs no clock, but measuring it does"
)]

use std::hint::black_box;
use std::time::Instant;

use kvorum_ring::{
    ConsistentHash, Error, KeyRanges, Member, Modulo, PartitionTable, Partitioner, Partitions,
    Replication, Token, balance,
};

type ReplicaSets = Vec<Vec<u64>>;

const COPIES: usize = 3;

fn main() -> Result<(), Error> {
    println!("| nodes | weights | racks | partitions | max. deviation | moved | minimum | time |");
    println!("|---|---|---|---|---|---|---|---|");
    for (nodes, partitions) in [(3, 256), (6, 256), (12, 256), (30, 1024), (100, 4096)] {
        for weights in [&[1][..], &[1, 2, 4]] {
            for racks in [1, 2, 4] {
                growth(nodes, Partitions::new(partitions)?, weights, racks)?;
            }
        }
    }
    println!("\n| partitioner | nodes | moved | fullest node |\n|---|---|---|---|");
    for nodes in [3, 10, 100] {
        let partitions = Partitions::new(if nodes > 30 { 4096 } else { 256 })?;
        movement("consistent hash", &ConsistentHash::new(partitions, nodes)?, nodes)?;
        movement("modulo", &Modulo::new(nodes)?, nodes)?;
        movement("key ranges", &KeyRanges::new(keys(), nodes as usize)?, nodes)?;
    }
    lookups()
}

/// Measures rebalancing when one node joins `nodes` others. Weights and racks are assigned
/// round-robin.
fn growth(nodes: u64, partitions: Partitions, weights: &[u32], racks: u64) -> Result<(), Error> {
    let member = |id: u64| {
        let weight = weights[id as usize % weights.len()];
        Member { id, weight, dc: "dc1".into(), rack: format!("r{}", id % racks) }
    };
    let members: Vec<Member<u64>> = (0..=nodes).map(member).collect();
    let replication = Replication::PerCentre(COPIES as u8);
    let before = balance(partitions, &replication, &members[..nodes as usize], &[], &[])?;
    let start = Instant::now();
    let after = balance(partitions, &replication, &members, &before, &[])?;
    let time = start.elapsed();

    let copies = COPIES as f64 * f64::from(partitions.count());
    let weight: u32 = members.iter().map(|member| member.weight).sum();
    let off = |member: &Member<u64>| {
        let share = copies * f64::from(member.weight) / f64::from(weight);
        (held(&after, member.id) as f64 - share).abs()
    };
    let off = members.iter().map(off).fold(0.0, f64::max);
    let new = |(before, after): (&Vec<u64>, &Vec<u64>)| {
        after.iter().filter(|node| !before.contains(node)).count()
    };
    let moved: usize = before.iter().zip(&after).map(new).sum();
    // The minimum is the sum of all nodes' gains.
    let gain =
        |member: &Member<u64>| held(&after, member.id).saturating_sub(held(&before, member.id));
    let minimum: usize = members.iter().map(gain).sum();
    let weights = if weights.len() == 1 { "equal" } else { "1:2:4" };
    println!(
        "| {nodes} + 1 | {weights} | {racks} | {} | {off:.1} | {moved} | {minimum} | {:.1} ms |",
        partitions.count(),
        time.as_secs_f64() * 1000.0
    );
    Ok(())
}

fn held(replica_sets: &ReplicaSets, node: u64) -> usize {
    replica_sets.iter().filter(|row| row.contains(&node)).count()
}

fn keys() -> impl Iterator<Item = Vec<u8>> {
    (0..200_000).map(|n| format!("user{n:06}").into_bytes())
}

/// Measures the share of keys that move when one node joins, and the load of the fullest node
/// relative to the mean.
fn movement(name: &str, before: &impl Partitioner, nodes: u64) -> Result<(), Error> {
    let after = before.grown()?;
    let mut loads = vec![0_u32; nodes as usize + 1];
    let mut moved = 0_u32;
    for key in keys() {
        let node = after.node_of(&key);
        loads[node] += 1;
        moved += u32::from(node != before.node_of(&key));
    }
    let all = keys().count() as f64;
    let most = f64::from(loads.iter().copied().max().unwrap_or(0)) * loads.len() as f64 / all;
    let moved = f64::from(moved) * 100.0 / all;
    println!("| {name} | {nodes} + 1 | {moved:.1}% | {most:.2} |");
    Ok(())
}

/// Measures the time to look up a key's replicas.
fn lookups() -> Result<(), Error> {
    const ROUNDS: u64 = 20_000_000;
    let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
    let members: Vec<Member<u64>> = (0..100).map(member).collect();
    let replication = Replication::PerCentre(COPIES as u8);
    let table = PartitionTable::compute(Partitions::new(4096)?, &replication, &members)?;
    let nanoseconds = |lookup: &dyn Fn(u64) -> u64| {
        let start = Instant::now();
        let sum = (0..ROUNDS).fold(0_u64, |sum, n| sum.wrapping_add(lookup(n)));
        black_box(sum);
        start.elapsed().as_secs_f64() * 1e9 / ROUNDS as f64
    };
    let first = |token| table.replicas(table.partitions().of(token)).first().copied();
    let row = nanoseconds(&|n| {
        first(Token(black_box(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)))).unwrap_or(0)
    });
    let hash = nanoseconds(&|n| Token::of(black_box(&n.to_be_bytes())).0);
    println!("\nreplica lookup for a token: {row:.1} ns; hashing an 8-byte key: {hash:.0} ns");
    Ok(())
}
