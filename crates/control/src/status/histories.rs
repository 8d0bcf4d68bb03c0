//! Reports the journals that need an operator, and the copies that members have set aside.

use kvorum_record::{KeyspaceId, NodeId};

use super::Inspector;
use crate::{Problem, ProblemKind};

impl Inspector<'_> {
    pub(super) fn blocked_journals(&self) -> Vec<Problem> {
        let live = self.topo.remaining().filter(|(member, _)| member.state().is_live());
        let live = live.map(|(member, _)| *member.id());
        live.flat_map(|id| [self.blocked_on(id), self.incomplete_on(id)]).flatten().collect()
    }

    fn incomplete_on(&self, id: NodeId) -> Option<Problem> {
        let journals = self.topo.members.incomplete_journals(id)?;
        let storage_id = KeyspaceId(journals.storage_id.try_into().ok()?);
        let keyspace = &self.topo.current()?.catalog.by_storage_id(storage_id)?.name;
        let name = self.topo.members.name_of(id);
        let others = match journals.count {
            0 | 1 => String::new(),
            count => format!(" (one of {count} such journals on {name})"),
        };
        let message = format!(
            "keyspace {keyspace} rejects requests in partition {}{others}: after a rollback, its \
             journal has only one side of a move or of a transaction across ranges. A range whose \
             source still has it is recovered. If this lasts, restore a backup, or run `kvctl \
             cluster accept-data-loss` to go on with the keys that are left",
            journals.partition
        );
        Some(Problem::new(ProblemKind::DataLost, Some(&name), message))
    }

    fn blocked_on(&self, id: NodeId) -> Option<Problem> {
        let summary = self.topo.members.histories(id).filter(|summary| summary.blocked > 0)?;
        let storage_id = KeyspaceId(summary.storage_id.try_into().ok()?);
        let keyspace = &self.topo.current()?.catalog.by_storage_id(storage_id)?.name;
        let name = self.topo.members.name_of(id);
        let fault = if summary.is_torn {
            "lacks committed writes"
        } else {
            "has another history than other replicas, and none has a majority"
        };
        let others = match summary.blocked - 1 {
            0 => String::new(),
            count => format!(", as do {count} more journals there"),
        };
        let message = format!(
            "keyspace {keyspace} rejects requests in partition {}{others}: {name}'s copy (position \
             {}, {} keys) {fault}; start the nodes that are down, or see `kvctl history list`",
            summary.partition, summary.position, summary.keys
        );
        Some(Problem::new(ProblemKind::JournalBlocked, Some(&name), message))
    }

    pub(crate) fn abandoned_copies(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (member, meta) in self.topo.remaining() {
            let copies = match self.topo.members.histories(*member.id()) {
                Some(summary) if summary.set_aside == 1 => "1 copy of a journal".to_owned(),
                Some(summary) if summary.set_aside > 1 => {
                    format!("{} copies of journals", summary.set_aside)
                }
                _ => continue,
            };
            warnings.push(format!(
                "{} has set aside {copies}, with writes that no other node may have; see `kvctl \
                 history list`",
                meta.name
            ));
        }
        warnings
    }
}
