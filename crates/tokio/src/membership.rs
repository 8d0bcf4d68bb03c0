//! The handle of a member of a cluster. `builder` starts one, `node` runs the state machine of
//! `kvorum-gossip` on a UDP socket, and `names` looks up the seeds.

mod builder;
mod names;
mod node;
mod problems;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_gossip::{Config, Event, Input, State};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub use self::builder::MembershipBuilder;
use self::node::Node;
pub use self::problems::Problem;
use crate::lock;

/// How long a member repeats that it has left, in case datagrams are lost.
const LEAVE_PERIOD: Duration = Duration::from_secs(1);

/// This process as a member of a cluster. Clone it to share it between tasks. It gossips until the
/// last clone is dropped.
#[derive(Debug)]
pub struct Membership {
    node: Arc<Node>,
    events: broadcast::Receiver<Event<String, SocketAddr>>,
    /// Dropping the set aborts the tasks.
    tasks: Arc<Mutex<JoinSet<()>>>,
}

/// A member, as this one saw it at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name, which events call `id`.
    pub name: String,
    /// The address that it advertises for gossip.
    pub address: SocketAddr,
    /// Whether it is up.
    pub state: State,
    /// What it has published with [`Membership::set`].
    pub metadata: BTreeMap<String, Vec<u8>>,
}

impl Member {
    /// One value of its metadata.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.metadata.get(key).map(Vec::as_slice)
    }

    /// Like [`get`](Self::get), as text. Also `None` if the value is not UTF-8.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<&str> {
        str::from_utf8(self.get(key)?).ok()
    }
}

/// Why a call of a [`Membership`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The address is taken, or is not one of this machine.
    #[error("cannot gossip on {0}: {1}; choose another address")]
    Bind(SocketAddr, #[source] io::Error),
    /// An address is malformed, or this member's own does not resolve.
    #[error("cannot use the address `{0}`: {1}; write it as HOST:PORT, such as db1.example:7946")]
    Address(String, #[source] io::Error),
    /// The name or a setting is beyond its limits.
    #[error(transparent)]
    Invalid(#[from] kvorum_gossip::Error),
    /// The metadata is beyond its limits.
    #[error(transparent)]
    Metadata(#[from] kvorum_gossip::SetError),
    /// This many events were not read in time. The next call returns the oldest one that is left.
    #[error("{0} membership events were not read in time; list the members again")]
    MissedEvents(u64),
    /// The condition of [`Membership::wait_until`] did not hold in time. The problems may be why.
    #[error("the members did not meet the condition in time{}", problems::list(.0))]
    TimedOut(Vec<Problem>),
    /// A clone of this handle has left the cluster.
    #[error("this member has left the cluster; join it again")]
    Left,
}

impl Membership {
    /// Prepares a member with a name of its own, and the key that all members share.
    pub fn builder(name: impl Into<String>, key: [u8; 32]) -> MembershipBuilder {
        MembershipBuilder::new(name.into(), key)
    }

    /// A short form of [`builder`](Self::builder), for a member that has only IP addresses.
    ///
    /// # Errors
    /// As for [`MembershipBuilder::join`].
    pub async fn join(
        name: &str,
        address: SocketAddr,
        seeds: &[SocketAddr],
        key: [u8; 32],
    ) -> Result<Self, MembershipError> {
        Self::join_with(name, address, seeds, key, Config::default()).await
    }

    /// Like [`join`](Self::join), with other periods and limits.
    ///
    /// # Errors
    /// As for [`MembershipBuilder::join`].
    pub async fn join_with(
        name: &str,
        address: SocketAddr,
        seeds: &[SocketAddr],
        key: [u8; 32],
        config: Config,
    ) -> Result<Self, MembershipError> {
        Self::builder(name, key).bind(address).seeds(seeds).config(config).join().await
    }

    /// The address that this member advertises, and that others can use as a seed. On a wildcard,
    /// it is a loopback address until the member knows of a peer on another machine.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    /// All known members in the order of their names, including this one and those that are down.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.node.gossip().members().map(snapshot).collect()
    }

    /// The member with this name, if it is known.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Member> {
        self.node.gossip().member(&name.to_owned()).map(snapshot)
    }

    /// What has recently kept this member from reaching others, such as a wrong key. Except for
    /// a silent seed, each new problem is also logged as a warning of the crate `tracing`.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        self.node.problems()
    }

    /// Publishes a value in this member's metadata.
    ///
    /// # Errors
    /// Fails beyond 64 keys of 128 bytes, with values of 512 bytes.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MembershipError> {
        self.node.gossip().set(key, value)?;
        self.node.changed.notify_waiters();
        Ok(())
    }

    /// Removes a key from this member's metadata, and returns whether it was there.
    pub fn remove(&self, key: &str) -> bool {
        let was_there = self.node.gossip().remove(key);
        self.node.changed.notify_waiters();
        was_there
    }

    /// Waits until the [`members`](Self::members) meet a condition, and returns them. It takes no
    /// events away from [`next_event`](Self::next_event), and is safe to cancel.
    ///
    /// # Errors
    /// [`MembershipError::TimedOut`] after `limit`, and [`MembershipError::Left`].
    pub async fn wait_until(
        &self,
        limit: Duration,
        mut condition: impl FnMut(&[Member]) -> bool,
    ) -> Result<Vec<Member>, MembershipError> {
        let waiting = async {
            loop {
                // Subscribe first, so that a change during the check is not missed.
                let changed = self.node.changed.notified();
                let has_stopped = self.node.has_stopped();
                let members = self.members();
                if condition(&members) {
                    return Ok(members);
                }
                if has_stopped {
                    return Err(MembershipError::Left);
                }
                changed.await;
            }
        };
        match timeout(limit, waiting).await {
            Ok(result) => result,
            Err(_) => Err(MembershipError::TimedOut(self.problems())),
        }
    }

    /// Waits for the next change of the members. Each clone gets all events from its creation on.
    /// It is safe to cancel.
    ///
    /// # Errors
    /// [`MembershipError::MissedEvents`], and [`MembershipError::Left`].
    pub async fn next_event(&mut self) -> Result<Event<String, SocketAddr>, MembershipError> {
        self.events.recv().await.map_err(|error| match error {
            RecvError::Lagged(missed) => MembershipError::MissedEvents(missed),
            RecvError::Closed => MembershipError::Left,
        })
    }

    /// Leaves the cluster, which takes a second. The others see [`State::Left`] instead of a crash.
    /// This ends the member for all clones. Its port is free once they are dropped.
    pub async fn leave(self) {
        self.node.handle(Input::Leave);
        sleep(LEAVE_PERIOD).await;
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        self.node.stop();
        // The tasks share the socket, so wait until they have ended.
        tasks.shutdown().await;
    }
}

impl Clone for Membership {
    fn clone(&self) -> Self {
        Self {
            node: Arc::clone(&self.node),
            events: self.events.resubscribe(),
            tasks: Arc::clone(&self.tasks),
        }
    }
}

fn snapshot(member: kvorum_gossip::Member<'_, String, SocketAddr>) -> Member {
    Member {
        name: member.id().clone(),
        address: *member.address(),
        state: member.state(),
        metadata: member.metadata().map(|(key, value)| (key.into(), value.into())).collect(),
    }
}
