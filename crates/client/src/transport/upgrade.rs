//! Upgrades a busy session from gRPC to a raw TCP stream, which is cheaper per message.
//!
//! Every session starts on gRPC, which all nodes and proxies support. Its successor is opened
//! alongside, and gets calls only after the node has accepted it, so no call waits for the upgrade
//! or fails with it. The old session ends with its last call.

use crate::transport::session::Session;

/// The first upgrade is attempted after this many calls. The threshold is multiplied by the same
/// factor for each further attempt.
const CALLS: u64 = 32;

/// The upgrade state of one session.
#[derive(Debug)]
pub(crate) struct Upgrade {
    calls: u64,
    due_at: u64,
    successor: Option<Session>,
}

impl Upgrade {
    pub(crate) fn new() -> Self {
        Self { calls: 0, due_at: CALLS, successor: None }
    }

    /// Counts a call on `session`. Returns the successor once it is ready.
    pub(crate) fn count(
        &mut self,
        session: &Session,
        open: impl FnOnce() -> Session,
    ) -> Option<Session> {
        self.calls += u64::from(session.is_accepted());
        self.successor.take_if(|successor| successor.failure().is_some());
        if self.calls >= self.due_at && self.successor.is_none() {
            self.due_at = self.calls.saturating_mul(CALLS);
            self.successor = session.offers_plain().then(open);
        }
        self.successor.take_if(|successor| successor.is_accepted())
    }
}
