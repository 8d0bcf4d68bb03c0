//! What the members' problems mean for the data: the partitions that have no quorum.

use std::collections::BTreeSet;

use kvorum_cluster::Replica;

use super::Inspector;
use crate::{MemberStatus, Problem, ProblemKind};

impl Inspector<'_> {
    pub(super) fn impact(&self, members: &[MemberStatus]) -> Option<Problem> {
        let view = self.publisher.published()?;
        let partitions = view.layout.as_ref()?.partitions();
        let is_broken =
            |member: &&MemberStatus| member.store_failed || self.hung_disk(member.id).is_some();
        let broken: BTreeSet<_> =
            members.iter().filter(is_broken).map(|member| member.id).collect();
        let full = members.iter().filter(|member| member.disk_low);
        let full: BTreeSet<_> = full.map(|member| member.id).collect();
        let works = |replica: &Replica| replica.up && !broken.contains(&replica.id);
        let mut causes = BTreeSet::new();
        let mut without_quorum = |serves: &dyn Fn(&Replica) -> bool| {
            let mut affected = BTreeSet::new();
            for partition in partitions.iter().filter(|id| !view.has_quorum(*id, serves)) {
                affected.insert(partition);
                let missing = view.replicas(partition).filter(|replica| !serves(replica));
                causes.extend(missing.map(|replica| view.name_of(replica.id)));
            }
            affected
        };
        let reads = without_quorum(&|replica| works(replica) && (replica.joins || !replica.silent));
        let writes = without_quorum(&|replica| works(replica) && !full.contains(&replica.id));
        let lack = |count| format!("{count} of {} partitions have no quorum", partitions.count());
        let impact = match (reads.len(), writes.len()) {
            (0, 0) => return None,
            (count, 0) => format!("{} for reads", lack(count)),
            (0, count) => format!("{} for writes", lack(count)),
            (count, _) if reads == writes => format!("{} for reads or writes", lack(count)),
            (reads, writes) => format!("{} for reads, and {writes} for writes", lack(reads)),
        };
        let message = format!("{impact}, because of {}", Vec::from_iter(causes).join(", "));
        Some(Problem::new(ProblemKind::NoQuorum, None, message))
    }
}
