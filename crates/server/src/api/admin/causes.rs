//! Which key, client or part of the disk is the cause. Callers share the members' reports, so each
//! one's rights are applied here.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use humantime::format_duration;
use kvorum_cluster::View;
use kvorum_control::ChangeErrorKind;
use kvorum_frontend::Right;
use kvorum_monitor::DiskUsage;
use kvorum_redis::Kind;

use super::{Admin, AdminError};
use crate::api::{Action, data};
use crate::report::{
    ClientsReport, Content, Gathered, MAX_CONNECTIONS_OF_MEMBER, Topic, VersionedKey,
    choose_big_keys, merge_disks,
};
use crate::runtime::control_loop::Snapshot;

/// The most streams whose leaders one call asks for their groups.
const MAX_STREAMS: usize = 40;

impl Admin {
    /// It must run on a shard thread.
    pub(crate) async fn big_keys(
        &self,
        keyspace: Option<String>,
    ) -> Result<Gathered<Vec<VersionedKey>>, AdminError> {
        let node = self.authorize(Action::new("bigkeys", Right::Monitor))?;
        self.require_keyspace(keyspace.as_deref())?;
        let gathered =
            node.monitor.gather(Topic::BigKeys { keyspace }, Content::into_big_keys).await;
        let mut big =
            gathered.ok_or_else(AdminError::stopping)?.map(|all| choose_big_keys(all.concat()));

        let may_read = self.read_rights();
        for key in big.content.iter_mut().filter(|key| !may_read(&key.big.keyspace)) {
            key.big.key = None;
        }
        let mut lookups = Vec::new();
        for VersionedKey { big: key, .. } in &mut big.content {
            if key.value_type == Kind::Stream.name()
                && lookups.len() < MAX_STREAMS
                && let Some(name) = key.key.clone()
            {
                lookups.push(async move {
                    if let Ok(Some(queue)) = self.queue(&key.keyspace, name).await {
                        key.length = Some(queue.length);
                        key.groups = queue.groups;
                    }
                });
            }
        }
        join_all(lookups).await;
        Ok(big)
    }

    /// The `limit` most notable connections, and the latest slow commands.
    pub(crate) async fn clients(
        &self,
        limit: usize,
    ) -> Result<Gathered<ClientsReport>, AdminError> {
        let node = self.authorize(Action::new("clients", Right::Monitor))?;
        let topic = Topic::Clients { limit: limit.min(MAX_CONNECTIONS_OF_MEMBER) };
        let gathered = node.monitor.gather(topic, Content::into_clients).await;
        let mut clients =
            gathered.ok_or_else(AdminError::stopping)?.map(|all| ClientsReport::merge(all, limit));
        clients.content.redact(self.read_rights());
        Ok(clients)
    }

    /// The parts of all members. The total and the history cover only `member` and `keyspace`.
    pub(crate) async fn disk(
        &self,
        member: Option<String>,
        keyspace: Option<String>,
    ) -> Result<DiskUsage, AdminError> {
        let node = self.authorize(Action::new("disk", Right::Monitor))?;
        self.require_keyspace(keyspace.as_deref())?;
        let gathered = node.monitor.gather(Topic::Disk { keyspace }, Content::into_disk).await;
        let gathered = gathered.ok_or_else(AdminError::stopping)?;
        if let Some(name) = &member
            && !gathered.members.iter().any(|asked| asked.name == *name)
        {
            let message = format!("there is no member `{name}`; see `kvctl status`");
            return Err(AdminError::change(ChangeErrorKind::Missing, message));
        }
        let mut disk = merge_disks(gathered.content, member.as_deref());
        disk.answered_by = gathered.answered_by;
        disk.members = gathered.members;
        disk.freed_by = freed_by(&node.snapshot.borrow());
        Ok(disk)
    }

    /// A misspelt keyspace must not look like an empty one.
    fn require_keyspace(&self, name: Option<&str>) -> Result<(), AdminError> {
        if let Some(name) = name {
            data::keyspace(&self.view(), name)?;
        }
        Ok(())
    }

    fn read_rights(&self) -> impl Fn(&str) -> bool + use<> {
        let principal = self.principal.resolve_again();
        move |keyspace| principal.may(Action::new("get", Right::Read).on_keyspace(keyspace))
    }
}

/// What will free each part of the disk, and when.
fn freed_by(snapshot: &Snapshot) -> BTreeMap<String, String> {
    let tombstones = match &snapshot.gc {
        Some(gc) if gc.holdups.is_empty() => format!("stay for {}", format_duration(gc.grace)),
        _ => "wait for the member that `kvctl status` names".to_owned(),
    };
    let garbage = format!(
        "compaction, within minutes if it is half of a table, or now with `kvctl compact`; \
         tombstones {tombstones}"
    );
    let journal = format!(
        "itself, {} after each write, or sooner if space is short",
        format_duration(kvorum_journal::Config::default().retention)
    );
    let hints = match awaited_members(&snapshot.view).join(", ") {
        names if names.is_empty() => "their delivery, as soon as a node is back".to_owned(),
        names => format!("the return or removal of {names}; see `kvctl hints`"),
    };
    let reserve = "nothing: the next writes use it; it grows with bursts of writes, as far as \
                   the memtables that --memory allows";
    let other = "nothing, for the node's own files, which stay small; you, for any files in \
                 lsm/damaged and any copies in `kvctl history list`";
    let remedies = [
        ("live", "deletes, expiry and eviction; `kvctl bigkeys` names the largest keys".into()),
        ("garbage", garbage),
        ("journal", journal),
        ("log", "the next flush: of a full memtable, or within a minute of a delete".into()),
        ("hints", hints),
        ("reserve", reserve.to_owned()),
        ("other", other.to_owned()),
    ];
    remedies.into_iter().map(|(part, remedy)| (part.to_owned(), remedy)).collect()
}

/// The members that are down, and for which hints are kept. Gossip also remembers removed nodes,
/// and the first identity of a rebuilt one.
fn awaited_members(view: &View) -> Vec<&str> {
    let Some(layout) = &view.layout else { return Vec::new() };
    let holders = layout.members().iter().filter(|member| layout.share(member.id) > 0);
    let awaited = holders.filter(|member| !view.is_up(member.id) && !layout.is_removed(member.id));
    awaited.map(|member| &*member.name).collect()
}

#[cfg(test)]
mod tests {
    use kvorum_record::NodeId;

    use super::*;
    use crate::report::fixtures::view_of;

    #[test]
    fn hints_wait_only_for_members_that_hold_replicas() {
        let mut view = view_of(&["dc1"; 3], &[3]);
        let mut former = view.members[&NodeId(3)].clone();
        former.name = "n4".into();
        view.members.insert(NodeId(4), former);
        assert_eq!(awaited_members(&view), ["n3"]);
    }
}
