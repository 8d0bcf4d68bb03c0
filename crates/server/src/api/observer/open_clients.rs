//! The clients that were recently anonymous or unencrypted, which requiring users and TLS would
//! shut out.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use kvorum_auth::ANONYMOUS;

/// Beyond this, a new client replaces the one that has been silent the longest.
const MAX_CLIENTS: usize = 1024;
const RETENTION_MS: u64 = 10 * 60 * 1000;

/// A host and user, whatever its number of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenClient {
    pub(crate) address: IpAddr,
    pub(crate) user: Arc<str>,
    pub(crate) is_anonymous: bool,
    pub(crate) is_encrypted: bool,
    /// Milliseconds since the Unix epoch, up to a second too early.
    pub(crate) last_seen_ms: u64,
}

/// The address, the user, and whether the connection is encrypted.
type Key = (IpAddr, Arc<str>, bool);

pub(super) struct OpenClients {
    last_seen_ms: Mutex<BTreeMap<Key, u64>>,
    /// Fingerprints of who was noted in which second. They spare a client that makes many calls
    /// the lock, which it then takes once a second.
    noted: [AtomicU64; MAX_CLIENTS],
    hasher: RandomState,
}

impl Default for OpenClients {
    fn default() -> Self {
        let noted = [const { AtomicU64::new(0) }; MAX_CLIENTS];
        Self { last_seen_ms: Mutex::default(), noted, hasher: RandomState::new() }
    }
}

impl OpenClients {
    pub(super) fn note(&self, address: IpAddr, user: &Arc<str>, is_encrypted: bool, now_ms: u64) {
        let address = address.to_canonical();
        let hash = self.hasher.hash_one((address, user, is_encrypted));
        let (slot, fingerprint) =
            (&self.noted[hash as usize % MAX_CLIENTS], hash ^ (now_ms / 1000));
        if slot.load(Ordering::Relaxed) == fingerprint {
            return;
        }
        slot.store(fingerprint, Ordering::Relaxed);
        let mut clients = self.last_seen_ms.lock().unwrap_or_else(PoisonError::into_inner);
        clients.insert((address, Arc::clone(user), is_encrypted), now_ms);
        if clients.len() > MAX_CLIENTS {
            // Evicting several at once keeps the cost per new client low.
            let mut by_age: Vec<_> = std::mem::take(&mut *clients).into_iter().collect();
            by_age.sort_by_key(|(_, last_seen_ms)| *last_seen_ms);
            *clients = by_age.into_iter().skip(MAX_CLIENTS / 8).collect();
        }
    }

    /// The clients of the last ten minutes, the most recent first.
    pub(super) fn recent(&self, now_ms: u64) -> Vec<OpenClient> {
        let clients = self.last_seen_ms.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let client = |((address, user, is_encrypted), last_seen_ms): (Key, u64)| {
            let is_anonymous = &*user == ANONYMOUS;
            OpenClient { address, user, is_anonymous, is_encrypted, last_seen_ms }
        };
        let mut recent: Vec<_> = clients.into_iter().map(client).collect();
        recent.retain(|client| now_ms.saturating_sub(client.last_seen_ms) < RETENTION_MS);
        recent.sort_by_key(|client| std::cmp::Reverse(client.last_seen_ms));
        recent
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);

    #[test]
    fn a_client_is_listed_once_with_its_last_second_and_then_forgotten() {
        let clients = OpenClients::default();
        clients.note(HOST.into(), &ANONYMOUS.into(), true, 1000);
        clients.note(HOST.into(), &"shop".into(), false, 2000);
        clients.note(HOST.to_ipv6_mapped().into(), &ANONYMOUS.into(), true, 3000);
        clients.note(HOST.into(), &ANONYMOUS.into(), true, 3999);
        let listed = |now_ms| -> Vec<_> {
            let summary = |it: OpenClient| (it.is_anonymous, it.is_encrypted, it.last_seen_ms);
            clients.recent(now_ms).into_iter().map(summary).collect()
        };
        assert_eq!(listed(4000), [(true, true, 3000), (false, false, 2000)]);
        assert_eq!(listed(2000 + RETENTION_MS), [(true, true, 3000)]);
        assert_eq!(listed(3000 + RETENTION_MS), []);
    }

    #[test]
    fn the_list_is_bounded_and_keeps_the_most_recent_clients() {
        let (clients, user) = (OpenClients::default(), ANONYMOUS.into());
        for number in 0..5000 {
            clients.note(Ipv4Addr::from_bits(5000 - number).into(), &user, false, number.into());
        }
        let times: Vec<u64> = clients.recent(5000).iter().map(|it| it.last_seen_ms).collect();
        assert!((MAX_CLIENTS * 7 / 8..=MAX_CLIENTS).contains(&times.len()), "{}", times.len());
        assert!(times.iter().copied().eq((0..5000).rev().take(times.len())));
    }
}
