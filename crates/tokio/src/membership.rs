//! Runs the state machine of `kvorum-gossip` in a task, on a UDP socket.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use kvorum_gossip::{
    ClusterTag, Config, Effect, Envelope, Event, Gossip, Incarnation, Input, Setup, State,
};
use tokio::net::UdpSocket;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::lock;

const MAX_UNREAD_EVENTS: usize = 4096;
const MAX_DATAGRAM_BYTES: usize = 1 << 16;
/// The number of queued datagrams that may delay a round, so that a flood cannot stop heartbeats.
const MAX_BACKLOG: usize = 256;
/// How long a member repeats that it has left, in case datagrams are lost.
const LEAVE_PERIOD: Duration = Duration::from_secs(1);

/// This process as a member of a cluster. It gossips until it is dropped.
#[derive(Debug)]
pub struct Membership {
    node: Arc<Node>,
    address: SocketAddr,
    events: broadcast::Receiver<Event<String, SocketAddr>>,
    task: JoinHandle<()>,
}

/// A member, as this one saw it at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name, which events call `id`.
    pub name: String,
    /// The address of its gossip socket.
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
}

/// Why a call of a [`Membership`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The address is taken, is not one of this machine, or is a wildcard.
    #[error("cannot gossip on {0}: {1}; choose another address")]
    Bind(SocketAddr, #[source] io::Error),
    /// The name or a setting is beyond its limits.
    #[error(transparent)]
    Invalid(#[from] kvorum_gossip::Error),
    /// The metadata is beyond its limits.
    #[error(transparent)]
    Metadata(#[from] kvorum_gossip::SetError),
    /// This many events were not read in time. The next call returns the oldest one that is left.
    #[error("{0} membership events were not read in time; list the members again")]
    MissedEvents(u64),
}

impl Membership {
    /// Listens on `address`, whose port may be 0, and starts to look for the cluster at `seeds`. It
    /// does not wait for them. Members with another `key` are ignored.
    ///
    /// # Errors
    /// Fails if the address cannot be used, or the name is too long.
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
    /// Also fails if `config` is not valid.
    pub async fn join_with(
        name: &str,
        address: SocketAddr,
        seeds: &[SocketAddr],
        key: [u8; 32],
        config: Config,
    ) -> Result<Self, MembershipError> {
        let cannot_bind = |error| MembershipError::Bind(address, error);
        if address.ip().is_unspecified() {
            return Err(cannot_bind(io::Error::other("other members cannot send to a wildcard")));
        }
        let socket = UdpSocket::bind(address).await.map_err(cannot_bind)?;
        let address = socket.local_addr().map_err(cannot_bind)?;
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let setup = Setup {
            // If the clock has gone back, the member hears of its old record and supersedes it.
            incarnation: Incarnation(since_epoch.as_millis() as u64),
            seeds: seeds.to_vec(),
            random_seed: RandomState::new().hash_one(name),
            ..Setup::new(name.to_owned(), address)
        };
        let (sender, events) = broadcast::channel(MAX_UNREAD_EVENTS);
        let node = Arc::new(Node {
            gossip: Mutex::new(Gossip::new(config, setup, Duration::ZERO)?),
            // The key alone tells clusters apart.
            envelope: Envelope::new(ClusterTag::from(0)).with_key(key),
            socket,
            started: Instant::now(),
            events: sender,
        });
        let task = tokio::spawn(Arc::clone(&node).run());
        Ok(Self { node, address, events, task })
    }

    /// The address that others can use as a seed.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// All known members in the order of their names, including this one and those that are down.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let gossip = lock(&self.node.gossip);
        let members = gossip.members().map(|member| Member {
            name: member.id().clone(),
            address: *member.address(),
            state: member.state(),
            metadata: member.metadata().map(|(key, value)| (key.into(), value.into())).collect(),
        });
        members.collect()
    }

    /// Publishes a value in this member's metadata.
    ///
    /// # Errors
    /// Fails beyond 64 keys of 128 bytes, with values of 512 bytes.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MembershipError> {
        lock(&self.node.gossip).set(key, value.as_ref())?;
        Ok(())
    }

    /// Removes a key from this member's metadata, and returns whether it was there.
    pub fn remove(&self, key: &str) -> bool {
        lock(&self.node.gossip).remove(key)
    }

    /// Waits for the next change of the members. It is safe to cancel.
    ///
    /// # Errors
    /// [`MembershipError::MissedEvents`].
    pub async fn next_event(&mut self) -> Result<Event<String, SocketAddr>, MembershipError> {
        self.events.recv().await.map_err(|error| match error {
            RecvError::Lagged(missed) => MembershipError::MissedEvents(missed),
            RecvError::Closed => unreachable!("the node holds the sender"),
        })
    }

    /// Leaves the cluster, which takes a second. The others see [`State::Left`] instead of a crash.
    pub async fn leave(mut self) {
        self.node.handle(Input::Leave);
        sleep(LEAVE_PERIOD).await;
        // The port is free once the task has ended.
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug)]
struct Node {
    gossip: Mutex<Gossip<String, SocketAddr>>,
    envelope: Envelope,
    socket: UdpSocket,
    started: Instant,
    events: broadcast::Sender<Event<String, SocketAddr>>,
}

