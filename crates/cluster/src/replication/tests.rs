//! Tests of the decisions that give a keyspace its own replicas.

use kvorum_record::{ClusterId, DirectoryId, KeyspaceId, NodeId, Secret};
use kvorum_ring::{PartitionId, Partitions, Placement};

use super::*;
use crate::pool::MAX_POOLS;
use crate::{
    Candidate, ChangeId, ConversionPhase, KeyspaceChange, KeyspaceOptions, LayoutError,
    LayoutMember, Plan,
};

const PARTITIONS: u16 = 8;

/// Nodes 1 to 5 are in Paris, and 6 to 8 in Rome. The cluster has three replicas in each.
fn cluster() -> Cluster {
    let candidate = |id: u64| {
        let member = LayoutMember {
            id: NodeId(id),
            name: format!("n{id}").into(),
            dc: if id <= 5 { "paris" } else { "rome" }.into(),
            rack: "rack1".into(),
            weight: 1,
        };
        Candidate { member, directory: DirectoryId(id) }
    };
    let plan = Plan {
        nodes: 8,
        partitions: Partitions::new(PARTITIONS.into()).unwrap(),
        replication: Replication::PerCentre(3),
        pair_bytes: 4096,
    };
    let members: Vec<_> = (1..=8).map(candidate).collect();
    Cluster::found(ClusterId(7), Secret([1; 32]), SAFE_DEFAULTS_PROTOCOL, plan, &members).unwrap()
}

fn own(factors: &str) -> OwnReplication {
    OwnReplication { factors: factors.parse().unwrap(), is_forced: false }
}

fn creation(name: &str, mode: Mode, placement: Placement, own: OwnReplication) -> KeyspaceChange {
    let options = KeyspaceOptions::default();
    let replication = Some(own);
    KeyspaceChange::Create {
        name: name.into(),
        mode,
        placement,
        ranges: None,
        options,
        replication,
    }
}

fn create(name: &str, factors: &str) -> KeyspaceChange {
    creation(name, Mode::Lww, Placement::Key, own(factors))
}

fn replicate(name: &str, factors: &str) -> KeyspaceChange {
    let replication = own(factors);
    KeyspaceChange::Replicate { name: name.into(), replication, may_reject_writes: true }
}

fn apply(cluster: &Cluster, change: &KeyspaceChange) -> Result<Cluster, String> {
    let id = ChangeId { node: NodeId(1), ticket: cluster.version.number };
    cluster.apply(id, change).map(|(next, _)| next).map_err(|error| error.to_string())
}

fn layout(cluster: &Cluster) -> &Layout {
    cluster.layout.as_ref().unwrap()
}

fn id_of(cluster: &Cluster, name: &str) -> KeyspaceId {
    cluster.catalog.by_name(name).unwrap().id
}

/// The data centres of a pool's replicas and fallbacks.
fn centres_of(cluster: &Cluster, pool: PoolId) -> Vec<&str> {
    let layout = layout(cluster);
    let table = layout.table();
    let nodes = layout
        .partitions_of(pool)
        .flat_map(|partition| table.replicas(partition).iter().chain(table.fallbacks(partition)));
    let centres: BTreeSet<&str> =
        nodes.map(|index| &*layout.members()[usize::from(*index)].dc).collect();
    centres.into_iter().collect()
}

#[test]
fn a_pool_has_its_replicas_and_fallbacks_only_in_its_centres() {
    let before = cluster();
    let single = Placement::Single(PartitionId(3));
    let after = apply(&before, &creation("people", Mode::Strong, single, own("paris=3"))).unwrap();
    let people = id_of(&after, "people");
    assert_eq!(after.catalog.pool(people), PoolId(1));
    assert_eq!(after.catalog.placement(people), Placement::Single(PartitionId(PARTITIONS + 3)));
    assert_eq!(centres_of(&after, PoolId(1)), ["paris"]);
    for partition in layout(&before).all_partitions() {
        assert_eq!(layout(&after).row(partition), layout(&before).row(partition));
        assert_eq!(layout(&after).holders(partition), layout(&before).holders(partition));
    }
}

#[test]
fn only_an_alteration_makes_a_pool_for_the_clusters_own_factors() {
    let created = apply(&cluster(), &create("plain", "rome=3,paris=3")).unwrap();
    assert!(layout(&created).pools().owners.is_empty());
    let altered = apply(&created, &replicate("plain", "3")).unwrap();
    assert_eq!(altered.catalog.conversion().unwrap().pool, PoolId(1));
    assert_eq!(apply(&altered, &replicate("plain", "3")).unwrap(), altered);
}

#[test]
fn a_creation_can_be_repeated_only_with_the_same_replicas() {
    let created = apply(&cluster(), &create("people", "paris=3")).unwrap();
    assert_eq!(apply(&created, &create("people", "paris=3")).unwrap(), created);
    let unnamed = KeyspaceChange::create("people", Mode::Lww, Placement::Key);
    assert_eq!(apply(&created, &unnamed).unwrap(), created);
    assert!(apply(&created, &create("people", "3")).unwrap_err().contains("already exists"));
}

