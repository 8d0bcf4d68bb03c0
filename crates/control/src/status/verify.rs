//! Background verification on all members, and the divergences that it has found.

use std::collections::BTreeMap;

use kvorum_record::NodeId;

use super::Inspector;
use crate::{Problem, ProblemKind, VerifyProgress};

/// Background verification as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyStatus {
    /// The last known progress of each member that reports any, including this node.
    pub members: BTreeMap<NodeId, VerifyProgress>,
    /// Number of partitions that this node has verified since startup.
    pub verified: u64,
    /// Bytes that it has read for that.
    pub bytes: u64,
}

impl Inspector<'_> {
    pub(crate) fn verify_status(&self) -> VerifyStatus {
        let ids = self.topo.remaining().map(|(member, _)| *member.id());
        let mut members: BTreeMap<_, _> =
            ids.filter_map(|id| Some((id, self.topo.members.verify_progress(id)?))).collect();
        members.extend(self.verification.progress().map(|own| (self.topo.me, own)));
        VerifyStatus {
            members,
            verified: self.verification.reports().map(|report| report.verified).sum(),
            bytes: self.verification.reports().map(|report| report.bytes).sum(),
        }
    }

    pub(super) fn divergences(&self) -> Vec<Problem> {
        let problem = |(id, progress): (NodeId, VerifyProgress)| {
            let keys = match progress.diverged_keys {
                0 => return None,
                1 => "1 key".to_owned(),
                count => format!("{count} keys"),
            };
            let name = self.topo.members.name_of(id);
            let message = format!(
                "{name} has diverged from other replicas in {keys} that repair cannot reconcile: \
                 see its log, then write or delete those keys again, or restart the replica that \
                 is wrong with an empty --data-dir"
            );
            Some(Problem::new(ProblemKind::Diverged, Some(&name), message))
        };
        self.verify_status().members.into_iter().filter_map(problem).collect()
    }
}
