//! Turns responses into entries of the history.

use core::time::Duration;

use bytes::Bytes;
use kvorum_history::model::versioned::{Command, Condition, Output};
use kvorum_node::request::Scan;
use kvorum_node::strong::{Update, Updated};
use kvorum_node::{ClientOperation, ClientResponse};
use kvorum_record::Record;
use kvorum_ring::Placement;

use super::{Pending, StrongClients};
use crate::environment::Environment;
use crate::environment::clock::virtual_time_of;
use crate::strong::history::Entry;
use crate::strong::violation::StrongViolationKind;
use crate::strong::workload::{Seen, Task, name};
use crate::workload::KeyIndex;

/// Nodes work in milliseconds, and round down.
const ROUNDING: Duration = Duration::from_millis(1);

/// A value that was returned, and its expiry.
type Found = Option<(Seen, Option<u64>)>;

fn found_in(record: Option<&Record>, as_of_ms: u64) -> Found {
    let live = record?.live_versions(as_of_ms).next()?;
    Some((Seen { version: live.dot.time.to_bits(), value: live.value? }, live.expires_at_ms))
}

fn value_set_by(operation: &ClientOperation) -> Option<&Bytes> {
    match operation {
        ClientOperation::Put { value, .. } => Some(value),
        ClientOperation::Command(command) => match command.update()? {
            Update::Set { value, .. } => Some(value),
            _ => None,
        },
        _ => None,
    }
}

impl Pending {
    fn entry(
        &self,
        session: usize,
        command: Command,
        returned: Option<(Duration, Output)>,
    ) -> Entry {
        let Self { host, invoked, deadline, .. } = *self;
        Entry { command, asked: Some((session, host)), invoked, deadline, returned }
    }
}

impl StrongClients {
    /// Records the successful response to an operation on one key.
    pub(super) fn record_result(
        &mut self,
        session: usize,
        pending: &Pending,
        task: &Task,
        response: ClientResponse,
        env: &mut Environment,
    ) {
        env.stats.confirmed += u64::from(pending.is_in_doubt);
        let is_command = matches!(task.operation, ClientOperation::Command(_));
        let (version, expires_at_ms, output) = match response {
            ClientResponse::Value { record, as_of_ms, .. } if task.command == Command::Read => {
                let found = found_in(record.as_ref(), as_of_ms);
                return self.record_found(session, pending, (task.key, Command::Read), found, env);
            }
            ClientResponse::Written { dot, expires_at_ms, .. } if !is_command => {
                (dot.time.to_bits(), expires_at_ms, Bytes::new())
            }
            response => match response.into_updated() {
                Ok(it) if it.is_applied => (it.version, it.expires_at_ms, it.output),
                Ok(Updated { version, current, expires_at_ms, .. }) => {
                    let found = current.map(|value| (Seen { version, value }, expires_at_ms));
                    return self.record_unmet(session, pending, task, found, env);
                }
                Err(failure) => panic!("unexpected response to {task:?}: {failure:?}"),
            },
        };
        env.stats.acknowledged += 1;
        self.newest_version = self.newest_version.max(version);
        let value = match (task.command, value_set_by(&task.operation)) {
            (Command::Write { value: Some(_), .. }, Some(value)) => {
                self.check_ttl(pending, task, expires_at_ms, env.now);
                Some(value.clone())
            }
            (Command::Increment { .. }, _) => {
                env.coverage.increments += 1;
                Some(if task.is_call { crate::strong::calls::sum(&output) } else { output })
            }
            _ => None,
        };
        let number = value.as_ref().map(|value| self.workload.number(task.key, value));
        self.workload.seen[task.key] = value.map(|value| Seen { version, value });
        let is_conditional = |condition| condition != Condition::Always;
        env.coverage.conditions_met += u64::from(
            matches!(task.command, Command::Write { condition, .. } if is_conditional(condition)),
        );
        let output = Output::Changed { version, value: number };
        self.record_update(session, pending, task, Some((env.now, output)));
    }

