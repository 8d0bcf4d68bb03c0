//! What the members' problems mean for clients: the requests and changes that have no quorum.

use std::collections::BTreeSet;

use kvorum_cluster::{LostQuorums, View};

use super::Inspector;
use super::outages::{Outage, outages};
use crate::consensus::quorum::why_undecidable_by;
use crate::{MemberStatus, Problem, ProblemKind, compare_names};

/// The most keyspaces that a message names.
const KEYSPACES_SHOWN: usize = 5;

impl Inspector<'_> {
    /// The data centres and racks that are down, and then what fails.
    pub(super) fn impact(&self, members: &[MemberStatus]) -> Vec<Problem> {
        let mut problems = Vec::new();
        let Some(view) = self.publisher.published() else { return problems };
        let Some(layout) = &view.layout else { return problems };
        let is_broken =
            |member: &&MemberStatus| member.store_failed || self.hung_disk(member.id).is_some();
        let broken = members.iter().filter(is_broken).map(|member| member.id).collect();
        let lost = view.lost_quorums(&broken);
        let outages = outages(members);
        let requests = failing_requests(&lost, layout.partition_count());
        for outage in &outages {
            let mut problem = outage.problem();
            if requests.is_none() {
                problem.message += ", but the other nodes have a quorum for every keyspace";
            }
            problems.push(problem);
        }
        if let Some(requests) = requests {
            let keyspaces = keyspace_list(&lost);
            let causes = causes(view, &lost, &outages);
            let message = format!("{requests} in {keyspaces}, because of {causes}");
            problems.push(Problem::new(ProblemKind::NoQuorum, None, message));
        }
        let current = self.topo.current();
        if let Some((why, _)) = current.and_then(|current| why_undecidable_by(self.topo, current)) {
            let message = format!("keyspaces, users and the layout cannot be changed: {why}");
            problems.push(Problem::new(ProblemKind::NoMetadataQuorum, None, message));
        }
        problems
    }
}

fn failing_requests(lost: &LostQuorums<'_>, partitions: u32) -> Option<String> {
    let lack = |count| format!("{count} of {partitions} partitions have no quorum");
    Some(match (lost.reads.len(), lost.writes.len()) {
        (0, 0) => return None,
        (count, 0) => format!("{} for reads", lack(count)),
        (0, count) => format!("{} for writes", lack(count)),
        (count, _) if lost.reads == lost.writes => format!("{} for reads or writes", lack(count)),
        (reads, writes) => format!("{} for reads, and {writes} for writes", lack(reads)),
    })
}

fn keyspace_list(lost: &LostQuorums<'_>) -> String {
    let shown = lost.keyspaces.keys().take(KEYSPACES_SHOWN);
    let names = shown.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    match lost.keyspaces.len() {
        1 => format!("keyspace {names}"),
        count if count <= KEYSPACES_SHOWN => format!("keyspaces {names}"),
        count => format!("keyspaces {names} and {} more", count - KEYSPACES_SHOWN),
    }
}

/// Names the members that are missing from quorums. An outage stands for all of its members.
fn causes(view: &View, lost: &LostQuorums<'_>, outages: &[Outage]) -> String {
    let mut places = BTreeSet::new();
    let mut names = Vec::new();
    for id in &lost.causes {
        if let Some(outage) = outages.iter().find(|outage| outage.members.contains(id)) {
            places.insert(outage.place.clone());
        } else {
            names.push(view.name_of(*id));
        }
    }
    names.sort_by(|a, b| compare_names(a, b));
    places.into_iter().chain(names).collect::<Vec<_>>().join(", ")
}
