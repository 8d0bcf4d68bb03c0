//! Shard tests, which send inputs and check effects. Most files are named after the module that
//! they test. `bench` is a harness for one shard, `random` runs several connected shards, and
//! `lost_log` injects log failures.

mod background;
mod batches;
mod bench;
mod coordinator;
mod expired;
mod fitness;
mod gc;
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
mod strong;
mod truncation;
