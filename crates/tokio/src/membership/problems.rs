//! What keeps a member from reaching others. Gossip goes on regardless, so these are reports and
//! not errors: a stray datagram must not be able to end a program.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

/// How long a problem is listed after it last occurred. It exceeds the interval of each retry.
const LISTED_FOR: Duration = Duration::from_secs(60);
/// Bounds the list and the log under a flood of datagrams, which then hides no other kind.
const MAX_OF_ONE_KIND: usize = 8;

/// An entry of [`Membership::problems`](super::Membership::problems).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// This member has refused a peer's datagram, or the peer says that it has refused ours.
    /// Neither is authenticated, so anyone who can reach the port can cause this report.
    #[error("{peer} has another key (give all members the same one)")]
    WrongKey {
        /// The datagram's sender.
        peer: SocketAddr,
    },
    /// The last lookup of a seed has failed. Its earlier addresses stay in use.
    #[error("cannot look up the seed {seed} (check its name): {reason}")]
    Unresolved {
        /// The seed, as it was given.
        seed: String,
        /// The resolver's error.
        reason: String,
    },
    /// The operating system refuses to send to a peer, for example from a socket on loopback.
    #[error("cannot send to {peer} (check the bound address, and the routes): {reason}")]
    CannotSend {
        /// The recipient.
        peer: SocketAddr,
        /// The socket's error.
        reason: String,
    },
    /// No other member is live, and nothing explains why this seed does not respond.
    #[error("the seed {peer} does not respond (check that it runs, and that UDP can pass)")]
    Silent {
        /// One of the seed's addresses.
        peer: SocketAddr,
    },
}

impl Problem {
    pub(super) fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::WrongKey { peer } | Self::CannotSend { peer, .. } | Self::Silent { peer } => {
                Some(*peer)
            }
            Self::Unresolved { .. } => None,
        }
    }
}

/// The recent problems, each with the time when it last occurred.
#[derive(Debug, Default)]
pub(super) struct Problems(BTreeMap<Problem, Instant>);

impl Problems {
    /// Notes a problem, and returns whether it is newly listed.
    pub(super) fn note(&mut self, problem: Problem, now: Instant) -> bool {
        self.expire(now);
        if let Some(occurred) = self.0.get_mut(&problem) {
            *occurred = now;
            return false;
        }
        let of_its_kind =
            self.0.keys().filter(|held| discriminant(*held) == discriminant(&problem));
        if of_its_kind.count() >= MAX_OF_ONE_KIND {
            return false;
        }
        self.0.insert(problem, now);
        true
    }

    pub(super) fn remove(&mut self, is_solved: impl Fn(&Problem) -> bool) {
        self.0.retain(|problem, _| !is_solved(problem));
    }

    pub(super) fn current(&mut self, now: Instant) -> Vec<Problem> {
        self.expire(now);
        self.0.keys().cloned().collect()
    }

    fn expire(&mut self, now: Instant) {
        self.0.retain(|_, occurred| now.duration_since(*occurred) < LISTED_FOR);
    }
}

/// The problems as the end of an error message.
pub(super) fn list(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("; {problem}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_bounded_hides_no_other_kind_and_expires() {
        let mut problems = Problems::default();
        let now = Instant::now();
        let wrong_key = |port| Problem::WrongKey { peer: ([127, 0, 0, 1], port).into() };
        let listed = (0..1000).filter(|port| problems.note(wrong_key(*port), now));
        assert_eq!(listed.count(), MAX_OF_ONE_KIND);
        let unresolved = Problem::Unresolved { seed: "a:1".into(), reason: "unknown".into() };
        assert!(problems.note(unresolved.clone(), now));
        assert!(!problems.note(unresolved.clone(), now + LISTED_FOR / 2));
        assert_eq!(problems.current(now + LISTED_FOR), [unresolved]);
    }
}
