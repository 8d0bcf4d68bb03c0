//! The status and membership events in protobuf.

use kvorum_cluster::{GcHoldup, GcStatus};
use kvorum_control::{ConversionStatus, MemberChange, MemberEvent, MemberStatus};
use kvorum_frontend::PortStatus;
use kvorum_ring::PartitionId;
use kvorum_wire::v1;
use v1::watch_status_response::Update;

use super::backup::with_age;
use crate::api::admin::{Admin, StatusReport, StatusUpdate};
use crate::runtime::control_loop::Snapshot;

pub(super) fn to_wire(admin: &Admin, report: StatusReport) -> v1::StatusResponse {
    let StatusReport { status, snapshot, unix_ms, redis, conversion } = report;
    let progress_of = |member: &MemberStatus| {
        let progress = snapshot.verification.members.get(&member.id)?;
        Some(v1::VerifyProgress {
            node: member.name.clone(),
            partitions: progress.partitions,
            due: progress.due,
            oldest_partition: progress.oldest.map(|(partition, _)| partition.0.into()),
            oldest_age_ms: progress.oldest.map(|(_, since_ms)| unix_ms.saturating_sub(since_ms)),
            diverged_keys: progress.diverged_keys,
        })
    };
    let verification = status.members.iter().filter_map(progress_of).collect();
    let members = status.members.into_iter().map(|member| v1::Member {
        name: member.name,
        id: member.id.to_string(),
        client: member.client.to_string(),
        peer: member.peer.to_string(),
        dc: member.dc,
        rack: member.rack,
        weight: member.weight,
        state: member.state.to_string(),
        partitions: u32::try_from(member.partitions).unwrap_or(u32::MAX),
        bytes: member.bytes,
        heartbeat_age_ms: member
            .heartbeat_age
            .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        in_doubt: member.in_doubt,
        pulled: member.pulled,
        to_pull: member.to_pull,
        disk_low: member.disk_low,
        store_failed: member.store_failed,
        clock_wrong: member.clock_wrong,
        load: Some(v1::Load {
            operations: member.load.operations,
            queue_us: member.load.queue_us,
            disk_permille: member.load.disk_permille,
            memory_permille: member.load.memory_permille,
            disk_bytes: member.load.disk_bytes,
        }),
    });
    let Snapshot { view, ready, in_step, gc, .. } = snapshot;
    let in_step_for = |(partition, since): &(PartitionId, Option<u64>)| v1::PartitionInStep {
        partition: partition.0.into(),
        for_ms: since.map(|since| unix_ms.saturating_sub(since)),
    };
    v1::StatusResponse {
        cluster: status.cluster.map_or_default(|cluster| cluster.to_string()),
        epoch: status.epoch,
        phase: status.phase.to_string(),
        partitions: status.partitions,
        members: members.collect(),
        warnings: status.warnings,
        answered_by: admin.node_name(),
        pair_bytes: view.layout.as_ref().map_or(0, |layout| layout.pair_bytes()),
        version: kvorum_wire::RELEASE.to_owned(),
        unoptimised: kvorum_wire::internal::IS_UNOPTIMISED,
        ready,
        in_step: in_step.iter().map(in_step_for).collect(),
        gc: gc.map(|gc| gc_to_wire(&gc, unix_ms)),
        redis: redis.as_ref().map(redis_to_wire),
        last_backup: view.catalog.last_backup().map(|it| with_age(it, unix_ms)),
        verification,
        conversion: conversion.map(conversion_to_wire),
    }
}

pub(super) fn conversion_to_wire(status: ConversionStatus) -> v1::ConversionStatus {
    v1::ConversionStatus {
        keyspace: status.keyspace.to_string(),
        placement: status.placement.to_string(),
        phase: status.phase.name().to_owned(),
        keys: status.keys,
        bytes: status.bytes,
        waiting_for: status.waiting_for,
        obstacle: status.obstacle,
    }
}

fn redis_to_wire(port: &PortStatus) -> v1::RedisStatus {
    let count = |(name, count): (&str, u64)| v1::RedisCommandCount { command: name.into(), count };
    let seen = port.shortfalls.iter();
    let incompatibilities = seen.map(|found| v1::RedisIncompatibility {
        kind: found.kind.into(),
        count: found.count,
        description: found.description.into(),
        remedy: found.remedy.into(),
    });
    v1::RedisStatus {
        address: port.address.to_string(),
        connections: port.connections,
        unsupported_commands: port.unsupported.iter().copied().map(count).collect(),
        incompatibilities: incompatibilities.collect(),
    }
}

fn gc_to_wire(gc: &GcStatus, unix_ms: u64) -> v1::GcStatus {
    let wait = |holdup: &GcHoldup| v1::GcWait {
        reason: holdup.reason.name().to_owned(),
        node: holdup.node.clone(),
        until: None,
        message: holdup.message(),
    };
    v1::GcStatus {
        started: gc.is_started,
        grace_ms: u64::try_from(gc.grace.as_millis()).unwrap_or(u64::MAX),
        horizon_age_ms: gc.horizon_ms.map(|horizon_ms| unix_ms.saturating_sub(horizon_ms)),
        held_back_by: gc.lasting_holdups().map(wait).collect(),
    }
}

pub(super) fn update_to_wire(admin: &Admin, update: StatusUpdate) -> v1::WatchStatusResponse {
    let (update, missed) = match update {
        StatusUpdate::Status { report, missed } => {
            (Update::Present(to_wire(admin, *report)), missed)
        }
        StatusUpdate::Event(event) => (Update::Event(event_to_wire(event, &admin.node_name())), 0),
    };
    v1::WatchStatusResponse { update: Some(update), missed }
}

fn event_to_wire(event: MemberEvent, seen_by: &str) -> v1::MemberEvent {
    let MemberEvent { at_ms, id, name, change, .. } = event;
    let none = String::new;
    let (kind, from, to) = match change {
        MemberChange::Joined => ("joined", none(), "up".to_owned()),
        MemberChange::Restarted => ("restarted", none(), none()),
        MemberChange::State { from, to } => ("changed", from.to_string(), to.to_string()),
        MemberChange::Forgotten => ("forgotten", none(), none()),
    };
    let (name, id, kind) = (name.to_string(), id.to_string(), kind.to_owned());
    v1::MemberEvent {
        at_ms,
        name,
        id,
        kind,
        from_state: from.clone(),
        from,
        to,
        seen_by: seen_by.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_gossip::State;
    use kvorum_record::NodeId;

    use super::*;

    #[test]
    fn a_state_change_names_both_states_and_its_observer() {
        let change = MemberChange::State { from: State::Up, to: State::Down };
        let event =
            MemberEvent { number: 3, at_ms: 1_003, id: NodeId(3), name: "n3".into(), change };
        let event = event_to_wire(event, "n1");
        assert_eq!((event.at_ms, &*event.name, &*event.seen_by), (1_003, "n3", "n1"));
        assert_eq!((&*event.kind, &*event.from, &*event.to), ("changed", "up", "down"));
        assert_eq!(event.from_state, event.from);
    }
}
