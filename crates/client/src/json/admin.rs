//! The shapes of results about the cluster.

use core::time::Duration;

use crate::{
    Agreement, ClusterMember, ClusterState, CompactedNode, Compaction, Health, HintQueue, Hints,
    InStep, Keyspace, KeyspaceRange, Keyspaces, LayoutNode, LayoutReport, Load, Member,
    MemberEvent, NodeRepair, NodeWorkload, Place, Placement, Problem, Repairs, ReplicaMove, Ring,
    Share, Status, StopCheck, Unanswered, Verification, VerifiedNode,
};

shape!(Status, |it| {
    cluster: it.cluster,
    epoch: it.epoch,
    phase: it.phase,
    partitions: it.partitions,
    members: it.members,
    warnings: it.warnings,
    answered_by: it.answered_by,
    version: it.version,
    in_step: it.in_step,
});

shape!(InStep, |it| { partition: it.partition, for_ms: it.since.map(millis) });

shape!(Member, |it| {
    name: it.name,
    id: it.id,
    client: it.client,
    peer: it.peer,
    dc: it.dc,
    rack: it.rack,
    weight: it.weight,
    state: it.state,
    partitions: it.partitions,
    bytes: it.bytes,
    heartbeat_age_ms: it.heartbeat_age_ms,
    in_doubt: it.in_doubt,
    pulled: it.pulled,
    to_pull: it.to_pull,
    disk_low: it.disk_low,
    store_failed: it.store_failed,
    clock_wrong: it.clock_wrong,
    load: it.load,
});

shape!(Load, |it| {
    operations_per_second: it.operations,
    queue_us: it.queue_us,
    disk_permille: it.disk_permille,
    memory_permille: it.memory_permille,
});

shape!(MemberEvent, |it| {
    at: it.at_ms,
    event: it.kind,
    name: it.name,
    id: it.id,
    from: it.from,
    to: it.to,
    seen_by: it.seen_by,
});

shape!(Health, |it| {
    healthy: it.is_healthy(),
    problems: Vec::from_iter(it.problems.iter().map(|problem| &problem.message)),
    details: it.problems,
    seen_by: it.answered_by,
    warnings: it.warnings,
});

shape!(StopCheck, |it| {
    ok: it.is_ok(),
    without_quorum: it.without_quorum,
    problems: it.problems,
    seen_by: it.answered_by,
});

shape!(Problem, |it| { kind: it.kind, node: it.node, message: it.message });

shape!(ClusterState, |it| {
    cluster: it.cluster,
    version: it.version,
    recoveries: it.recoveries,
    protocol: it.protocol,
    members: it.members,
    undecidable: it.undecidable,
});

shape!(ClusterMember, |it| {
    name: it.name,
    id: it.id,
    state: it.state,
    voter: it.is_voter,
    version: it.version,
    protocol: it.protocol,
});

shape!(Ring, |it| {
    epoch: it.epoch,
    partitions: it.partitions,
    replication: it.replication,
    shares: it.shares,
});

shape!(Share, |it| {
    name: it.name,
    dc: it.dc,
    rack: it.rack,
    weight: it.weight,
    partitions: it.partitions,
    first: it.first,
});

shape!(Place, |it| {
    token: it.token.to_string(),
    partition: it.partition,
    replicas: it.replicas,
    fallbacks: it.fallbacks,
});

shape!(LayoutReport, |it| {
    epoch: it.layout.epoch,
    partitions: it.layout.partitions,
    replication: it.layout.replication,
    nodes: it.layout.nodes,
    moves: it.layout.moves,
    bytes: it.layout.bytes,
    estimate_ms: it.estimate.as_ref().map(|estimate| millis(estimate.duration)),
    held_up_by: it.estimate.as_ref().and_then(|estimate| estimate.held_up_by.as_ref()),
    stuck: it.is_stuck,
    warnings: it.layout.warnings,
    leading_centre: it.workload.leading_centre,
    workload: it.workload.nodes,
});

shape!(NodeWorkload, |node| {
    name: node.name,
    leads: node.leads,
    wanted_leads: node.wanted_leads,
    permille: node.permille,
    wanted_permille: node.wanted_permille,
    partners: node.partners,
    operations: node.operations,
});

