//! The oracle for broadcasts and announcements. Each message tells its place among those of its
//! shard or journal, so it can be checked as it arrives.

pub(crate) mod subscriptions;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};

use crate::environment::event::HostIndex;
use crate::verdict::watch::Place;
use subscriptions::{Article, Subscriptions};

/// A message. Ids are unique within a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Post {
    /// The id of the first message of its shard or journal.
    stream: u64,
    number: u64,
    pub(crate) id: u64,
}

#[derive(Default)]
pub(crate) struct Messages {
    pub(crate) violations: Vec<String>,
    pub(crate) subscriptions: Subscriptions,
    last_id: u64,
    /// The ids of the messages that were acknowledged or received, by stream and number.
    known: BTreeMap<(u64, u64), u64>,
    known_ids: BTreeSet<u64>,
    /// By stream: the id and the time of each broadcast.
    broadcasts: BTreeMap<u64, Vec<(u64, Duration)>>,
    rejected: BTreeSet<u64>,
    /// The last broadcast of each running shard.
    senders: BTreeMap<Place, Post>,
    inboxes: BTreeMap<HostIndex, Inbox>,
}

/// What one process has heard.
#[derive(Default)]
struct Inbox {
    /// The ids of its messages.
    heard: BTreeSet<u64>,
    /// The expected number in each stream.
    next: BTreeMap<u64, u64>,
    /// The streams with a message since the last loss signal.
    unbroken: BTreeSet<u64>,
    /// It has no subscribers from this time or earlier.
    lost_until: Duration,
    /// The ids of the announcements from before a loss that it may still get, in any order.
    outdated: BTreeSet<u64>,
    /// The first announcement since the last loss signal that came out of order, with ranges.
    disorder: Option<String>,
}

impl Post {
    pub(super) fn after(last: Option<Self>, id: u64) -> Self {
        last.map_or(Self { stream: id, number: 0, id }, |last| Self {
            number: last.number + 1,
            id,
            ..last
        })
    }

    pub(crate) fn encode(self) -> Bytes {
        [self.stream, self.number, self.id].map(u64::to_be_bytes).concat().into()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Self {
        Self { stream: bytes.get_u64(), number: bytes.get_u64(), id: bytes.get_u64() }
    }
}

impl Messages {
    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn start_process(&mut self, host: HostIndex, now: Duration) {
        self.subscriptions.start_process(host);
        self.senders.retain(|place, _| place.host != host);
        self.inboxes.insert(host, Inbox { lost_until: now, ..Inbox::default() });
    }

    pub(crate) fn next_broadcast(&mut self, from: Place, now: Duration) -> Post {
        let post = Post::after(self.senders.get(&from).copied(), self.next_id());
        self.senders.insert(from, post);
        self.broadcasts.entry(post.stream).or_default().push((post.id, now));
        post
    }

    pub(crate) fn reject(&mut self, id: u64) {
        self.rejected.insert(id);
        self.subscriptions.reject(id);
    }

    /// Takes a message that must be committed. If it is not, a later one claims its number.
    pub(super) fn observe(&mut self, post: Post) {
        let is_new = self.known_ids.insert(post.id);
        let earlier = self.known.insert((post.stream, post.number), post.id);
        if earlier != (!is_new).then_some(post.id) || self.rejected.contains(&post.id) {
            self.violations.push(format!("{post:?} was rejected, or shares its id or number"));
        }
    }

    /// Whether only [`Self::allow_outdated`] makes a message acceptable.
    pub(crate) fn is_outdated_and_out_of_order(&self, host: HostIndex, post: Post) -> bool {
        let Some(inbox) = self.inboxes.get(&host) else { return false };
        if !inbox.outdated.contains(&post.id) {
            return false;
        }
        let stream = self.known.range((post.stream, 0)..=(post.stream, u64::MAX));
        let last_heard = stream.rev().find(|(_, id)| inbox.heard.contains(id));
        last_heard.is_some_and(|((_, number), _)| number + 1 != post.number)
    }

    /// With ranges, an announcement can overtake those of a leader that has stopped waiting for
    /// this node. That leader then owes it a loss signal.
    pub(crate) fn receive(&mut self, host: HostIndex, post: Post, has_ranges: bool) {
        self.observe(post);
        self.check_skipped(host, post.stream, post.number);
        let inbox = self.inboxes.entry(host).or_default();
        if !inbox.heard.insert(post.id) {
            return self.violations.push(format!("n{host} gets {post:?} twice"));
        }
        if inbox.outdated.remove(&post.id) {
            return;
        }
        let expected = inbox.next.insert(post.stream, post.number + 1).unwrap_or(0);
        let is_broadcast = self.broadcasts.contains_key(&post.stream);
        let may_skip = inbox.unbroken.insert(post.stream) || is_broadcast;
        if post.number < expected || post.number > expected && !may_skip {
            let account = format!("n{host} gets {post:?} instead of number {expected}");
            if has_ranges && !is_broadcast {
                inbox.disorder.get_or_insert(account);
            } else {
                self.violations.push(account);
            }
        }
    }

    pub(crate) fn receive_article(&mut self, host: HostIndex, article: Article) {
        if let Some(id) = self.subscriptions.receive(host, article) {
            self.violations.push(format!("n{host} gets {article:?} before article {id}"));
        }
    }

    pub(crate) fn signal_loss(&mut self, host: HostIndex, until: Duration) {
        let inbox = self.inboxes.entry(host).or_default();
        inbox.lost_until = inbox.lost_until.max(until);
        inbox.unbroken.clear();
        inbox.disorder = None;
        self.subscriptions.signal_loss(host, None, until);
    }

    /// With ranges, any journal may announce the next message of a stream. A new leader repeats
    /// only those of its own journal. So a process that has just lost all subscribers can get the
    /// earlier messages with gaps, or late, though each at most once.
    pub(crate) fn allow_outdated(&mut self, host: HostIndex) {
        let inbox = self.inboxes.entry(host).or_default();
        let announced =
            self.known.iter().filter(|((stream, _), _)| !self.broadcasts.contains_key(stream));
        inbox.outdated =
            announced.map(|(_, id)| *id).filter(|id| !inbox.heard.contains(id)).collect();
    }

    /// Checks that no running shard owes a node a broadcast or a loss signal.
    pub(crate) fn expect_settled(&mut self, host: HostIndex) {
        if let Some(id) = self.subscriptions.owed_to(host) {
            self.violations.push(format!("n{host} silently misses article {id}"));
        }
        self.violations.extend(self.inboxes.get_mut(&host).and_then(|inbox| inbox.disorder.take()));
        for last in self.senders.clone().into_values() {
            self.check_skipped(host, last.stream, last.number + 1);
        }
    }

    /// Checks that a node has missed nothing, with or without a signal.
    pub(crate) fn expect_all(&mut self, host: HostIndex) {
        if self.inboxes[&host].heard.len() < self.known.len() {
            self.violations.push(format!("n{host} has missed a message"));
        }
    }

    /// Checks that a loss signal covers the broadcasts before number `end` that have not arrived.
    fn check_skipped(&mut self, host: HostIndex, stream: u64, end: u64) {
        let Some(sent) = self.broadcasts.get(&stream) else { return };
        let inbox = &self.inboxes[&host];
        let mut skipped = (inbox.next.get(&stream).copied().unwrap_or(0)..end)
            .map(|number| sent[number as usize]);
        if let Some((id, at)) =
            skipped.find(|(id, at)| *at > inbox.lost_until && !self.rejected.contains(id))
        {
            self.violations.push(format!("n{host} silently misses broadcast {id} of {at:?}"));
        }
    }
}
