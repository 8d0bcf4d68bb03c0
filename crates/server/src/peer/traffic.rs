//! Counts the traffic between nodes, and logs rate-limited warnings about rejected messages.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use kvorum_wire::limits::Limited;
use kvorum_wire::v1;

use crate::peer::centres::CentreTraffic;
use crate::peer::rejection::Rejection;

/// The minimum interval between warnings for one reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Counters for all connections between nodes.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) sent: Gossip,
    pub(crate) received: Gossip,
    pub(crate) centres: CentreTraffic,
    rejected: [AtomicU64; Rejection::ALL.len()],
    logged: Mutex<[Option<Instant>; Rejection::ALL.len()]>,
}

/// The number and size of gossip messages in one direction.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl Gossip {
    /// Counts a frame if it is gossip.
    pub(crate) fn count(&self, frame: &v1::ControlFrame, bytes: usize) {
        if matches!(frame.body, Some(v1::control_frame::Body::Gossip(_))) {
            self.messages.fetch_add(1, Ordering::Relaxed);
            self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Traffic {
    /// Rejection counts by reason.
    pub(crate) fn rejected(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self.rejected.iter().map(|count| count.load(Ordering::Relaxed));
        Rejection::ALL.iter().map(|rejection| rejection.reason()).zip(counts)
    }

    /// Counts a rejection and logs it, subject to the rate limit. `address` and `cluster` are the
    /// sender's unverified claims.
    pub(crate) fn reject(
        &self,
        rejection: Rejection,
        what: &str,
        address: &str,
        cluster: Option<u64>,
    ) {
        let Some(place) = Rejection::ALL.iter().position(|it| *it == rejection) else { return };
        let count = self.rejected[place].fetch_add(1, Ordering::Relaxed) + 1;
        let logged = &mut self.logged.lock().unwrap_or_else(PoisonError::into_inner)[place];
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            let cluster =
                cluster.map_or_else(|| "none yet".to_owned(), |cluster| format!("{cluster:016x}"));
            let address: String = address.chars().filter(|c| !c.is_control()).take(255).collect();
            tracing::warn!(
                address,
                cluster,
                reason = rejection.reason(),
                count,
                "{what} is rejected: {rejection}"
            );
        }
    }
}

/// The sender address and cluster that a rejected frame claims.
pub(crate) fn claimed_sender(sealed: &v1::SealedFrame) -> (String, Option<u64>) {
    v1::ControlFrame::decode_limited(sealed.frame.clone())
        .map_or_default(|frame| (frame.reply_to, frame.cluster))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn only_gossip_is_counted_and_rejections_are_by_reason() {
        let traffic = Traffic::default();
        let gossip = v1::control_frame::Body::Gossip(vec![1].into());
        let fetch = v1::control_frame::Body::FetchCluster(v1::FetchCluster { have: None });
        for (body, bytes) in [(gossip, 100), (fetch, 1000)] {
            traffic.sent.count(
                &v1::ControlFrame { body: Some(body), ..v1::ControlFrame::default() },
                bytes,
            );
        }
        assert_eq!((traffic.sent.messages(), traffic.sent.bytes()), (1, 100));
        (0..3).for_each(|_| traffic.reject(Rejection::OtherKey, "a message", "p:1", None));
        let counted: Vec<_> = traffic.rejected().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [("other_key", 3)]);
    }

    #[test]
    fn a_rejected_frame_yields_its_claimed_sender() {
        let frame = v1::ControlFrame {
            cluster: Some(9),
            reply_to: "p:1".to_owned(),
            ..v1::ControlFrame::default()
        };
        let sealed = v1::SealedFrame { frame: frame.encode_to_vec().into() };
        assert_eq!(claimed_sender(&sealed), ("p:1".to_owned(), Some(9)));
        let garbage = v1::SealedFrame { frame: vec![0xff; 9].into() };
        assert_eq!(claimed_sender(&garbage), (String::new(), None));
    }
}