impl Node {
    async fn run(self: Arc<Self>) {
        let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
        let _ = self.socket.writable().await;
        loop {
            let due = lock(&self.gossip).next_timeout().unwrap_or(Duration::MAX);
            let _ =
                timeout(due.saturating_sub(self.started.elapsed()), self.socket.readable()).await;
            // After a pause, the heartbeats that are queued must count before any timeout does.
            for _ in 0..MAX_BACKLOG {
                let Ok(length) = self.socket.try_recv(&mut buffer) else { break };
                if let Ok(message) = self.envelope.open(&buffer[..length]) {
                    self.handle(Input::Message(message));
                }
            }
            let mut effects = Vec::new();
            lock(&self.gossip).handle_timeout(self.started.elapsed(), &mut effects);
            self.execute(effects);
            // Under a flood, the socket is always readable.
            tokio::task::yield_now().await;
        }
    }

    fn handle(&self, input: Input<String, SocketAddr>) {
        let mut effects = Vec::new();
        lock(&self.gossip).handle(self.started.elapsed(), input, &mut effects);
        self.execute(effects);
    }

    fn execute(&self, effects: Vec<Effect<String, SocketAddr>>) {
        for effect in effects {
            match effect {
                // The protocol treats a failed send like any other lost message.
                Effect::Send { to, message } => {
                    let _ = self.socket.try_send_to(&self.envelope.seal(&message), to);
                }
                Effect::Event(event) => drop(self.events.send(event)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn join(name: &str, seeds: &[SocketAddr], key: u8) -> Membership {
        Membership::join(name, "127.0.0.1:0".parse().unwrap(), seeds, [key; 32]).await.unwrap()
    }

    async fn wait_for(observer: &mut Membership, name: &str, condition: fn(&Member) -> bool) {
        while !observer.members().iter().any(|member| member.name == name && condition(member)) {
            timeout(Duration::from_secs(3600), observer.next_event()).await.unwrap().unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn members_see_metadata_a_crash_a_restart_and_a_leave_but_no_stranger() {
        let mut a = join("a", &[], 1).await;
        let seeds = [a.address()];
        let _stranger = join("stranger", &seeds, 2).await;
        let mut b = join("b", &seeds, 1).await;
        let c = join("c", &seeds, 1).await;
        c.set("role", "cache").unwrap();
        wait_for(&mut b, "c", |member| member.get("role") == Some(b"cache")).await;
        assert!(c.remove("role"));
        wait_for(&mut b, "c", |member| member.metadata.is_empty()).await;

        // The port stays ours, so that no other program gets the datagrams.
        let _crashed = Arc::clone(&c.node);
        drop(c);
        wait_for(&mut a, "c", |member| member.state == State::Down).await;
        let c = join("c", &seeds, 1).await;
        wait_for(&mut a, "c", |member| member.state == State::Up).await;
        c.leave().await;
        wait_for(&mut a, "c", |member| member.state == State::Left).await;
        let names: Vec<_> = a.members().into_iter().map(|member| member.name).collect();
        assert_eq!(names, ["a", "b", "c"]);
    }

    #[tokio::test]
    async fn a_taken_port_or_a_wildcard_is_refused() {
        let a = join("a", &[], 1).await;
        for address in [a.address(), "0.0.0.0:0".parse().unwrap()] {
            let error = Membership::join("b", address, &[], [1; 32]).await.unwrap_err();
            assert!(matches!(error, MembershipError::Bind(..)), "{error}");
        }
    }
}
