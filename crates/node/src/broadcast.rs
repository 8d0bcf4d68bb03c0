//! Opaque messages for all live nodes, such as those of Redis's pub/sub. They need no disk and no
//! leader. A node gets each at most once, and in the order of the shard or journal that sent it.

use core::fmt::Debug;
use core::panic::RefUnwindSafe;
use core::time::Duration;

use bytes::Bytes;

/// A class of messages, such as a hash of their channel.
pub type Topic = u16;

/// The subscribers of a node. Its first shard calls this within a step, so it must be quick.
pub trait Audience: Debug + Send + Sync + RefUnwindSafe {
    /// Hands over messages, and returns the number of receivers of each.
    fn deliver(&self, messages: &[Bytes]) -> Vec<u64>;

    /// This node's answer to [`Broadcast::Ask`].
    fn answer(&self, question: &Bytes) -> Bytes;

    /// Those who were already subscribed this long ago may have missed a message.
    fn lost(&self, ago: Duration);

    /// The same for the subscribers of these topics only, which are in ascending order.
    fn lost_topics(&self, _topics: &[Topic], ago: Duration) {
        self.lost(ago);
    }

    /// The topics that may have a subscriber, which lets senders leave out other messages. Each new
    /// one needs a [`Broadcast::Subscribe`]. With `None`, as by default, this node gets everything.
    fn interest(&self) -> Option<Vec<Topic>> {
        None
    }

    /// A message goes to the nodes that are interested in any of these topics, or to all if there
    /// is none. Any shard calls this, and all nodes must give the same result.
    fn topics(&self, _message: &Bytes) -> Vec<Topic> {
        Vec::new()
    }
}

/// A request to all live nodes. It has no keyspace and no timeout, but waits about a second for a
/// node that does not respond. If it fails, nothing was sent. It and each answer travel whole, so
/// keep them to a few MiB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Broadcast {
    /// Delivers messages. Without any, it only waits until the live nodes know this process.
    Publish(Vec<Bytes>),
    /// Asks a question.
    Ask(Bytes),
    /// Waits until the live nodes send these topics to this one. They must be in its
    /// [interest](Audience::interest) already, and the request must go to its first shard.
    Subscribe(Vec<Topic>),
}

/// A rule of broadcasts that a simulation switches off.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BroadcastMutant {
    /// A frame is sent only once.
    NoResend,
    /// Known numbers are delivered again.
    NoDedupe,
    /// Missing numbers are not reported.
    GapIgnored,
    /// A subscription waits for no sender.
    SubscribeAtOnce,
    /// What a sender has left out under an outdated filter is not reported.
    StaleFilterIgnored,
    /// A late peer still gets the messages of a range, which those of others may have overtaken.
    RangesOvertake,
}
