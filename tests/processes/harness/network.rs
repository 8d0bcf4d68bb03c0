//! Network partitions without privileges. Each node's peer port is behind a proxy, whose address
//! the node advertises. The proxy identifies the connecting node by the owner of its socket, so
//! each link between two nodes can be cut separately.
//!
//! A partition behaves like packet loss: connections stay open and new ones are accepted, but no
//! data passes. Data in flight arrives when the partition heals.
//!
//! The proxies can also record what they relay, and a client port can have one for that purpose.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::capture::{Capture, Port, Recorder};
use super::free_port;

/// An undirected link between two nodes, with the names in order.
type Link = (String, String);

fn link_between(one: &str, other: &str) -> Link {
    let (first, second) = if one < other { (one, other) } else { (other, one) };
    (first.to_owned(), second.to_owned())
}

#[derive(Default)]
struct Faults {
    cuts: BTreeSet<Link>,
    latency: Duration,
}

/// The proxies of a cluster. They stop when this is dropped.
pub(crate) struct Network {
    runtime: tokio::runtime::Handle,
    faults: watch::Sender<Faults>,
    /// The process id and name of each node, including processes that have exited.
    processes: Mutex<Vec<(u32, String)>>,
    recorder: Recorder,
    /// Dropping this stops the proxy thread.
    _running: tokio::sync::oneshot::Sender<()>,
}

impl Network {
    pub(crate) fn new() -> Arc<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (running, ended) = tokio::sync::oneshot::channel();
        let handle = runtime.handle().clone();
        std::thread::spawn(move || runtime.block_on(async { drop(ended.await) }));
        let faults = watch::Sender::new(Faults::default());
        let (processes, recorder) = (Mutex::default(), Recorder::default());
        Arc::new(Self { runtime: handle, faults, processes, recorder, _running: running })
    }

    /// Registers the process id of a node.
    pub(super) fn register(&self, node: &str, process: u32) {
        self.processes.lock().unwrap().push((process, node.to_owned()));
    }

    /// Starts a proxy for a node's peer port, and returns its address.
    pub(super) fn start_proxy(self: &Arc<Self>, node: &str, peer: &str) -> String {
        let (listener, address) = listen();
        // A weak reference, because this task stops only when the network is dropped.
        let (network, node, peer) = (Arc::downgrade(self), node.to_owned(), peer.parse().unwrap());
        self.runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            while let Ok((stream, from)) = listener.accept().await {
                let Some(network) = network.upgrade() else { return };
                let faults = network.faults.subscribe();
                let node = node.clone();
                let tap = (network.recorder.clone(), Port::Peer);
                // The lookup is slow, and must not block the other connections.
                let owner = tokio::task::spawn_blocking(move || network.owner(from, address));
                tokio::spawn(async move {
                    // If the connecting node has already closed its socket, there is no owner. Drop
                    // the connection.
                    if let Ok(Some(owner)) = owner.await {
                        relay(stream, peer, link_between(&owner, &node), faults, tap).await;
                    }
                });
            }
        });
        address.to_string()
    }

    /// Starts a proxy for a node's client port, and returns its address. It is never cut.
    pub(crate) fn start_client_proxy(&self, client: &str) -> String {
        let (listener, address) = listen();
        let client = client.parse().unwrap();
        let faults = self.faults.subscribe();
        let tap = (self.recorder.clone(), Port::Client);
        self.runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(relay(stream, client, Link::default(), faults.clone(), tap.clone()));
            }
        });
        address.to_string()
    }

    /// Returns what the proxies relay while `action` runs.
    pub(crate) fn capture(&self, action: impl FnOnce()) -> Capture {
        self.recorder.during(action)
    }

    /// The node that has opened a connection.
    fn owner(&self, from: SocketAddr, to: SocketAddr) -> Option<String> {
        let inode = inode(from, to)?;
        let processes = self.processes.lock().unwrap();
        let owner = processes.iter().find(|(process, _)| owns(*process, &inode));
        owner.map(|(_, node)| node.clone())
    }

    /// Cuts every link between the two sides.
    pub(crate) fn cut(&self, one_side: &[&str], other_side: &[&str]) {
        let links_to_cut =
            one_side.iter().flat_map(|one| other_side.iter().map(|other| link_between(one, other)));
        self.faults.send_modify(|faults| faults.cuts.extend(links_to_cut));
    }

    /// Delays all data by at least `latency` in each direction, until the network heals.
    pub(crate) fn delay(&self, latency: Duration) {
        self.faults.send_modify(|faults| faults.latency = latency);
    }

    pub(crate) fn heal(&self) {
        self.faults.send_modify(|faults| *faults = Faults::default());
    }
}

