//! A cluster member on a UDP socket, which prints its member list whenever that changes.
//!
//! Run one command in each of three terminals. Stop a member with Ctrl-C and start it again.
//!
//! ```text
//! cargo run -p kvorum-gossip --example udp_members -- a 7101
//! cargo run -p kvorum-gossip --example udp_members -- b 7102 7101 role=cache
//! cargo run -p kvorum-gossip --example udp_members -- c 7103 7101
//! ```
//!
//! A bare port means 127.0.0.1. To span machines, give `IP:PORT`, and set `GOSSIP_SECRET` to the
//! same long random string on all of them.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the example supplies the socket and the clock that the crate leaves out"
)]

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::ExitCode;
use std::time::{Instant, SystemTime};

use kvorum_gossip::{
    ClusterTag, Config, Effect, Envelope, Event, Gossip, Incarnation, Input, Setup,
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: udp_members NAME [IP:]PORT [[IP:]SEED_PORT...] [KEY=VALUE...]";
/// The size limit of a datagram in both directions. It fits the smallest MTU of IPv6.
const DATAGRAM_BYTES: usize = 1200;
/// The number of queued datagrams that may delay a round, so that a flood cannot stop heartbeats.
const MAX_BACKLOG: usize = 256;

fn main() -> ExitCode {
    let Err(error) = run();
    eprintln!("{error}");
    ExitCode::FAILURE
}

fn run() -> Result<std::convert::Infallible> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, rest @ ..] = &arguments[..] else { return Err(USAGE.into()) };
    let address = parse_address(address)?;
    let seeds = rest.iter().filter(|it| !it.contains('=')).map(|it| parse_address(it));
    let seeds = seeds.collect::<Result<_>>()?;
    let secret = std::env::var("GOSSIP_SECRET").unwrap_or_default();
    if secret.is_empty() && !address.ip().is_loopback() {
        return Err(format!("other machines may reach {address}: set GOSSIP_SECRET").into());
    }
    let socket = UdpSocket::bind(address)
        .map_err(|error| format!("cannot listen on {address}: {error}; choose another address"))?;
    let mut node = Node::new(name, socket, seeds, &secret)?;
    for (key, value) in rest.iter().filter_map(|it| it.split_once('=')) {
        node.gossip.set(key, value.as_bytes())?;
    }
    let mut shown = String::new();
    loop {
        node.run_round()?;
        let list = node.member_list();
        if list != shown {
            writeln!(io::stdout(), "after {:.1?}:\n{list}", node.start.elapsed())?;
            shown = list;
        }
    }
}

fn parse_address(text: &str) -> Result<SocketAddr> {
    let loopback = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    match text.parse().map(loopback).or_else(|_| text.parse::<SocketAddr>()) {
        Ok(address) if !address.ip().is_unspecified() => Ok(address),
        _ => Err(format!("`{text}` is not a port or the IP:PORT of one host\n{USAGE}").into()),
    }
}

/// The state machine with a socket and a clock.
struct Node {
    gossip: Gossip<String, SocketAddr>,
    envelope: Envelope,
    socket: UdpSocket,
    start: Instant,
    buffer: Vec<u8>,
    /// The number of datagrams that were not messages of this cluster.
    dropped: u64,
}

impl Node {
    fn new(name: &str, socket: UdpSocket, seeds: Vec<SocketAddr>, secret: &str) -> Result<Self> {
        let start = Instant::now();
        let setup = Setup {
            // The wall clock stands in for a counter on disk. If it has gone back, the node hears
            // of its old record and supersedes it.
            incarnation: Incarnation(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?),
            seeds,
            random_seed: RandomState::new().hash_one(name),
            ..Setup::new(name.to_owned(), socket.local_addr()?)
        };
        let config = Config { message_bytes: DATAGRAM_BYTES, ..Config::default() };
        let tag = ClusterTag::new(b"udp-members").ok_or("the cluster tag is too long")?;
        let key = blake3::derive_key("kvorum-gossip example udp_members", secret.as_bytes());
        Ok(Self {
            gossip: Gossip::new(config, setup, start.elapsed())?,
            envelope: Envelope::new(tag).with_key(key),
            socket,
            start,
            // Room for any datagram, because Windows reports a truncated one as an error.
            buffer: vec![0; 1 << 16],
            dropped: 0,
        })
    }

    /// Receives until the next round is due, and runs it.
    fn run_round(&mut self) -> io::Result<()> {
        let due = self.gossip.next_timeout().unwrap_or_default();
        self.socket.set_nonblocking(false)?;
        while let Some(wait) = due.checked_sub(self.start.elapsed()).filter(|it| !it.is_zero()) {
            self.socket.set_read_timeout(Some(wait))?;
            self.receive()?;
        }
        // After a pause, the heartbeats that are queued must count before any timeout does.
        self.socket.set_nonblocking(true)?;
        for _ in 0..MAX_BACKLOG {
            if !self.receive()? {
                break;
            }
        }
        let mut effects = Vec::new();
        self.gossip.handle_timeout(self.start.elapsed(), &mut effects);
        self.execute(effects);
        Ok(())
    }

