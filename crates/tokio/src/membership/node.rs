//! Runs the state machine of `kvorum-gossip` on a UDP socket. The handles and tasks of a member
//! share one `Node`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kvorum_gossip::{Effect, Envelope, Event, Gossip, Input, Message, OpenError};
use tokio::net::UdpSocket;
use tokio::sync::{Notify, broadcast};
use tokio::time::{Instant, timeout};

use super::problems::{Problem, Problems};
use crate::lock;

const MAX_UNREAD_EVENTS: usize = 4096;
const MAX_DATAGRAM_BYTES: usize = 1 << 16;
/// The number of queued datagrams that may delay a round, so that a flood cannot stop heartbeats.
const MAX_BACKLOG: usize = 256;
/// The response to a datagram with another key, so that its sender can report that too. It is no
/// valid envelope, so it gets no response itself. It is shorter than any datagram that causes it,
/// so a forged sender address amplifies no traffic.
const WRONG_KEY: &[u8] = b"wrong key";

/// Whether the address in this member's record may still change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Advertised {
    /// The socket is on a wildcard, and all peers so far are on loopback. So is the address.
    Provisional,
    Final,
}

/// A method that holds several locks takes them in the order of these fields.
#[derive(Debug)]
pub(super) struct Node {
    /// The addresses of each seed, from its last successful lookup.
    seeds: Mutex<BTreeMap<String, Vec<SocketAddr>>>,
    advertised: Mutex<Advertised>,
    gossip: Mutex<Gossip<String, SocketAddr>>,
    problems: Mutex<Problems>,
    /// `None` once the member has left, which ends the waits of all handles.
    events: Mutex<Option<broadcast::Sender<Event<String, SocketAddr>>>>,
    /// Notified after any change of the members, including this one.
    pub(super) changed: Notify,
    envelope: Envelope,
    socket: UdpSocket,
    started: Instant,
}

impl Node {
    pub(super) fn new(
        gossip: Gossip<String, SocketAddr>,
        advertised: Advertised,
        envelope: Envelope,
        socket: UdpSocket,
    ) -> (Self, broadcast::Receiver<Event<String, SocketAddr>>) {
        let (sender, receiver) = broadcast::channel(MAX_UNREAD_EVENTS);
        let node = Self {
            seeds: Mutex::default(),
            advertised: Mutex::new(advertised),
            gossip: Mutex::new(gossip),
            problems: Mutex::default(),
            events: Mutex::new(Some(sender)),
            changed: Notify::new(),
            envelope,
            socket,
            started: Instant::now(),
        };
        (node, receiver)
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
        let _ = self.socket.writable().await;
        loop {
            let due = self.gossip().next_timeout().unwrap_or(Duration::MAX);
            let _ =
                timeout(due.saturating_sub(self.started.elapsed()), self.socket.readable()).await;
            // After a pause, the heartbeats that are queued must count before any timeout does.
            for _ in 0..MAX_BACKLOG {
                let Ok((length, sender)) = self.socket.try_recv_from(&mut buffer) else { break };
                self.on_datagram(&buffer[..length], sender);
            }
            let mut effects = Vec::new();
            self.gossip().handle_timeout(self.started.elapsed(), &mut effects);
            self.execute(effects);
            // Under a flood, the socket is always readable.
            tokio::task::yield_now().await;
        }
    }

