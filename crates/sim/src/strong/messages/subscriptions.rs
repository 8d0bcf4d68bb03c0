//! The oracle for filters: what is published after a subscription's reply reaches it in order,
//! unless a loss signal ends the subscription first.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kvorum_node::broadcast::Topic;

use crate::environment::event::HostIndex;
use crate::verdict::watch::Place;

/// A single unwanted article earns its sender a filter.
const ARTICLE_BYTES: usize = 4096;

/// A message with a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Article {
    pub(crate) topic: Topic,
    pub(crate) id: u64,
}

impl Article {
    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = [&self.topic.to_be_bytes()[..], &self.id.to_be_bytes()].concat();
        bytes.resize(ARTICLE_BYTES, 0);
        bytes.into()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() != ARTICLE_BYTES {
            return None;
        }
        Some(Self { topic: bytes.get_u16(), id: bytes.get_u64() })
    }
}

#[derive(Default)]
pub(crate) struct Subscriptions(BTreeMap<(HostIndex, Topic), Subscription>);

struct Subscription {
    request: u64,
    confirmed_at: Option<Duration>,
    /// The ids of the articles that have yet to arrive, with their senders.
    owed: BTreeMap<u64, Place>,
}

impl Subscriptions {
    pub(crate) fn begin(&mut self, host: HostIndex, topic: Topic, request: u64) {
        let subscription = Subscription { request, confirmed_at: None, owed: BTreeMap::new() };
        self.0.insert((host, topic), subscription);
    }

    pub(crate) fn confirm(&mut self, request: u64, now: Duration) {
        if let Some(subscription) = self.0.values_mut().find(|known| known.request == request) {
            subscription.confirmed_at = Some(now);
        }
    }

    pub(crate) fn end(&mut self, host: HostIndex, topic: Topic) {
        self.0.remove(&(host, topic));
    }

    pub(crate) fn publish(&mut self, from: Place, article: Article) {
        for ((_, topic), subscription) in &mut self.0 {
            if *topic == article.topic && subscription.confirmed_at.is_some() {
                subscription.owed.insert(article.id, from);
            }
        }
    }

    pub(super) fn reject(&mut self, id: u64) {
        for subscription in self.0.values_mut() {
            subscription.owed.remove(&id);
        }
    }

    pub(super) fn start_process(&mut self, host: HostIndex) {
        self.0.retain(|(owner, _), subscription| {
            subscription.owed.retain(|_, from| from.host != host);
            *owner != host
        });
    }

    pub(crate) fn signal_loss(&mut self, host: HostIndex, only: Option<&[Topic]>, until: Duration) {
        self.0.retain(|(owner, topic), subscription| {
            *owner != host
                || only.is_some_and(|topics| !topics.contains(topic))
                || subscription.confirmed_at.is_none_or(|at| at > until)
        });
    }

    /// Returns an earlier article of the same sender that has not arrived.
    pub(super) fn receive(&mut self, host: HostIndex, article: Article) -> Option<u64> {
        let owed = &mut self.0.get_mut(&(host, article.topic))?.owed;
        let sender = owed.remove(&article.id)?;
        owed.extract_if(..article.id, |_, from| *from == sender).last().map(|(id, _)| id)
    }

    /// Any article that has not arrived.
    pub(super) fn owed_to(&self, host: HostIndex) -> Option<u64> {
        let mut own = self.0.range((host, 0)..=(host, Topic::MAX));
        own.find_map(|(_, subscription)| subscription.owed.keys().next().copied())
    }
}
