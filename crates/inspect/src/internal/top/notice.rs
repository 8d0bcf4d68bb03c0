//! Decides when to tell the user that the figures are old, or come from another node.

use std::time::{Duration, Instant};

/// A poll that takes longer than this is worth a notice. Nodes wait a second for other members.
const SLOW_POLL: Duration = Duration::from_secs(3);
/// How long a switch to another node is announced.
const SWITCH_SHOWN: Duration = Duration::from_secs(30);

/// The origin and age of the figures on the screen.
#[derive(Debug)]
pub(super) struct Freshness {
    node: String,
    received: Instant,
    interval: Duration,
    /// The error of the latest poll.
    error: Option<String>,
    /// The node that was watched before, and when it was replaced.
    previous: Option<(String, Instant)>,
}

impl Freshness {
    pub(super) fn new(node: &str, interval: Duration, now: Instant) -> Self {
        Self { node: node.to_owned(), received: now, interval, error: None, previous: None }
    }

    pub(super) fn responded(&mut self, node: &str, now: Instant) {
        if node != self.node {
            self.previous = Some((std::mem::replace(&mut self.node, node.to_owned()), now));
        }
        self.received = now;
        self.error = None;
    }

    pub(super) fn failed(&mut self, error: String) {
        self.error = Some(error);
    }

    pub(super) fn notice(&self, now: Instant) -> Option<String> {
        let (node, age) = (&self.node, now.duration_since(self.received));
        let old = format!("figures are {} s old", age.as_secs());
        if let Some(error) = &self.error {
            return Some(format!("{old}; no node responds, retrying: {error}"));
        }
        if age > self.interval.saturating_add(SLOW_POLL) {
            return Some(format!("{old}; waiting for {node}"));
        }
        let (previous, switched) = self.previous.as_ref()?;
        (now.duration_since(*switched) < SWITCH_SHOWN)
            .then(|| format!("{previous} stopped responding; now watching through {node}"))
    }
}
