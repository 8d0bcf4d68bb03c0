//! Deterministic simulation of a whole Kvorum cluster in one thread. The real state machines of
//! `kvorum-node` and the real storage engine run in virtual time against a simulated network, disks
//! and clients. All faults derive from one 64-bit seed, so a failing run replays exactly.
//!
//! The simulator contains no node logic: it executes effects and checks the responses that clients
//! receive. It starts no thread and reads no clock.
//!
//! | topic | items |
//! |---|---|
//! | a run as on the command line | [`SimConfig::standard`], [`Outcome`] |
//! | the event loop and the phases of a run | [`World`] |
//! | configuration | [`SimConfig`], [`Mix`], [`Levels`], [`Clocks`], [`Retries`] |
//! | fault injection | [`FaultRates`], [`Fault`], [`Trouble`] |
//! | scripted scenarios | [`Scenario`] |
//! | injected bugs | [`Sabotage`] |
//! | checking | [`Outcome::violations`]; most checkers are in `kvorum-history` |
//! | results | [`Report`], [`Stats`], [`Coverage`] |
//! | garbage collection | [`GcScenario`] |
//! | strong keyspaces | [`SimConfig::with_strong`], [`StrongScenario`], [`StrongViolation`] |
//! | transactions, feeds and backups | [`SimConfig::with_journal`] |
//! | ranges and conversions | [`PlacementScenario`] |
//! | keyspaces with their own replicas | [`PoolScenario`] |
//! | background work under overload | [`SimConfig::with_saturation`] |
//! | minimising a failing run | [`Outcome::shrink`] |
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod client;
mod config;
mod coverage;
mod disk;
mod environment;
mod faults;
mod flood;
mod gc;
mod gray;
mod process;
mod random;
mod report;
mod simulation;
mod strong;
#[cfg(test)]
mod tests;
mod verdict;
mod workload;
mod world;

pub use config::outage::SecondFault;
pub use config::placement::PlacementScenario;
pub use config::pools::{PoolConfig, PoolScenario};
pub use config::retries::Retries;
pub use config::sabotage::Sabotage;
pub use config::scenario::Scenario;
pub use config::{Clocks, Levels, MOST_NODES, SimConfig};
pub use coverage::Coverage;
pub use environment::network::{Cut, HostSet, Weather};
pub use environment::trace::TraceSink;
pub use faults::{Fault, FaultRates, LosableDisks, Trouble};
pub use gc::violation::{GcViolation, GcViolationKind};
pub use gc::{GcConfig, GcScenario};
pub use report::{Report, Stats};
pub use simulation::{AnyViolation, Outcome, PEER_PROTOCOLS};
pub use strong::script::StrongScript;
pub use strong::violation::{StrongViolation, StrongViolationKind};
pub use strong::{StrongConfig, StrongScenario};
pub use verdict::Violation;
pub use verdict::repair::RepairViolation;
pub use verdict::watch::Place;
pub use workload::Mix;
pub use world::World;

/// Runs one simulation, and returns the results of the general checkers.
#[must_use]
pub fn run(config: SimConfig) -> Report {
    World::new(config, None).run()
}
