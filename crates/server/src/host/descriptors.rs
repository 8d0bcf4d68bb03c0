//! File descriptors: the store's files, and every connection, take them from one bounded stock. A
//! store that cannot open a file has failed, so connections leave some of them alone: clients the
//! most, then other nodes, then those who look after the node.
//!
//! The system always gives the lowest that is free (POSIX, `open`). So the number of a new one
//! tells how many are in use at least, whoever uses them, and costs nothing to ask for.

use std::os::fd::{AsFd, AsRawFd, RawFd};

use tokio::net::TcpStream;

/// Fewer than that are few: a busy node has thousands of connections, and a file for each table.
pub const FEW: u64 = 4096;

/// The store has at least this part of all to itself, within these bounds.
const STORE_PART: u64 = 4;
const STORE: std::ops::RangeInclusive<u64> = 16..=4096;
/// The next part is left alone by clients and nodes.
const HTTP_PART: u64 = 16;
const HTTP_MOST: u64 = 256;
/// And this one by clients.
const PEERS_PART: u64 = 8;
const PEERS_MOST: u64 = 4096;

/// Below which number a descriptor must lie to be taken by a connection.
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
    /// Divides so many.
    pub(crate) fn of(limit: u64) -> Self {
        let http = limit.saturating_sub((limit / STORE_PART).clamp(*STORE.start(), *STORE.end()));
        let peers = http.saturating_sub((limit / HTTP_PART).min(HTTP_MOST));
        let clients = peers.saturating_sub((limit / PEERS_PART).min(PEERS_MOST));
        Self { clients: Bound(clients), peers: Bound(peers), http: Bound(http) }
    }
}

impl Bound {
    pub(crate) fn allows(self, file: &impl AsRawFd) -> bool {
        u64::try_from(file.as_raw_fd()).is_ok_and(|number: u64| number < self.0)
    }

    /// Gives a connection that came with too high a number a lower one, if one has become free
    /// since; or gives it back.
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

/// How many this process may have.
#[must_use]
pub fn limit() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .unwrap_or(RawFd::MAX as u64)
}

/// How many it has; none where the system does not tell.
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
    fn everybody_gets_some_and_the_store_is_never_crowded_out() {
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
