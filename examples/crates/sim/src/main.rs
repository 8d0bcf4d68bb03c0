//! Runs a few seeds as a regression test, and makes sure that the checkers would notice a bug.

use kvorum_sim::{Sabotage, SimConfig, run};

fn short(seed: u64) -> SimConfig {
    SimConfig { ticks: 2_000, ..SimConfig::from_seed(seed) }
}

fn main() {
    for seed in 1..=3 {
        println!("seed {seed}: {} violations", run(short(seed)).violations.len());
    }
    let sabotaged = |seed| SimConfig { sabotage: Some(Sabotage::Overwrite), ..short(seed) };
    let caught = (0..500).any(|seed| !run(sabotaged(seed)).violations.is_empty());
    println!("the checkers catch an injected bug: {caught}");
}
