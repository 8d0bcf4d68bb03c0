//! Strong keyspaces on connected shards. `cluster` is the harness, in which a test decides what
//! arrives, what is durable, and what each node believes.

mod calls;
mod cluster;
mod conditions;
mod confirmations;
mod costs;
mod interpreters;
mod leadership;
mod load;
mod operations;
mod retries;
mod scans;
mod scenarios;
mod version_floors;
