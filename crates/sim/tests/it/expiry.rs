//! The compaction filter removes expired values in a simulation, invisibly to clients.

use kvorum_sim::{Mix, SimConfig};

use crate::common::clean_outcome;

/// The run outlasts the filter's grace period of 60 s. With many keys and few clients, some expired
/// values are not overwritten in that time.
#[test]
fn compaction_removes_expired_values() {
    let drawn = SimConfig::from_seed(3).with_replication(3, 3);
    let config = SimConfig {
        ticks: 75_000,
        keys: 400,
        clients: 2,
        engine: drawn.engine.clone().memtable_bytes(8 << 10).l0_compact(1),
        mix: Mix { expiring_put: 60, ..Mix::ORDINARY },
        ..drawn
    };
    // Garbage collection would remove them first.
    assert!(clean_outcome(config).coverage.expired_values_compacted > 0);
}
