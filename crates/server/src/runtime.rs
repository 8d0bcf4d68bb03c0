//! The event loops around the state machines of `kvorum-node`: one for each shard, and one for the
//! control plane. They deliver inputs and execute effects.

pub(crate) mod big_keys;
pub(crate) mod control_inbox;
pub(crate) mod control_loop;
pub(crate) mod disk_pool;
pub(crate) mod disk_progress;
pub(crate) mod disk_usage;
pub(crate) mod disk_watch;
pub(crate) mod duplicate;
pub(crate) mod keyspace_sizes;
pub(crate) mod load;
pub(crate) mod mailbox;
pub(crate) mod monitor;
pub(crate) mod readiness;
pub(crate) mod savepoints;
pub(crate) mod seed_names;
pub(crate) mod shard_loop;
pub(crate) mod tickets;
pub(crate) mod transfer_rate;
pub(crate) mod usage;
pub(crate) mod verify_rate;
