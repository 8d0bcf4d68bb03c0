//! Sums up the connections that have closed lately, by host and user. A client that opens a
//! connection for each request is hardly ever among the open ones.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A connection counts for the rest of its window, and for the whole next one.
const WINDOW: Duration = Duration::from_secs(30);
/// The hosts and users that a window keeps apart. The least busy are summed up without a name.
const MAX_SENDERS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sender {
    pub(crate) host: Option<IpAddr>,
    pub(crate) user: Option<Arc<str>>,
}

/// The traffic of some connections, from `since` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedTraffic {
    pub(crate) since: Instant,
    pub(crate) connections: u64,
    pub(crate) requests: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Closed {
    /// The start of the current window.
    began: Option<Instant>,
    current: BTreeMap<Sender, ClosedTraffic>,
    previous: BTreeMap<Sender, ClosedTraffic>,
}

impl ClosedTraffic {
    pub(crate) fn add_to<K: Ord>(self, sums: &mut BTreeMap<K, Self>, key: K) {
        let add = |sum: &mut Self| {
            sum.since = sum.since.min(self.since);
            sum.connections += self.connections;
            sum.requests += self.requests;
            sum.received_bytes += self.received_bytes;
            sum.sent_bytes += self.sent_bytes;
        };
        sums.entry(key).and_modify(add).or_insert(self);
    }
}

impl Closed {
    pub(super) fn add(&mut self, sender: Sender, traffic: ClosedTraffic, now: Instant) {
        self.rotate(now);
        if self.current.len() >= MAX_SENDERS && !self.current.contains_key(&sender) {
            // Making room for many at once keeps the cost of a new sender low.
            let mut by_requests: Vec<_> = std::mem::take(&mut self.current).into_iter().collect();
            by_requests.sort_by_key(|(_, traffic)| traffic.requests);
            for (rank, (sender, traffic)) in by_requests.into_iter().enumerate() {
                let sender = if rank < MAX_SENDERS / 4 { Sender::default() } else { sender };
                traffic.add_to(&mut self.current, sender);
            }
        }
        traffic.add_to(&mut self.current, sender);
    }

    /// A sender may be listed twice, once for each window.
    pub(super) fn recent(&mut self, now: Instant) -> Vec<(Sender, ClosedTraffic)> {
        self.rotate(now);
        let both = self.previous.iter().chain(&self.current);
        both.map(|(sender, traffic)| (sender.clone(), *traffic)).collect()
    }

    fn rotate(&mut self, now: Instant) {
        let began = self.began.get_or_insert(now);
        let age = now.saturating_duration_since(*began);
        if age >= 2 * WINDOW {
            *self = Self { began: Some(now), ..Self::default() };
        } else if age >= WINDOW {
            *began += WINDOW;
            self.previous = std::mem::take(&mut self.current);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn close(closed: &mut Closed, host: u32, requests: u64, since: Instant) {
        let sender = Sender { host: Some(Ipv4Addr::from_bits(host).into()), user: None };
        let traffic =
            ClosedTraffic { since, connections: 1, requests, received_bytes: 0, sent_bytes: 0 };
        closed.add(sender, traffic, since);
    }

    #[test]
    fn a_connection_counts_until_the_end_of_the_next_window() {
        let (mut closed, start) = (Closed::default(), Instant::now());
        close(&mut closed, 1, 3, start);
        close(&mut closed, 1, 4, start + WINDOW / 2);
        let [(_, sum)] = closed.recent(start + WINDOW * 3 / 2)[..] else { panic!("{closed:?}") };
        assert_eq!((sum.since, sum.connections, sum.requests), (start, 2, 7));
        assert!(closed.recent(start + WINDOW * 2).is_empty());
    }

    #[test]
    fn many_hosts_do_not_displace_a_busy_one_and_no_request_is_lost() {
        let (mut closed, now) = (Closed::default(), Instant::now());
        close(&mut closed, 0, 500, now);
        (1..=5000).for_each(|host| close(&mut closed, host, 1, now));
        let recent = closed.recent(now);
        assert!(recent.len() <= MAX_SENDERS);
        assert_eq!(recent.iter().map(|(_, traffic)| traffic.requests).sum::<u64>(), 5500);
        assert!(recent.iter().any(|(sender, sum)| sender.host.is_some() && sum.requests == 500));
    }
}
