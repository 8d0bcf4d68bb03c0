//! Budgets file descriptors, which store files and connections share. A store that cannot open a
//! file fails, so connections must leave some free. Clients are rejected first, then peers, then
//! the HTTP port.
//!
//! POSIX `open` always returns the lowest free descriptor. The number of a new descriptor is
//! therefore a lower bound on how many are in use, and costs nothing to obtain.

use std::os::fd::{AsFd, AsRawFd, RawFd};

use tokio::net::TcpStream;

/// A limit below this is considered low: a busy node has thousands of connections and tables.
pub(crate) const FEW: u64 = 4096;

/// Divisor for the part of the limit that is reserved for the store, clamped to `STORE`.
const STORE_DIVISOR: u64 = 4;
const STORE: std::ops::RangeInclusive<u64> = 16..=4096;
/// Divisor for the next part, which clients and peers cannot use.
const HTTP_DIVISOR: u64 = 16;
const HTTP_MAX: u64 = 256;
/// Divisor for the part that peers can use but clients cannot.
const PEERS_DIVISOR: u64 = 8;
const PEERS_MAX: u64 = 4096;

/// The exclusive upper bound on descriptor numbers, for each kind of connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) clients: Bound,
    pub(crate) peers: Bound,
    pub(crate) http: Bound,
}

/// One of the [`Bounds`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bound(u64);

impl Bounds {
    /// Divides the open-file limit.
    pub(crate) fn of(limit: u64) -> Self {
        let http = limit.saturating_sub(store_reserve(limit));
        let peers = http.saturating_sub((limit / HTTP_DIVISOR).min(HTTP_MAX));
        let clients = peers.saturating_sub((limit / PEERS_DIVISOR).min(PEERS_MAX));
        Self { clients: Bound(clients), peers: Bound(peers), http: Bound(http) }
    }
}

impl Bound {
    pub(crate) fn allows(self, file: &impl AsRawFd) -> bool {
        u64::try_from(file.as_raw_fd()).is_ok_and(|number: u64| number < self.0)
    }

    /// Moves a connection whose descriptor is too high to a lower one, if one has become free.
    /// Otherwise returns the connection as the error.
    pub(crate) fn fit(self, stream: TcpStream) -> Result<TcpStream, TcpStream> {
        if self.allows(&stream) {
            return Ok(stream);
        }
        let lower = stream.as_fd().try_clone_to_owned().ok().filter(|lower| self.allows(lower));
        lower.and_then(|lower| TcpStream::from_std(lower.into()).ok()).ok_or(stream)
    }

    /// Allows any number.
    #[cfg(test)]
    pub(crate) const NONE: Self = Self(RawFd::MAX as u64);
}

fn store_reserve(limit: u64) -> u64 {
    (limit / STORE_DIVISOR).clamp(*STORE.start(), *STORE.end())
}

/// The tables that stay open. The rest of the reserve is for logs, new tables and reads in flight.
pub(crate) fn open_tables(limit: u64) -> usize {
    store_reserve(limit) as usize / 2
}

/// The open-file limit of this process.
#[must_use]
pub(crate) fn limit() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .unwrap_or(RawFd::MAX as u64)
}

/// The number of open descriptors, if the OS exposes it.
pub(crate) fn open() -> Option<u64> {
    std::fs::read_dir("/proc/self/fd")
        .or_else(|_| std::fs::read_dir("/dev/fd"))
        .ok()
        .map(|files| files.count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_port_gets_descriptors_and_the_store_keeps_its_reserve() {
        for limit in [64, 100, 256, 1024, 4096, 20_000, 1 << 20] {
            let Bounds { clients, peers, http } = Bounds::of(limit);
            assert!(
                clients < peers && peers < http && http.0 <= limit - 16,
                "{limit}: {clients:?} {peers:?} {http:?}"
            );
            assert!(clients.0 >= limit / 2, "{limit}: {clients:?}");
        }
        assert_eq!(Bounds::of(0).http, Bound(0));
    }

    #[test]
    fn a_number_is_allowed_below_its_bound() {
        let file = std::fs::File::open("/dev/null").unwrap();
        let number = file.as_raw_fd() as u64;
        assert!(Bound(number + 1).allows(&file) && !Bound(number).allows(&file));
    }
}
