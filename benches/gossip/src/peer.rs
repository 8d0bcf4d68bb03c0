//! The interface between the simulation and a library, and the node names, addresses and metadata
//! that all libraries use. `peers.rs` lists the implementations.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Virtual time since the start of the simulation, in microseconds.
pub(crate) type Micros = u64;

pub(crate) const MILLISECOND: Micros = 1_000;
pub(crate) const SECOND: Micros = 1_000_000;

/// How many bytes of metadata every member carries.
pub(crate) const METADATA_BYTES: usize = 200;
/// The length of the version number at the start of the metadata.
const VERSION_DIGITS: usize = 8;
const PORT: u16 = 7946;

/// One node of the library under test.
pub(crate) trait Peer: Sized {
    /// A message between nodes, already encoded and counted.
    type Packet;
    /// The library's configuration, which is the same for all nodes.
    type Settings;

    /// Starts a node with version 1 of its metadata.
    fn start(
        settings: &Self::Settings,
        start: &Start,
        out: &mut Outbox<Self::Packet>,
    ) -> Result<Self>;

    /// The time of the next call to `handle_timeout`, unless a packet arrives first.
    fn next_timeout(&self) -> Micros;

    fn handle_timeout(&mut self, now: Micros, out: &mut Outbox<Self::Packet>) -> Result<()>;

    fn handle_packet(
        &mut self,
        now: Micros,
        from: usize,
        packet: Self::Packet,
        out: &mut Outbox<Self::Packet>,
    ) -> Result<()>;

    /// Changes the node's own metadata.
    fn set_version(
        &mut self,
        now: Micros,
        version: u32,
        out: &mut Outbox<Self::Packet>,
    ) -> Result<()>;

    /// The other members that the library itself lists as alive.
    #[cfg(test)]
    fn live(&self) -> std::collections::BTreeSet<usize>;
}

/// The start parameters of a node.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) index: usize,
    pub(crate) seeds: Vec<usize>,
    pub(crate) random_seed: u64,
    pub(crate) now: Micros,
}

/// A change in a node's view of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The member counts as alive.
    Live(usize),
    /// The member counts as dead or, if `sure` is false, as unreachable.
    Gone { member: usize, sure: bool },
    /// This version of the member's metadata has arrived.
    Version { member: usize, version: u32 },
}

/// The output of one call into a library.
#[derive(Debug)]
pub(crate) struct Outbox<P> {
    pub(crate) sent: Vec<Sent<P>>,
    pub(crate) changes: Vec<Change>,
    /// Errors that the library reported and its documentation says to ignore.
    pub(crate) errors: u64,
}

#[derive(Debug)]
pub(crate) struct Sent<P> {
    pub(crate) to: usize,
    pub(crate) bytes: usize,
    pub(crate) packet: P,
}

impl<P> Default for Outbox<P> {
    fn default() -> Self {
        Self { sent: Vec::new(), changes: Vec::new(), errors: 0 }
    }
}

/// A node's name, for libraries that need one.
pub(crate) fn name(index: usize) -> String {
    format!("node-{index:05}")
}

/// The inverse of [`name`].
pub(crate) fn named(name: &str) -> Option<usize> {
    name.strip_prefix("node-")?.parse().ok()
}

pub(crate) fn address(index: usize) -> SocketAddr {
    let [_, a, b, c] = u32::try_from(index).unwrap_or(u32::MAX).to_be_bytes();
    SocketAddr::from((Ipv4Addr::new(10, a, b, c), PORT))
}

/// The inverse of [`address`].
pub(crate) fn at(address: SocketAddr) -> usize {
    let IpAddr::V4(ip) = address.ip() else { unreachable!("all addresses come from `address`") };
    let [_, a, b, c] = ip.octets();
    u32::from_be_bytes([0, a, b, c]) as usize
}

/// Poorly compressible text, like real names, addresses and tokens.
pub(crate) fn metadata(index: usize, version: u32) -> String {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut random = SmallRng::seed_from_u64(index as u64);
    let mut text = format!("{version:0VERSION_DIGITS$}");
    text.extend(
        (VERSION_DIGITS..METADATA_BYTES)
            .map(|_| char::from(LETTERS[random.random_range(0..LETTERS.len())])),
    );
    text
}

/// The version number of a member's metadata.
pub(crate) fn version_of(metadata: &[u8]) -> Option<u32> {
    std::str::from_utf8(metadata.get(..VERSION_DIGITS)?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_addresses_and_versions_round_trip() {
        for index in [0, 1, 255, 256, 99_999] {
            assert_eq!(named(&name(index)), Some(index));
            assert_eq!(at(address(index)), index);
            let text = metadata(index, 77);
            assert_eq!((text.len(), version_of(text.as_bytes())), (METADATA_BYTES, Some(77)));
            assert_eq!(text[VERSION_DIGITS..], metadata(index, 78)[VERSION_DIGITS..]);
        }
        assert_eq!((named("other"), version_of(b"short")), (None, None));
    }
}
