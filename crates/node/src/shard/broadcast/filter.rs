//! A sender's copy of the topics that one receiver wants. Without a copy it sends everything, so it
//! may always drop it.

use core::time::Duration;

use super::format::{FilterState, FilterUpdate};
use crate::broadcast::Topic;

/// Each update delays a subscriber. After this many without a message left out, the filter goes.
const MAX_USELESS_UPDATES: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Filter {
    topics: Option<TopicSet>,
    version: u64,
    skipped_at: Option<Duration>,
    useless_updates: u32,
    /// Whether the receiver waits for [`Self::report`].
    pub(super) is_report_due: bool,
}

impl Filter {
    pub(super) fn is_in_use(&self) -> bool {
        self.topics.is_some()
    }

    pub(super) fn discard(&mut self) {
        self.topics = None;
    }

    /// Whether to send a message with these topics.
    pub(super) fn admits(&mut self, topics: &[Topic], now: Duration) -> bool {
        let Some(wanted) = &self.topics else { return true };
        if topics.is_empty() || topics.iter().any(|topic| wanted.contains(*topic)) {
            return true;
        }
        self.skipped_at = Some(now);
        self.useless_updates = 0;
        false
    }

    pub(super) fn update(&mut self, update: FilterUpdate) {
        // A late update could take away a topic that a subscriber has been promised since.
        if update.version <= self.version {
            return;
        }
        self.version = update.version;
        self.useless_updates += 1;
        if update.is_whole {
            self.topics = Some(TopicSet::default());
            self.useless_updates = 0;
        } else if self.useless_updates >= MAX_USELESS_UPDATES {
            self.discard();
        }
        if let Some(wanted) = &mut self.topics {
            for topic in update.topics {
                wanted.insert(topic as Topic);
            }
        }
    }

    pub(super) fn report(&mut self, now: Duration) -> Option<FilterState> {
        self.is_report_due = false;
        if self.version == 0 {
            return None;
        }
        Some(FilterState {
            version: self.version,
            is_in_use: self.is_in_use(),
            skipped_ago_us: self.skipped_at.map(|at| now.saturating_sub(at).as_micros() as u64),
        })
    }
}

/// A bit for each topic, up to the highest: at most 8 KiB.
#[derive(Debug, Default, PartialEq)]
pub(super) struct TopicSet(Vec<u64>);

impl TopicSet {
    fn contains(&self, topic: Topic) -> bool {
        self.0.get(usize::from(topic / 64)).is_some_and(|bits| bits >> (topic % 64) & 1 == 1)
    }

    /// Returns whether the topic is new.
    pub(super) fn insert(&mut self, topic: Topic) -> bool {
        let is_new = !self.contains(topic);
        let word = usize::from(topic / 64);
        self.0.resize(self.0.len().max(word + 1), 0);
        self.0[word] |= 1 << (topic % 64);
        is_new
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Topic> {
        let words = (0..).zip(&self.0).filter(|(_, bits)| **bits != 0);
        words.flat_map(|(word, _)| 64 * word..=64 * word + 63).filter(|topic| self.contains(*topic))
    }
}
