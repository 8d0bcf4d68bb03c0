//! Hands the *notices* of commits (messages, and expired or evicted keys) to the caller for
//! broadcasting, and tracks how far they are delivered.

use std::collections::{BTreeMap, BTreeSet};

use super::{Journal, Pending};
use crate::log::Logged;
use crate::log::slice::{Bulky, Slice};
use crate::{Config, Effect, Io, Mutant, Notice, Reply};

#[derive(Debug)]
pub(super) struct Announcer<C> {
    /// The notices of all commits up to this position have been handed to the caller.
    started: Option<u64>,
    /// The positions of the commits whose notices the caller has not delivered yet.
    pub(super) running: BTreeSet<u64>,
    /// The requests that wait for delivery: each with the position that must be delivered, which is
    /// set at the next advance, and with the reply that it then gets.
    pub(super) waiting: Vec<(C, Option<u64>, Reply)>,
    /// The caller's copies of the notices of commits that have many, by position.
    copies: BTreeMap<u64, Bulky<Vec<Notice>>>,
}

impl<C> Default for Announcer<C> {
    fn default() -> Self {
        Self {
            started: None,
            running: BTreeSet::new(),
            waiting: Vec::new(),
            copies: BTreeMap::new(),
        }
    }
}

impl<C> Announcer<C> {
    /// The position up to which all notices are delivered.
    pub(super) fn delivered(&self) -> u64 {
        self.running.first().map_or(self.started.unwrap_or(0), |position| position - 1)
    }

    /// If a commit has too many notices to copy them in one call, copies the next ones. Returns
    /// whether none is left.
    pub(super) fn copy_slice(
        &mut self,
        logged: &Logged,
        slice: &mut Slice,
        config: &Config,
    ) -> bool {
        let notices = &logged.commit.notices;
        if notices.len() <= config.slice_rows {
            return true;
        }
        let copy = (self.copies.entry(logged.last)).or_insert_with(|| {
            Bulky::new(Vec::with_capacity(notices.len()), notices.len(), config)
        });
        while !slice.is_over()
            && let Some(notice) = notices.get(copy.len())
        {
            slice.spend_row(0);
            copy.push(notice.clone());
        }
        copy.len() == notices.len()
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
        let mut copies = core::mem::take(&mut self.announcer.copies);
        let due: Vec<_> = commits
            .filter(|logged| !logged.commit.notices.is_empty())
            .map(|logged| {
                let notices = match copies.get_mut(&logged.last) {
                    Some(copy) => core::mem::take(&mut **copy),
                    None => logged.commit.notices.clone(),
                };
                (logged.last, logged.commit.state.announcements, notices)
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
