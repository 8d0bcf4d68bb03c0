//! The operations on each key of a strong keyspace, and their check for linearizability.

use core::time::Duration;

use kvorum_history::linearizability::{Call, Stuck, check};
use kvorum_history::model::versioned::{Command, Input, Output, Versioned};

use super::violation::{StrongViolation, StrongViolationKind};
use crate::environment::event::HostIndex;
use crate::verdict::watch::moment;
use crate::workload::KeyIndex;

/// The number of operations that a violation shows from before the one that is stuck.
const CONTEXT: usize = 8;

/// An operation, from its first attempt to its last response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) command: Command,
    /// The client and the node that it asked last; `None` for an expiry or a truncation.
    pub(crate) asked: Option<(usize, HostIndex)>,
    pub(crate) invoked: Duration,
    /// The latest deadline of an attempt.
    pub(crate) deadline: Duration,
    /// `None` if the operation is indeterminate.
    pub(crate) returned: Option<(Duration, Output)>,
}

#[derive(Debug)]
pub(crate) struct History {
    keys: Vec<Vec<Entry>>,
    /// The version floors, each with the time at which it was reported as raised.
    floors: Vec<(Duration, u64)>,
    violations: Vec<StrongViolation>,
}

impl Entry {
    /// An indeterminate operation that no client has issued.
    pub(crate) fn background(command: Command, invoked: Duration) -> Self {
        Self { command, asked: None, invoked, deadline: invoked, returned: None }
    }

    fn call(&self) -> Call<Input, Output> {
        let invoked = moment(self.invoked);
        Call {
            process: self.asked.map_or(u64::MAX, |(session, _)| session as u64),
            input: Input::new(self.command).during(invoked, moment(self.deadline)),
            invoked,
            returned: self.returned.map(|(at, output)| (moment(at), output)),
        }
    }

    fn line(&self, role: &str) -> String {
        let Self { command, invoked, .. } = self;
        let asked = self.asked.map(|(session, host)| format!(" by client {session} at n{host}"));
        let result = self.returned.map_or_else(
            || "indeterminate".to_owned(),
            |(at, output)| format!("{output:?} at {:.6} s", at.as_secs_f64()),
        );
        let (asked, invoked) = (asked.unwrap_or_default(), invoked.as_secs_f64());
        format!("\n  {role:<10} {invoked:.6} s {command:?}{asked}: {result}")
    }
}

impl History {
    pub(crate) fn new(keys: usize) -> Self {
        Self { keys: vec![Vec::new(); keys], floors: Vec::new(), violations: Vec::new() }
    }

    /// Adds an operation that took effect, or may have.
    pub(crate) fn add(&mut self, key: KeyIndex, entry: Entry) {
        self.keys[key].push(entry);
    }

    pub(crate) fn add_to_all(&mut self, entry: Entry) {
        self.keys.iter_mut().for_each(|entries| entries.push(entry));
    }

    pub(crate) fn add_version_floor(&mut self, since: Duration, version: u64) {
        self.floors.push((since, version));
    }

    pub(crate) fn report(&mut self, kind: StrongViolationKind, key: KeyIndex, account: String) {
        self.violations.push(StrongViolation { kind, key, account });
    }

    /// Returns all violations, but only the first key that is not linearizable, because proving
    /// that is slow.
    pub(crate) fn check(mut self) -> Vec<StrongViolation> {
        let mut keys: Vec<_> = core::mem::take(&mut self.keys).into_iter().enumerate().collect();
        for (key, entries) in &keys {
            if let Some(account) = entries.iter().find_map(|it| self.below_floor(it)) {
                self.report(StrongViolationKind::BelowVersionFloor, *key, account);
            }
        }
        keys.sort_by_key(|(_, entries)| entries.len());
        for (key, entries) in keys {
            let calls: Vec<_> = entries.iter().map(Entry::call).collect();
            let Err(why) = check(&Versioned, &calls) else { continue };
            let Some(stuck) = why.stuck() else {
                self.report(StrongViolationKind::Undecided, key, why.to_string());
                continue;
            };
            self.report(StrongViolationKind::NotLinearizable, key, account(&entries, stuck));
            break;
        }
        self.violations
    }

    /// Describes an update that was acknowledged at or below a floor from before it began.
    fn below_floor(&self, entry: &Entry) -> Option<String> {
        let Some((_, Output::Changed { version, .. })) = entry.returned else { return None };
        let (since, floor) = self
            .floors
            .iter()
            .find(|(since, floor)| *since < entry.invoked && version <= *floor)?;
        Some(format!("the floor is {floor} since {since:?}{}", entry.line("below")))
    }
}

/// Lists the last linearized operations, the concurrent ones, and the one that is stuck.
fn account(entries: &[Entry], Stuck { call, prefix, linearized, .. }: &Stuck) -> String {
    let mut text = "no order of the operations allows the last result".to_owned();
    let last = &linearized[linearized.len().saturating_sub(CONTEXT)..];
    text.extend(last.iter().map(|it| entries[*it].line("after")));
    let others = prefix.iter().rev().filter(|it| *it != call && !linearized.contains(it));
    text.extend(others.take(CONTEXT).map(|it| entries[*it].line("alongside")));
    text + &entries[*call].line("stuck")
}
