//! The link between two data centres: a relay before each node's peer port, which delays, counts
//! and cuts what comes from the other centre. A cut behaves like packet loss, so connections stay
//! open, and what was sent arrives when the link heals.

use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

const CHUNK_BYTES: usize = 64 << 10;
/// The chunks that one direction of a connection may have in flight.
const MAX_CHUNKS: usize = 1024;

#[derive(Default)]
pub(super) struct Link {
    round_trip_ms: AtomicU64,
    is_cut: AtomicBool,
    bytes: AtomicU64,
}

impl Link {
    pub(super) fn set_round_trip(&self, milliseconds: u64) {
        self.round_trip_ms.store(milliseconds, Ordering::Relaxed);
    }

    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Ordering::Relaxed);
    }

    /// The bytes that have crossed so far, in both directions.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Relays connections to `node`, and returns the relay's address. Those that do not come from
    /// one of its `neighbours` cross the link.
    pub(super) fn relay(
        self: &Arc<Self>,
        host: IpAddr,
        node: SocketAddr,
        neighbours: Vec<IpAddr>,
    ) -> Result<SocketAddr> {
        let listener = TcpListener::bind((host, 0))?;
        let address = listener.local_addr()?;
        let far = Arc::clone(self);
        let near = Arc::new(Self::default());
        thread::spawn(move || {
            while let Ok((client, from)) = listener.accept() {
                let link = if neighbours.contains(&from.ip()) { &near } else { &far };
                // A node that is down refuses the connection, and dropping `client` passes that on.
                let _ = link.connect(client, node);
            }
        });
        Ok(address)
    }

    fn connect(self: &Arc<Self>, client: TcpStream, node: SocketAddr) -> std::io::Result<()> {
        let server = TcpStream::connect(node)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        self.carry(client.try_clone()?, server.try_clone()?);
        self.carry(server, client);
        Ok(())
    }

    /// Carries one direction of a connection until it ends.
    fn carry(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream) {
        let (sender, receiver) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MAX_CHUNKS);
        thread::spawn(move || {
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok(length @ 1..) = from.read(&mut buffer) {
                if sender.send((Instant::now(), buffer[..length].to_vec())).is_err() {
                    return;
                }
            }
        });
        let link = Arc::clone(self);
        thread::spawn(move || {
            for (sent_at, chunk) in receiver {
                let delay = Duration::from_millis(link.round_trip_ms.load(Ordering::Relaxed) / 2);
                thread::sleep(delay.saturating_sub(sent_at.elapsed()));
                while link.is_cut.load(Ordering::Relaxed) {
                    thread::sleep(Duration::from_millis(50));
                }
                link.bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
                if to.write_all(&chunk).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }
}
