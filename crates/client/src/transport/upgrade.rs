//! Owns when a busy session gives way to one on a plain stream, which costs less for each message.
//!
//! Every session begins by gRPC, which all nodes and proxies speak. Its successor is opened beside
//! it, and gets calls only when the node has accepted it. So no call waits for the attempt, or
//! fails with it. The old session ends with its last call.

use crate::transport::session::Session;

/// The first attempt is made after so many calls, and each further one after so many times as many.
const CALLS: u64 = 32;

/// What is known of one session's successor.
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

    /// Counts a call on `session`. Gives the session that takes its place, when that is ready.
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
