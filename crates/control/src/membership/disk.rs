//! Decides whether this node's disk is stalled, and gossips that. The verdict affects only routing
//! and reports: a write counts when it is durable, however long that takes.

use core::time::Duration;

use kvorum_record::NodeId;

use super::Membership;
use crate::context::Context;

/// The key of the gossip entry, which is absent while the disk works.
const KEY: &str = "stall";
const STALLED_AFTER: Duration = Duration::from_secs(1);
const HUNG_AFTER: Duration = Duration::from_secs(5);
/// How long a verdict outlasts its cause, so that a very slow disk does not flap. Even an idle node
/// writes within this time: it saves its clock high-water mark.
const HOLD: Duration = Duration::from_secs(6);
/// A longer gap between observations means that the process was paused.
const MAX_GAP: Duration = Duration::from_millis(700);

/// The severity of a stall. The number is the value of the gossip entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// Requests avoid the node.
    Brief = 1,
    /// The node is also unhealthy and not ready.
    Hung = 2,
}

#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    observed_at: Duration,
    /// The end of the last pause of this process. The disk is not to blame for time before it.
    awake_since: Duration,
    stalled_until: Duration,
    hung_until: Duration,
}

impl StallDetector {
    /// See [`ControlInput::DiskWait`](crate::ControlInput::DiskWait).
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        waiting_since: Option<Duration>,
    ) -> Option<Stall> {
        if now > self.observed_at + MAX_GAP {
            self.awake_since = now;
        }
        self.observed_at = now;
        let waited = now.saturating_sub(waiting_since.unwrap_or(now).max(self.awake_since));
        let limit = if now < self.stalled_until { STALLED_AFTER / 2 } else { STALLED_AFTER };
        if waited >= limit {
            self.stalled_until = now + HOLD;
        }
        if waited >= HUNG_AFTER {
            self.hung_until = now + HOLD;
        }
        if now < self.hung_until {
            return Some(Stall::Hung);
        }
        (now < self.stalled_until).then_some(Stall::Brief)
    }
}

impl Membership {
    pub(crate) fn announce_disk_stall(&mut self, stall: Option<Stall>, cx: &mut Context) {
        let has_changed = match stall {
            Some(stall) => self
                .gossip
                .set(KEY, vec![stall as u8])
                .expect("the entry is within gossip's size limits"),
            None => self.gossip.remove(KEY),
        };
        if has_changed {
            cx.invalidate_view();
        }
    }

    /// The stall that a member, which may be this node, has announced.
    pub(crate) fn disk_stall(&self, id: NodeId) -> Option<Stall> {
        let severity = *self.gossip.member(&id)?.record().get(KEY)?.first()?;
        Some(if severity >= Stall::Hung as u8 { Stall::Hung } else { Stall::Brief })
    }
}
