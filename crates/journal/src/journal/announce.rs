//! Hands the *notices* of commits (messages, and expired or evicted keys) to the caller for
//! broadcasting, and tracks how far they are delivered.

use std::collections::BTreeSet;

use super::{Journal, Pending};
use crate::{Effect, Io, Mutant, Reply};

#[derive(Debug)]
pub(super) struct Announcer<C> {
    /// The notices of all commits up to this position have been handed to the caller.
    started: Option<u64>,
    /// The positions of the commits whose notices the caller has not delivered yet.
    pub(super) running: BTreeSet<u64>,
    /// The requests that wait for delivery: each with the position that must be delivered, which is
    /// set at the next advance, and with the reply that it then gets.
    pub(super) waiting: Vec<(C, Option<u64>, Reply)>,
}

impl<C> Default for Announcer<C> {
    fn default() -> Self {
        Self { started: None, running: BTreeSet::new(), waiting: Vec::new() }
    }
}

impl<C> Announcer<C> {
    /// The position up to which all notices are delivered.
    pub(super) fn delivered(&self) -> u64 {
        self.running.first().map_or(self.started.unwrap_or(0), |position| position - 1)
    }
}

impl<C> Journal<C> {
    pub(super) fn announce(&mut self) {
        // A new leader cannot tell which notices of the unflushed commits were delivered. It
        // repeats them all with the same numbers, by which receivers skip those that they have.
        let first =
            if self.config.omits(Mutant::ForgetNotices) { self.applied } else { self.head.flushed };
        let after = self.announcer.started.replace(self.applied.position).unwrap_or(first.position);
        let commits = self.tail.since(after.max(self.tail.after) + 1).into_iter().flatten();
        let due: Vec<_> = commits
            .filter(|logged| !logged.commit.notices.is_empty())
            .map(|logged| {
                (logged.last, logged.commit.state.announcements, logged.commit.notices.clone())
            })
            .collect();
        for (position, number, notices) in due {
            self.announcer.running.insert(position);
            self.start(Io::Announce { number, notices }, Pending::Announce(position));
        }
        let delivered = self.announcer.delivered();
        let done = self.announcer.waiting.extract_if(.., |(_, position, _)| {
            *position.get_or_insert(self.applied.position) <= delivered
        });
        self.effects.extend(done.map(|(call, _, reply)| Effect::Reply(call, reply)));
    }
}