    /// Handles one datagram, and returns whether more may be queued.
    fn receive(&mut self) -> io::Result<bool> {
        let (len, from) = match self.socket.recv_from(&mut self.buffer) {
            Ok(received) => received,
            Err(error) => {
                return match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut => Ok(false),
                    // Windows reports a reset after a datagram was sent to a closed port.
                    ErrorKind::Interrupted | ErrorKind::ConnectionReset => Ok(true),
                    _ => Err(error),
                };
            }
        };
        if len > DATAGRAM_BYTES {
            self.drop_datagram(from, "it is too long");
            return Ok(true);
        }
        match self.envelope.open(&self.buffer[..len]) {
            Ok(message) => {
                let mut effects = Vec::new();
                self.gossip.handle(self.start.elapsed(), Input::Message(message), &mut effects);
                self.execute(effects);
            }
            Err(error) => self.drop_datagram(from, error),
        }
        Ok(true)
    }

    /// Logs ever more rarely, so that garbage cannot fill the terminal.
    fn drop_datagram(&mut self, from: SocketAddr, reason: impl std::fmt::Display) {
        self.dropped += 1;
        if self.dropped.is_power_of_two() {
            eprintln!("dropped a datagram from {from} ({} so far): {reason}", self.dropped);
        }
    }

    fn execute(&self, effects: Vec<Effect<String, SocketAddr>>) {
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    let datagram = self.envelope.seal(&message);
                    assert!(datagram.len() <= DATAGRAM_BYTES, "a message fits `message_bytes`");
                    // The protocol treats a failed send like any other lost message.
                    let _ = self.socket.send_to(&datagram, to);
                }
                Effect::Event(Event::Superseded { .. }) => {
                    eprintln!("another process has or had the name {}", self.gossip.me());
                }
                Effect::Event(_) => {}
            }
        }
    }

    /// One line for each member. Text from the network is escaped.
    fn member_list(&self) -> String {
        let mut list = String::new();
        for member in self.gossip.members() {
            let name = member.id().escape_debug().to_string();
            let (address, state) = (member.address(), member.state());
            list += &format!("  {name:8} {address:21} {state:11} #{}", member.incarnation());
            let mut metadata: Vec<_> = member.metadata().collect();
            metadata.sort_unstable();
            for (key, value) in metadata {
                list += &format!(" {}={}", key.escape_debug(), value.escape_ascii());
            }
            list.push('\n');
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvorum_gossip::State;

    use super::*;

    fn bind() -> UdpSocket {
        UdpSocket::bind(parse_address("0").unwrap()).unwrap()
    }

    /// Runs rounds until `condition` holds on every node.
    fn run_until(nodes: &mut [Node], what: &str, condition: impl Fn(&Node) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(120);
        while !nodes.iter().all(&condition) {
            assert!(Instant::now() < deadline, "timed out before {what}");
            nodes.iter_mut().for_each(|node| node.run_round().unwrap());
        }
    }

    fn states(node: &Node) -> Vec<State> {
        node.gossip.members().map(|member| member.state()).collect()
    }

    #[test]
    fn three_members_see_a_join_a_crash_and_a_restart_despite_garbage() {
        // The test keeps the sockets open, so that no other process gets the crashed node's port.
        let sockets = [bind(), bind(), bind()];
        let addresses = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
        let start = |name, index: usize| {
            Node::new(name, sockets[index].try_clone().unwrap(), vec![addresses[0]], "").unwrap()
        };
        let mut nodes = vec![start("a", 0), start("b", 1), start("c", 2)];
        let c = "c".to_owned();
        // This record needs several datagrams.
        for key in 0..8 {
            nodes[2].gossip.set(key.to_string(), [b'x'; 500]).unwrap();
        }
        run_until(&mut nodes, "the join", |node| {
            states(node) == [State::Up; 3]
                && node.gossip.member(&c).unwrap().metadata().count() == 8
        });

        let mut stranger = Node::new("stranger", bind(), Vec::new(), "another secret").unwrap();
        let mut effects = Vec::new();
        stranger.gossip.handle(Duration::ZERO, Input::Contact(addresses[0]), &mut effects);
        let Some(Effect::Send { message, .. }) = effects.pop() else { panic!("nothing was sent") };
        let (valid, foreign) = (nodes[0].envelope.seal(&message), stranger.envelope.seal(&message));
        let garbage = [&[][..], b"hello", &[1; 2000], &valid[..valid.len() - 1], &foreign];
        for address in addresses {
            for datagram in garbage {
                stranger.socket.send_to(datagram, address).unwrap();
            }
        }
        run_until(&mut nodes, "the garbage was dropped", |node| {
            assert_eq!(states(node).len(), 3, "the stranger has joined");
            node.dropped == garbage.len() as u64
        });

        let first = nodes.pop().unwrap().gossip.incarnation();
        run_until(&mut nodes, "the crash", |node| {
            states(node) == [State::Up, State::Up, State::Down]
        });
        assert!(nodes[0].member_list().lines().last().unwrap().contains(" down "));

        nodes.push(start("c", 2));
        nodes[2].gossip.set("run", *b"2").unwrap();
        assert!(nodes[2].gossip.incarnation() > first);
        run_until(&mut nodes, "the restart", |node| {
            let line = format!("#{} run=2\n", node.gossip.member(&c).unwrap().incarnation());
            states(node) == [State::Up; 3] && node.member_list().ends_with(&line)
        });
    }

    #[test]
    fn a_bare_port_means_loopback_and_a_wildcard_is_refused() {
        assert_eq!(parse_address("7101").unwrap().to_string(), "127.0.0.1:7101");
        assert_eq!(parse_address("[::1]:7101").unwrap().to_string(), "[::1]:7101");
        for text in ["0.0.0.0:7101", "70000", "localhost", ""] {
            assert!(parse_address(text).is_err(), "{text}");
        }
    }
}
