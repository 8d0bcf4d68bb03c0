//! How a shard behaves, told by inputs and checked by effects. One file for each behaviour, named
//! like the file it tests; `bench` holds a single shard, `random` several that talk to each other,
//! `lost_log` all of it with a log that fails.

mod bench;
mod coordinator;
mod expired;
mod fitness;
mod hints;
mod keyspaces;
mod limits;
mod random;
mod rebalance;
mod regressions;
mod repair;
mod replica;
mod replica_sets;
mod store;