    pub(super) fn gossip(&self) -> MutexGuard<'_, Gossip<String, SocketAddr>> {
        lock(&self.gossip)
    }

    pub(super) fn address(&self) -> SocketAddr {
        let gossip = self.gossip();
        *gossip.member(gossip.me()).expect("a node is a member of its own list").address()
    }

    /// Whether no other member is live.
    pub(super) fn is_alone(&self) -> bool {
        let gossip = self.gossip();
        !gossip.members().any(|member| member.id() != gossip.me() && member.state().is_live())
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let mut problems = lock(&self.problems).current(Instant::now());
        if self.is_alone() {
            let own = self.address();
            let seeds: BTreeSet<_> = lock(&self.seeds).values().flatten().copied().collect();
            for peer in seeds {
                if peer != own && problems.iter().all(|problem| problem.peer() != Some(peer)) {
                    problems.push(Problem::Silent { peer });
                }
            }
        }
        problems
    }

    pub(super) fn handle(&self, input: Input<String, SocketAddr>) {
        let mut effects = Vec::new();
        self.gossip().handle(self.started.elapsed(), input, &mut effects);
        self.execute(effects);
    }

    pub(super) fn on_seed_looked_up(&self, seed: &str, result: io::Result<Vec<SocketAddr>>) {
        let addresses = match result {
            Ok(addresses) => addresses,
            Err(error) => {
                self.report(Problem::Unresolved { seed: seed.into(), reason: error.to_string() });
                return;
            }
        };
        lock(&self.problems).remove(
            |problem| matches!(problem, Problem::Unresolved { seed: failed, .. } if failed == seed),
        );
        let mut seeds = lock(&self.seeds);
        seeds.insert(seed.to_owned(), addresses);
        self.gossip().set_seeds(seeds.values().flatten().copied().collect());
    }

    pub(super) fn stop(&self) {
        *lock(&self.events) = None;
        self.changed.notify_waiters();
    }

    pub(super) fn has_stopped(&self) -> bool {
        lock(&self.events).is_none()
    }

    fn on_datagram(&self, datagram: &[u8], sender: SocketAddr) {
        if datagram == WRONG_KEY {
            self.report(Problem::WrongKey { peer: sender });
            return;
        }
        match self.envelope.open(datagram) {
            Ok(message) => {
                lock(&self.problems)
                    .remove(|problem| *problem == Problem::WrongKey { peer: sender });
                // Only an authenticated message may influence the advertised address. If there is
                // no route to its sender, the response reports that.
                let _ = self.settle_address(message.address);
                self.handle(Input::Message(message));
            }
            Err(OpenError::NotAuthenticated) if datagram.len() > WRONG_KEY.len() => {
                self.report(Problem::WrongKey { peer: sender });
                let _ = self.socket.try_send_to(WRONG_KEY, sender);
            }
            // The datagram is not from a member of any cluster.
            Err(_) => {}
        }
    }

    fn execute(&self, effects: Vec<Effect<String, SocketAddr>>) {
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.on_sent(to, self.send(to, &message)),
                Effect::Event(event) => {
                    if let Some(events) = &*lock(&self.events) {
                        let _ = events.send(event);
                    }
                    self.changed.notify_waiters();
                }
            }
        }
    }

    fn send(&self, to: SocketAddr, message: &Message<String, SocketAddr>) -> io::Result<()> {
        self.settle_address(to)?;
        // A message that was composed with the provisional address would make another machine
        // respond to its own loopback. Drop it: the next round has the final address.
        if message.address == self.address() {
            self.socket.try_send_to(&self.envelope.seal(message), to)?;
        }
        Ok(())
    }

    /// The protocol treats a failed send like any other lost message, so it is only reported.
    fn on_sent(&self, to: SocketAddr, result: io::Result<()>) {
        match result {
            Ok(()) => lock(&self.problems).remove(
                |problem| matches!(problem, Problem::CannotSend { peer, .. } if *peer == to),
            ),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => self.report(Problem::CannotSend { peer: to, reason: error.to_string() }),
        }
    }

    /// Replaces a provisional address with one that `peer` can reach, if that is beyond loopback.
    fn settle_address(&self, peer: SocketAddr) -> io::Result<()> {
        let mut advertised = lock(&self.advertised);
        if *advertised == Advertised::Final || peer.ip().is_loopback() {
            return Ok(());
        }
        let mut address = source_towards(peer)?;
        if address.ip().is_loopback() || address.is_ipv4() != self.address().is_ipv4() {
            return Ok(());
        }
        address.set_port(self.socket.local_addr()?.port());
        self.gossip().set_address(address).expect("a socket address is within gossip's limit");
        *advertised = Advertised::Final;
        self.changed.notify_waiters();
        Ok(())
    }

    fn report(&self, problem: Problem) {
        if lock(&self.problems).note(problem.clone(), Instant::now()) {
            tracing::warn!("gossip: {problem}");
        }
    }
}

/// The address from which this machine sends to `peer`, with an arbitrary port. Connecting a UDP
/// socket only consults the routing table, so this neither sends nor blocks.
fn source_towards(peer: SocketAddr) -> io::Result<SocketAddr> {
    let wildcard: SocketAddr = match peer {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let probe = std::net::UdpSocket::bind(wildcard)?;
    probe.connect(peer)?;
    probe.local_addr()
}
