//! Generates load: writes the dataset, runs the clients in a closed or an open loop, and injects
//! faults into a local cluster.
//!
//! The futures need a Tokio runtime with I/O and time enabled. Use a current-thread runtime: the
//! report's check for an overloaded load generator assumes one thread.

mod benchmark;
mod caller;
pub(crate) mod chaos;
#[cfg(feature = "redis")]
mod consumers;
mod cpu;
mod find_rate;
mod lateness;
mod load;
mod measurement;
pub(crate) mod members;
mod options;
mod pacer;
mod results;
mod run;
mod run_state;
mod schedule;
pub(crate) mod signals;
mod timer;
mod watchers;
mod workers;

pub use benchmark::Benchmark;
pub use chaos::ChaosPlan;
pub use find_rate::Trial;
pub use load::{Loaded, load};
pub use options::RunOptions;
pub use run::Run;
pub use schedule::Rate;