fn listen() -> (std::net::TcpListener, SocketAddr) {
    let address: SocketAddr = ([127, 0, 0, 1], free_port()).into();
    let listener = std::net::TcpListener::bind(address).unwrap();
    listener.set_nonblocking(true).unwrap();
    (listener, address)
}

/// The inode of the socket that opened a connection, from `/proc/net/tcp` (see proc(5)).
fn inode(from: SocketAddr, to: SocketAddr) -> Option<String> {
    let hexadecimal = |address: SocketAddr| match address {
        SocketAddr::V4(v4) => {
            format!("{:08X}:{:04X}", u32::from_ne_bytes(v4.ip().octets()), v4.port())
        }
        SocketAddr::V6(_) => unreachable!("the tests use IPv4"),
    };
    let (from, to) = (hexadecimal(from), hexadecimal(to));
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let line = table.lines().find(|line| {
        let mut words = line.split_whitespace().skip(1);
        words.next() == Some(&from) && words.next() == Some(&to)
    });
    line.and_then(|line| line.split_whitespace().nth(9)).map(str::to_owned)
}

fn owns(process: u32, inode: &str) -> bool {
    let socket = format!("socket:[{inode}]");
    let files = std::fs::read_dir(format!("/proc/{process}/fd"));
    let links = files
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|file| std::fs::read_link(file.path()).ok());
    links.into_iter().any(|link| link == Path::new(&socket))
}

/// Relays a connection in both directions, except while its link is cut.
async fn relay(
    stream: TcpStream,
    to: SocketAddr,
    link: Link,
    faults: watch::Receiver<Faults>,
    tap: (Recorder, Port),
) {
    if open(&mut faults.clone(), &link).await.is_err() {
        return;
    }
    let Ok(onward) = TcpStream::connect(to).await else { return };
    // Nagle's algorithm would make this look like a slow network.
    let _ = (stream.set_nodelay(true), onward.set_nodelay(true));
    let (from_one, to_one) = stream.into_split();
    let (from_other, to_other) = onward.into_split();
    let mut both = JoinSet::new();
    both.spawn(pump(from_one, to_other, link.clone(), faults.clone(), tap.clone()));
    both.spawn(pump(from_other, to_one, link, faults, tap));
    // The connection ends when either direction does. Dropping the set aborts the other pump.
    both.join_next().await;
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: Link,
    mut faults: watch::Receiver<Faults>,
    (recorder, port): (Recorder, Port),
) {
    let flow = from.peer_addr().and_then(|sender| Ok((port, sender, from.local_addr()?)));
    let mut buffer = vec![0; 64 << 10];
    loop {
        let read = from.read(&mut buffer).await.unwrap_or(0);
        if let Ok(flow) = flow {
            recorder.record(flow, &buffer[..read]);
        }
        let latency = faults.borrow().latency;
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
        // A partition also holds back the end of the stream.
        if open(&mut faults, &link).await.is_err()
            || read == 0
            || to.write_all(&buffer[..read]).await.is_err()
        {
            return;
        }
    }
}

/// Waits until the link is not cut. Fails if the network was dropped.
async fn open(
    faults: &mut watch::Receiver<Faults>,
    link: &Link,
) -> Result<(), watch::error::RecvError> {
    faults.wait_for(|faults| !faults.cuts.contains(link)).await.map(drop)
}