#[test]
fn impossible_and_risky_replicas_are_refused() {
    let cluster = cluster();
    let refusal = |change| apply(&cluster, &change).unwrap_err();
    assert!(refusal(create("a", "pariss=3")).contains("no data centre `pariss`"));
    assert!(refusal(create("a", "paris=3,rome=3,oslo=3")).contains("no data centre `oslo`"));
    assert!(refusal(create("a", "5")).contains("5 nodes in data centre rome, which has 3"));
    let strong = |own| creation("a", Mode::Strong, Placement::Key, own);
    assert!(refusal(strong(own("paris=2"))).contains("--force"));
    assert!(apply(&cluster, &strong(OwnReplication { is_forced: true, ..own("paris=2") })).is_ok());
    let unasked = KeyspaceChange::Replicate {
        name: "default".into(),
        replication: own("paris=3"),
        may_reject_writes: false,
    };
    assert!(refusal(unasked).contains("rejects writes"));

    let old = Cluster { protocol: SAFE_DEFAULTS_PROTOCOL - 1, ..cluster.clone() };
    assert!(apply(&old, &create("a", "1")).unwrap_err().contains("finish the upgrade"));
    let mut full = cluster;
    for number in 0..MAX_POOLS {
        full = apply(&full, &create(&format!("k{number}"), "1")).unwrap();
    }
    assert!(apply(&full, &create("a", "1")).unwrap_err().contains("at most 15 keyspaces"));
}

#[test]
fn a_reused_pool_is_on_its_new_replicas_at_once() {
    let first = apply(&cluster(), &create("roman", "rome=2")).unwrap();
    let freed = apply(&first, &KeyspaceChange::Drop { name: "roman".into() }).unwrap();
    assert_eq!(layout(&freed).pools().owners, [None]);
    let reused = apply(&freed, &create("people", "paris=3")).unwrap();
    assert_eq!(centres_of(&reused, PoolId(1)), ["paris"]);
    assert!(!layout(&reused).is_moving());
    assert_eq!(layout(&reused).row(PartitionId(PARTITIONS)).since.0, reused.version.number);
}

#[test]
fn a_conversion_into_a_pool_ignores_other_pools_and_leaves_a_relocation() {
    let started = apply(&cluster(), &replicate("default", "paris=5")).unwrap();
    let abort = KeyspaceChange::AbortConversion { name: "default".into() };
    assert_eq!(layout(&apply(&started, &abort).unwrap()).pools().owners, [None]);

    let mut state = apply(&started, &create("other", "1")).unwrap();
    assert!(!state.catalog.conversion().unwrap().is_outdated(layout(&state)));
    let default = id_of(&state, "default");
    while state.catalog.conversion().unwrap().phase != ConversionPhase::Switching {
        assert_eq!(state.catalog.pool(default), PoolId::SHARED);
        state = state.with_catalog(state.catalog.with_next_phase().unwrap());
    }
    assert_eq!(state.catalog.pool(default), PoolId(1));

    // A second change must still wait for the deletion of the data in the shared pool.
    state = state.with_catalog(state.catalog.with_next_phase().unwrap());
    state = apply(&state, &replicate("default", "paris=3")).unwrap();
    let relocation = state.catalog.relocation(default).unwrap();
    assert_eq!(relocation.former_storage_id, Some(default));
    assert_eq!(relocation.since, state.version.number);
    assert!(layout(&state).is_pool_moving(PoolId(1)) && !layout(&state).is_pool_moving(PoolId(2)));
}

#[test]
fn a_keyspace_needs_only_the_partitions_of_its_pool() {
    let state = apply(&cluster(), &create("scratch", "rome=1")).unwrap();
    for (name, pool) in [("default", PoolId::SHARED), ("scratch", PoolId(1))] {
        let id = id_of(&state, name);
        let all = layout(&state).all_partitions();
        let used = all.filter(|partition| state.catalog.may_have_used(id, *partition));
        assert!(used.eq(layout(&state).partitions_of(pool)), "{name}");
    }
}

#[test]
fn the_safety_check_judges_each_pool() {
    let state = apply(&cluster(), &create("ledger", "paris=5")).unwrap();
    let leave = |nodes: &[u64]| {
        let change = LayoutChange::Leave(nodes.iter().copied().map(NodeId).collect());
        layout(&state).safely_changed(&change, RowVersion(9)).unwrap_err()
    };
    assert!(leave(&[1]).to_string().starts_with("in keyspace `ledger`, the replicas"));
    assert!(leave(&[6]).to_string().contains("in rome would drop from 3 to 2"));
    assert!(matches!(leave(&[1, 2, 3, 4, 5]), LayoutError::NoNodeForKeyspace { .. }));
}
