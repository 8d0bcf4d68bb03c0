//! [`Lateness`]: the rule for leaving a node that does not answer in time.

use core::time::Duration;

#[cfg(test)]
mod tests;

/// A node that has not answered since it failed is tried again after this time.
const SILENCE_LASTS: Duration = Duration::from_secs(10);
/// A healthy node keeps requests overdue for less than one part in this many of the time.
const TOLERATED_SHARE: u32 = 10;
/// It may exceed that share by this many times the patience, so that a short pause is forgiven.
const TOLERATED_EXCESS: u32 = 4;
/// How long a node stays late after it has exceeded that. The time doubles with each relapse.
const SHORTEST_HOLD: Duration = Duration::from_secs(1);
const LONGEST_HOLD: Duration = Duration::from_secs(8);

/// Whether new requests should avoid one node. Lateness decides only where a request goes, and
/// never what it returns. If all nodes are late, use the usual order.
///
/// - A node is late from an overdue response ([`Latency::patience`](crate::Latency::patience))
///   until it answers anything.
/// - If it keeps requests overdue for more than a tenth of the time, it stays late for a second
///   more. That covers a node that answers in between, as with a slow disk or repeated pauses.
/// - A node that turns a request away is late for a second, and until it answers again.
///
/// Every verdict expires, so none can go stale while a node gets no requests.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::Lateness;
///
/// let ms = Duration::from_millis;
/// let (mut node, patience) = (Lateness::default(), ms(5));
/// node.on_overdue(ms(100), ms(105), patience);
/// assert!(node.is_late(ms(106)));
/// node.on_answer(ms(107)); // One short pause is forgiven.
/// assert!(!node.is_late(ms(107)));
///
/// node.on_overdue(ms(200), ms(205), patience);
/// node.on_answer(ms(250));
/// assert!(node.is_late(ms(1200)) && !node.is_late(ms(1250)));
/// ```
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Lateness {
    /// The node is late until the later of these times. An answer clears the first.
    silent_until: Duration,
    held_until: Duration,
    /// When it last turned late, and whether it has turned a request away since.
    late_since: Duration,
    has_refused: bool,
    /// The patience of the overdue request, until the node answers.
    overdue: Option<Duration>,
    /// The overdue time beyond the tolerated share, as of `counted_until`.
    excess: Duration,
    counted_until: Duration,
    /// The length of the last hold for such an excess.
    hold: Duration,
}

impl Lateness {
    /// Records that a request from the time `sent` is still unanswered, after `patience`.
    ///
    /// Skip the call if the timer that noticed this has itself fired late. The caller was then
    /// paused, and the response may only be unread.
    pub fn on_overdue(&mut self, sent: Duration, now: Duration, patience: Duration) {
        self.fall_silent(now);
        self.overdue = Some(patience);
        self.count_overdue_time(sent, now, patience);
    }

    /// Records that the node has turned a request away as stopping or not ready, or is unreachable.
    pub fn on_refusal(&mut self, now: Duration) {
        self.fall_silent(now);
        self.has_refused = true;
        self.held_until = self.held_until.max(now.saturating_add(SHORTEST_HOLD));
    }

    /// Records any other response.
    pub fn on_answer(&mut self, now: Duration) {
        if let Some(patience) = self.overdue.take()
            && now < self.silent_until
        {
            self.count_overdue_time(self.counted_until, now, patience);
        }
        self.silent_until = Duration::ZERO;
    }

    /// Whether new requests should go to another node.
    pub fn is_late(&self, now: Duration) -> bool {
        now < self.silent_until.max(self.held_until)
    }

    /// For how long the node has been late without a break; `None` if it is not late.
    pub fn late_for(&self, now: Duration) -> Option<Duration> {
        self.is_late(now).then(|| now.saturating_sub(self.late_since))
    }

    /// Whether the node is late because it serves nothing, and is not merely slow.
    pub fn is_refusing(&self, now: Duration) -> bool {
        self.has_refused && self.is_late(now)
    }

    fn fall_silent(&mut self, now: Duration) {
        if !self.is_late(now) {
            self.late_since = now;
            self.has_refused = false;
        }
        self.silent_until = now.saturating_add(SILENCE_LASTS);
    }

    fn count_overdue_time(&mut self, since: Duration, now: Duration, patience: Duration) {
        // Requests that wait together count once, so the verdict does not depend on the load.
        let since = since.max(self.counted_until);
        let forgiven = (since - self.counted_until) / TOLERATED_SHARE;
        self.excess = self.excess.saturating_sub(forgiven) + now.saturating_sub(since);
        self.counted_until = now.max(since);
        if self.excess <= patience.saturating_mul(TOLERATED_EXCESS) {
            return;
        }
        self.excess = Duration::ZERO;
        if now >= self.held_until {
            let is_relapse = now < self.held_until.saturating_add(self.hold);
            self.hold = if is_relapse { LONGEST_HOLD.min(2 * self.hold) } else { SHORTEST_HOLD };
        }
        self.held_until = now.saturating_add(self.hold.max(SHORTEST_HOLD));
    }
}