shape!(LayoutNode, |it| {
    name: it.name,
    id: it.id,
    dc: it.dc,
    rack: it.rack,
    weight: it.weight,
    state: it.state,
    partitions: it.partitions,
    wanted: it.wanted,
});

shape!(ReplicaMove, |it| { partition: it.partition, from: it.from, to: it.to, begun: it.begun });

shape!(Keyspaces, |it| { keyspaces: it.keyspaces, version: it.version });

impl serde::Serialize for Keyspace {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(serde::Serialize)]
        struct Shape<'a> {
            name: &'a str,
            id: u32,
            mode: &'a str,
            replication: &'a str,
            read: Option<String>,
            write: Option<String>,
            min_read: u32,
            min_write: u32,
            ttl_ms: Option<u64>,
            consistency: String,
            max_pair_bytes: u32,
            #[serde(skip_serializing_if = "Option::is_none")]
            version_floor: Option<String>,
            placement: &'a str,
            partition: Option<u16>,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            ranges: &'a [KeyspaceRange],
            #[serde(skip_serializing_if = "Option::is_none")]
            split_size_bytes: Option<u64>,
            #[serde(skip_serializing_if = "Option::is_none")]
            notifications: &'a Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            max_size_bytes: Option<u64>,
            #[serde(skip_serializing_if = "Option::is_none")]
            eviction: &'a Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            max_value_bytes: Option<u32>,
        }
        let Self { max_pair_bytes, version_floor, placement, notifications, cache, .. } = self;
        let partition = if let Placement::Single(only) = placement { Some(only.0) } else { None };
        let placement = placement.name();
        let version_floor = (*version_floor > 0).then(|| version_floor.to_string());
        let max_pair_bytes = *max_pair_bytes;
        Shape {
            name: &self.name,
            id: self.id,
            mode: &self.mode,
            replication: &self.replication,
            read: self.read.map(|level| level.to_string()),
            write: self.write.map(|level| level.to_string()),
            min_read: self.min_read,
            min_write: self.min_write,
            ttl_ms: self.ttl.map(millis),
            consistency: self.consistency.map_or("default".to_owned(), |kind| kind.to_string()),
            max_pair_bytes,
            version_floor,
            placement,
            partition,
            ranges: &self.ranges,
            split_size_bytes: self.split_size_bytes,
            notifications,
            max_size_bytes: cache.max_size_bytes,
            eviction: &cache.eviction,
            max_value_bytes: cache.max_value_bytes,
        }
        .serialize(serializer)
    }
}

shape!(Hints, |it| { hints: it.queues, silent: names(&it.unanswered) });

shape!(HintQueue, |it| {
    holder: it.holder,
    target: it.target,
    count: it.count,
    bytes: it.bytes,
    oldest_age_ms: millis(it.oldest_age),
    owed: it.owed,
});

shape!(Repairs, |it| { nodes: it.nodes, silent: names(&it.unanswered) });

shape!(NodeRepair, |it| {
    name: it.name,
    counted: it.counted,
    waiting: it.waiting,
    compared: it.compared,
    keys: it.keys,
    bytes: it.bytes,
    bytes_per_second: it.bytes_per_second,
    tree_bytes: it.tree_bytes,
    partitions: it.agreements,
});

shape!(Agreement, |it| {
    partition: it.partition,
    with: it.node,
    in_step_for_ms: it.in_step_for.map(millis),
    compared_ms_ago: it.compared_ago.map(millis),
});

shape!(Verification, |it| {
    sound: it.unanswered.is_empty() && it.nodes.iter().all(|node| node.damage.is_empty()),
    nodes: it.nodes,
    silent: names(&it.unanswered),
});

shape!(VerifiedNode, |it| {
    name: it.name,
    tables: it.tables,
    bytes: it.bytes,
    damage: it.damage,
    note: it.note,
});

shape!(Compaction, |it| {
    nodes: it.nodes,
    failed: names(&it.unanswered),
});

shape!(CompactedNode, |it| {
    name: it.name,
    bytes_before: it.bytes_before,
    bytes_after: it.bytes_after,
});

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn names(members: &[Unanswered]) -> Vec<&str> {
    members.iter().map(|member| member.name.as_str()).collect()
}
