//! The topics of channels and patterns, by which other nodes choose what to send to this one.
//! They are part of the peer protocol.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use crc::{CRC_16_IBM_3740, Crc};
use kvorum_node::broadcast::Topic;
use kvorum_redis_leader::messages::Kind;

use super::{Channels, lock};

/// StackExchange.Redis does not connect without this subscription, so it needs neither a right nor
/// other nodes.
pub(crate) const NEW_PRIMARY: &[u8] = b"__Booksleeve_MasterChanged";
/// A pattern stands for all channels with its longest literal prefix of one of these lengths.
const PREFIX_LENGTHS: [usize; 4] = [0, 4, 8, 16];

fn hash(kind: Kind, name: &[u8]) -> Topic {
    static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_IBM_3740);
    CRC.checksum(name).wrapping_add(kind as Topic)
}

fn prefixes(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    PREFIX_LENGTHS.into_iter().filter_map(|length| name.get(..length))
}

pub(super) fn of_subscription(kind: Kind, name: &[u8]) -> Topic {
    if kind != Kind::Pattern {
        return hash(kind, name);
    }
    let literal = name.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
    hash(kind, prefixes(literal).last().unwrap_or_default())
}

/// The topics of all subscriptions that could match a channel.
pub(super) fn of_message(kind: Kind, channel: &[u8]) -> Vec<Topic> {
    let mut topics = vec![hash(kind, channel)];
    if kind == Kind::Channel {
        topics.extend(prefixes(channel).map(|prefix| hash(Kind::Pattern, prefix)));
    }
    topics
}

/// The topics of this node's subscriptions, and of those that are about to begin.
pub(super) struct Interest(BTreeMap<Topic, Usage>);

#[derive(Default)]
struct Usage {
    users: usize,
    /// Whether the live nodes are known to send it.
    is_in_force: bool,
}

impl Default for Interest {
    fn default() -> Self {
        let always = Usage { users: 1, is_in_force: true };
        Self([(hash(Kind::Channel, NEW_PRIMARY), always)].into())
    }
}

impl Interest {
    pub(super) fn topics(&self) -> Vec<Topic> {
        self.0.keys().copied().collect()
    }

    /// Returns whether the topic is in force.
    pub(super) fn add(&mut self, topic: Topic) -> bool {
        let usage = self.0.entry(topic).or_default();
        usage.users += 1;
        usage.is_in_force
    }

    pub(super) fn remove(&mut self, topic: Topic) {
        if let Entry::Occupied(mut usage) = self.0.entry(topic) {
            usage.get_mut().users -= 1;
            if usage.get().users == 0 {
                usage.remove();
            }
        }
    }
}

/// Keeps the topics of a subscription in the interest until it has begun. Otherwise a filter that
/// is given out meanwhile would lack them.
pub(crate) struct Claim {
    channels: Arc<Channels>,
    topics: Vec<Topic>,
    /// Those that were not in force when it was made.
    pub(crate) missing: Vec<Topic>,
}

impl Claim {
    pub(crate) fn new(channels: &Arc<Channels>, kind: Kind, names: &[Bytes]) -> Self {
        let topics: Vec<_> = names.iter().map(|name| of_subscription(kind, name)).collect();
        let interest = &mut lock(&channels.state).interest;
        let missing = topics.iter().copied().filter(|topic| !interest.add(*topic)).collect();
        Self { channels: Arc::clone(channels), topics, missing }
    }

    pub(crate) fn set_in_force(&self) {
        let interest = &mut lock(&self.channels.state).interest;
        for topic in &self.missing {
            interest.0.get_mut(topic).expect("a claim keeps its topics").is_in_force = true;
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let interest = &mut lock(&self.channels.state).interest;
        for topic in &self.topics {
            interest.remove(*topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_the_topic_of_every_pattern_that_matches_it() {
        let channel = "socket.io#/chat#room-17#";
        let topics = of_message(Kind::Channel, channel.as_bytes());
        let has = |kind, name: &str| topics.contains(&of_subscription(kind, name.as_bytes()));
        for (at, letter) in channel.char_indices() {
            for wildcard in ["*".into(), "?".into(), format!("[{letter}]"), format!("\\{letter}")] {
                let pattern = [&channel[..at], &wildcard, &channel[at + 1..]].concat();
                assert!(has(Kind::Pattern, &pattern), "{pattern}");
            }
        }
        assert!(has(Kind::Channel, channel) && has(Kind::Pattern, channel));
        assert!(!has(Kind::Shard, channel) && !has(Kind::Pattern, "celery*"));
    }

    #[test]
    fn the_hash_is_the_same_in_all_versions() {
        assert_eq!(of_message(Kind::Shard, b"123456789"), [0x29b3]);
    }
}