    /// Records an update that was applied, or may have been, and the expiry of its value.
    pub(super) fn record_update(
        &mut self,
        session: usize,
        pending: &Pending,
        task: &Task,
        returned: Option<(Duration, Output)>,
    ) {
        self.history.add(task.key, pending.entry(session, task.command, returned));
        if let Command::Write { lease: Some(lease), .. }
        | Command::Increment { lease: Some(lease), .. } = task.command
        {
            // One clock sets the expiry, and another may enforce it.
            let due = pending.invoked + task.ttl.unwrap_or_default();
            let earliest = due.saturating_sub(2 * self.max_offset + ROUNDING).max(pending.invoked);
            self.history.add(task.key, Entry::background(Command::Expire(lease), earliest));
        }
    }

    /// Records a page as a read of every key in its range, and returns the next page's cursor.
    pub(super) fn record_page(
        &mut self,
        session: usize,
        pending: &Pending,
        scan: &Scan,
        placement: Placement,
        response: ClientResponse,
        env: &mut Environment,
    ) -> Option<Bytes> {
        let ClientResponse::Page { rows, as_of_ms, next, .. } = response else {
            panic!("unexpected response to a scan: {response:?}");
        };
        let advances = next.as_ref().is_none_or(|next| scan.after.as_ref() < Some(next));
        assert!(advances, "the scan cursor must advance, but is {next:?}");
        let mut matched = 0;
        for key in 0..self.workload.seen.len() {
            let name = name(key);
            let partition = placement.partition_of(self.partitions, &name);
            let name = Some(name);
            let is_in_range = name > scan.after && (next.is_none() || name <= next);
            if partition == scan.partition && is_in_range {
                let row = rows.iter().find(|(row, _)| Some(row) == name.as_ref());
                matched += usize::from(row.is_some());
                let found = found_in(row.map(|(_, record)| record), as_of_ms);
                self.record_found(session, pending, (key, Command::Read), found, env);
                env.coverage.keys_scanned += 1;
            }
        }
        assert_eq!(matched, rows.len(), "a page must contain only keys in its range, once each");
        next
    }

    fn record_unmet(
        &mut self,
        session: usize,
        pending: &Pending,
        task: &Task,
        found: Found,
        env: &mut Environment,
    ) {
        env.coverage.conditions_unmet += 1;
        let current = found.as_ref().map(|(seen, _)| seen);
        let holds_now = matches!(task.command, Command::Write { condition, .. } if match condition {
            Condition::Absent => current.is_none(),
            Condition::Value(it) => {
                current.is_some_and(|seen| self.workload.number(task.key, &seen.value) == it)
            }
            _ => false,
        });
        // A retry returns the first verdict with the current value, which may meet the condition.
        let is_replay = holds_now && task.has_id();
        let command = if is_replay { Command::Read } else { task.command };
        self.record_found(session, pending, (task.key, command), found, env);
    }

    fn record_found(
        &mut self,
        session: usize,
        pending: &Pending,
        (key, command): (KeyIndex, Command),
        found: Found,
        env: &mut Environment,
    ) {
        env.stats.reads += 1;
        let (seen, expires_at_ms) = found.unzip();
        if let Some(expiry) = expires_at_ms.flatten().map(virtual_time_of)
            && pending.invoked > expiry + self.max_offset + ROUNDING
        {
            let account = format!(
                "a read at {:?} found {seen:?}, which expired at {expiry:?}",
                pending.invoked
            );
            self.history.report(StrongViolationKind::WrongExpiry, key, account);
        }
        let found = seen.as_ref().map(|it| (it.version, self.workload.number(key, &it.value)));
        let returned = Some((env.now, Output::Found(found)));
        self.history.add(key, pending.entry(session, command, returned));
        self.workload.seen[key] = seen;
    }

    /// Checks the expiry that a write reports. A replay omits it if the value is gone.
    fn check_ttl(&mut self, pending: &Pending, task: &Task, at_ms: Option<u64>, now: Duration) {
        let is_right = match (task.ttl, at_ms.map(virtual_time_of)) {
            (Some(ttl), Some(at)) => {
                let error = self.max_offset + ROUNDING;
                pending.invoked + ttl <= at + error && at <= now + ttl + error
            }
            (Some(_), None) => task.has_id(),
            (None, at) => at.is_none(),
        };
        if !is_right {
            let account = format!("{task:?} at {:?} expires at {at_ms:?}", pending.invoked);
            self.history.report(StrongViolationKind::WrongExpiry, task.key, account);
        }
    }
}
