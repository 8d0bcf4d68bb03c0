//! Derives health from the status and the ring, for nodes that predate the `ShowHealth` call.

use crate::{Ring, Status};

use crate::admin::members::is_live;

pub(super) fn problems(status: &Status, ring: Option<&Ring>) -> Vec<String> {
    let mut problems = Vec::new();
    for member in &status.members {
        let state = if is_live(&member.state) { "up" } else { &member.state };
        match state {
            "up" if member.store_failed => {
                problems.push(format!("{} serves no data: its store has failed", member.name));
            }
            "up" if member.in_doubt => {
                problems.push(format!("{} is recovering and serves no reads", member.name));
            }
            "up" if member.disk_low => {
                problems.push(format!("{} rejects writes: its disk is almost full", member.name));
            }
            "up" if member.clock_wrong => {
                problems.push(format!("{} rejects writes: its clock is wrong", member.name));
            }
            "up" => {}
            // A decommissioned node without replicas is not a problem.
            "left" if member.partitions == 0 => {}
            state => problems.push(format!("{} is {state}", member.name)),
        }
    }
    match ring {
        None => problems.push("there is no layout yet".to_owned()),
        // Missing replicas are being streamed, unless a node is down, which is reported above.
        Some(_) if status.phase == "moving" => {}
        Some(ring) => problems.extend(under_replicated(ring)),
    }
    if !status.ready && problems.is_empty() {
        problems.push(format!("{} serves no data", status.answered_by));
    }
    problems
}

/// Describes the data centres that hold fewer replicas than the replication factor.
fn under_replicated(ring: &Ring) -> Vec<String> {
    // A decommissioned node stays in the ring until it is stopped.
    let members = ring.shares.iter().filter(|share| share.weight > 0);
    let mut centres: Vec<&str> = members.map(|share| share.dc.as_str()).collect();
    centres.sort_unstable();
    centres.dedup();
    let shortfall = |dc: &str| {
        let copies: u64 = ring
            .shares
            .iter()
            .filter(|share| share.dc == dc)
            .map(|share| u64::from(share.partitions))
            .sum();
        let (factor, partitions) = (factor(&ring.replication, dc), u64::from(ring.partitions));
        let replicas = copies.checked_div(partitions).unwrap_or(0);
        (copies < factor * partitions)
            .then(|| format!("partitions have {replicas} of {factor} replicas in {dc}"))
    };
    centres.into_iter().filter_map(shortfall).collect()
}

/// Returns a data centre's replication factor, from a setting such as `3` or `dc1=3,dc2=2`.
fn factor(replication: &str, dc: &str) -> u64 {
    let part = replication.split(',').find_map(|part| match part.split_once('=') {
        Some((name, count)) => (name.trim() == dc).then_some(count),
        None => Some(part),
    });
    part.and_then(|count| count.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use crate::{Member, Share};

    use super::*;

    fn status(states: &[&str]) -> Status {
        let member = |(index, state): (usize, &&str)| Member {
            name: format!("n{}", index + 1),
            id: "9f".into(),
            client: "a:1".into(),
            peer: "a:2".into(),
            dc: "dc1".into(),
            rack: "rack1".into(),
            weight: 1,
            state: (*state).into(),
            partitions: 256,
            bytes: 0,
            heartbeat_age_ms: None,
            in_doubt: false,
            pulled: 0,
            to_pull: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            load: Default::default(),
        };
        Status {
            cluster: "c".into(),
            epoch: 1,
            phase: "stable".into(),
            partitions: 256,
            members: states.iter().enumerate().map(member).collect(),
            warnings: Vec::new(),
            answered_by: "n1".into(),
            version: "0.1.0".into(),
            ready: true,
            in_step: Vec::new(),
        }
    }

    fn ring(replication: &str, shares: &[(&str, u32)]) -> Ring {
        let share = |(dc, partitions): &(&str, u32)| Share {
            name: "n".into(),
            dc: (*dc).into(),
            rack: "rack1".into(),
            weight: 1,
            partitions: *partitions,
            first: 0,
        };
        let shares = shares.iter().map(share).collect();
        Ring { place: None, shares, partitions: 256, epoch: 1, replication: replication.into() }
    }

    #[test]
    fn health_requires_all_nodes_up_and_full_replication() {
        let (up, whole) = (status(&["up", "up", "up"]), ring("3", &[("dc1", 256); 3]));
        assert!(problems(&up, Some(&whole)).is_empty());
        assert!(problems(&status(&["up", "joining", "leaving"]), Some(&whole)).is_empty());
        for state in ["suspect", "unreachable", "down", "left"] {
            assert_eq!(problems(&status(&["up", state]), Some(&whole)), [format!("n2 is {state}")]);
        }
        let under_replicated = ring("3", &[("dc1", 256), ("dc1", 255)]);
        assert_eq!(
            problems(&up, Some(&under_replicated)),
            ["partitions have 1 of 3 replicas in dc1"]
        );
        assert_eq!(problems(&up, None), ["there is no layout yet"]);
        let mut in_doubt = up.clone();
        in_doubt.members[0].in_doubt = true;
        assert_eq!(problems(&in_doubt, Some(&whole)), ["n1 is recovering and serves no reads"]);
        in_doubt.members[0].store_failed = true;
        let failed = ["n1 serves no data: its store has failed"];
        assert_eq!(problems(&in_doubt, Some(&whole)), failed);
        let mut wrong = up.clone();
        wrong.members[2].clock_wrong = true;
        let expected = ["n3 rejects writes: its clock is wrong"];
        assert_eq!(problems(&wrong, Some(&whole)), expected);
    }

    #[test]
    fn replication_is_checked_per_data_centre() {
        let shares = [("dc1", 256), ("dc1", 256), ("dc2", 256)];
        assert!(under_replicated(&ring("dc1=2,dc2=1", &shares)).is_empty());
        assert_eq!(
            under_replicated(&ring("dc1=2,dc2=2", &shares)),
            ["partitions have 1 of 2 replicas in dc2"]
        );
        assert_eq!(
            under_replicated(&ring("2", &shares)),
            ["partitions have 1 of 2 replicas in dc2"]
        );
        let mut left = ring("2", &[("dc1", 256), ("dc1", 256), ("dc2", 0)]);
        left.shares[2].weight = 0;
        assert!(under_replicated(&left).is_empty(), "the data centre has no node that takes data");
    }
}
