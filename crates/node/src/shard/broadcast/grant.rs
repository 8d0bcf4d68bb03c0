//! A receiver's record of the filter that it has given to one sender.

use core::time::Duration;
use std::collections::VecDeque;

use super::filter::TopicSet;
use super::format::{FilterState, FilterUpdate};
use super::stream::LATE_AFTER;
use crate::broadcast::Topic;

#[derive(Debug, Default)]
pub(super) struct Grant {
    topics: TopicSet,
    /// The version of the last change.
    pub(super) version: u64,
    /// The changes that the sender has yet to confirm, with their versions, oldest first.
    unconfirmed: VecDeque<(u64, Change)>,
    /// How often they were sent since the sender last confirmed any.
    pub(super) attempts: u32,
    pub(super) resend_at: Duration,
    bypass: Option<Bypass>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Whole,
    Added(Topic),
}

/// Subscriptions up to `version` were confirmed without this sender, from `since` on.
#[derive(Debug)]
struct Bypass {
    since: Duration,
    version: u64,
    topics: TopicSet,
}

/// The sender has left out a message this long ago, which may have had one of these topics.
#[derive(Debug)]
pub(super) struct Miss {
    pub(super) topics: Vec<Topic>,
    pub(super) ago: Duration,
}

impl Grant {
    pub(super) fn replace(&mut self, interest: &[Topic], version: u64) {
        self.topics = TopicSet::default();
        for topic in interest {
            self.topics.insert(*topic);
        }
        self.version = version;
        self.unconfirmed.push_back((version, Change::Whole));
    }

    /// Whether it lets no other topics through.
    pub(super) fn is_as_narrow_as(&self, interest: &[Topic]) -> bool {
        self.topics.iter().count() <= interest.len()
    }

    pub(super) fn add(&mut self, topics: &[Topic], version: u64) {
        for &topic in topics {
            if self.topics.insert(topic) {
                self.version = version;
                self.unconfirmed.push_back((version, Change::Added(topic)));
            }
        }
    }

    /// The version of the oldest change that the sender may lack.
    pub(super) fn oldest_unconfirmed(&self) -> Option<u64> {
        self.unconfirmed.front().map(|(version, _)| *version)
    }

    pub(super) fn is_late(&self) -> bool {
        self.attempts > LATE_AFTER
    }

    pub(super) fn update(&self) -> Option<FilterUpdate> {
        let &(version, _) = self.unconfirmed.back()?;
        let mut topics = Vec::new();
        for (_, change) in &self.unconfirmed {
            let Change::Added(topic) = change else {
                let topics = self.topics.iter().map(u32::from).collect();
                return Some(FilterUpdate { version, is_whole: true, topics });
            };
            topics.push(u32::from(*topic));
        }
        Some(FilterUpdate { version, is_whole: false, topics })
    }

    /// Notes that a subscription waits no longer.
    pub(super) fn on_subscribed(&mut self, topics: &[Topic], version: u64, now: Duration) {
        if self.oldest_unconfirmed().is_some_and(|oldest| oldest <= version) {
            let new = Bypass { since: now, version, topics: TopicSet::default() };
            let bypass = self.bypass.get_or_insert(new);
            bypass.version = version;
            for topic in topics {
                bypass.topics.insert(*topic);
            }
        }
    }

    /// Takes the sender's report.
    pub(super) fn confirm(&mut self, state: FilterState, now: Duration) -> Option<Miss> {
        while self.oldest_unconfirmed().is_some_and(|oldest| oldest <= state.version) {
            self.unconfirmed.pop_front();
            self.attempts = 0;
            self.resend_at = Duration::ZERO;
        }
        let bypass = self.bypass.as_ref()?;
        // The frame's delay only makes the message seem newer, so no loss is overlooked.
        let skipped_ago = state.skipped_ago_us.map(Duration::from_micros);
        let missed_ago = skipped_ago.filter(|ago| now.saturating_sub(*ago) >= bypass.since);
        let miss = missed_ago.map(|ago| Miss { topics: bypass.topics.iter().collect(), ago });
        if self.oldest_unconfirmed().is_none_or(|oldest| oldest > bypass.version) {
            self.bypass = None;
        }
        miss
    }
}
