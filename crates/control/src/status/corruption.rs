//! The members whose corrupt data cannot be replaced from other replicas.

use kvorum_cluster::Catalog;
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::Inspector;
use crate::identity::corruption::LABEL;
use crate::{Problem, ProblemKind};

/// A message lists at most this many partitions.
const MAX_LISTED: usize = 16;

impl Inspector<'_> {
    pub(super) fn corruptions(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let Some(current) = self.topo.current() else { return problems };
        let Some(layout) = &current.layout else { return problems };
        if !layout.all_partitions().any(|partition| layout.is_lost(partition)) {
            return problems;
        }
        for (id, labels) in self.topo.members.labels() {
            let Some(label) = labels.get(LABEL) else { continue };
            let lost: Vec<_> =
                layout.blank(id).filter(|partition| layout.is_lost(*partition)).collect();
            if lost.is_empty() || layout.is_removed(id) {
                continue;
            }
            let name = self.topo.member_name(id);
            let message = format!(
                "{name} has lost corrupt blocks of {} in {}, and no other replica is complete. \
                 The intact keys are kept, but requests are rejected until `kvctl cluster \
                 accept-data-loss` gives up the rest",
                describe_keyspaces(label, &current.catalog),
                describe_partitions(&lost),
            );
            problems.push(Problem::new(ProblemKind::Corrupt, Some(&name), message));
        }
        problems
    }
}

/// Names the keyspaces whose storage ids a member has announced.
fn describe_keyspaces(label: &str, catalog: &Catalog) -> String {
    let mut names: Vec<&str> = Vec::new();
    for word in label.split_whitespace() {
        match word.parse() {
            Ok(id) => names.extend(catalog.by_storage_id(KeyspaceId(id)).map(|found| &*found.name)),
            Err(_) => names.push("and more"),
        }
    }
    match names[..] {
        [] => "a keyspace that was since dropped or truncated".to_owned(),
        [name] => format!("keyspace {name}"),
        _ => format!("keyspaces {}", names.join(", ")),
    }
}

fn describe_partitions(partitions: &[PartitionId]) -> String {
    let listed: Vec<String> =
        partitions.iter().take(MAX_LISTED).map(|partition| partition.0.to_string()).collect();
    let listed = listed.join(", ");
    match partitions.len() {
        1 => format!("partition {listed}"),
        count if count > MAX_LISTED => {
            format!("partitions {listed} and {} more", count - MAX_LISTED)
        }
        _ => format!("partitions {listed}"),
    }
}
