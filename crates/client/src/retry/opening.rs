//! Tracks the nodes that a call skipped because they were slow to accept a session. They remain
//! candidates: over a high-latency link every node is slow, and the first to accept should be used.

use std::sync::Arc;

use kvorum_wire::Priority;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::routing::node::Node;
use crate::transport::session::{Failure, Session};

/// A node, and its session once the node has accepted it.
pub(crate) type Opened = (Arc<Node>, Result<Arc<Session>, Failure>);

/// Sessions that are still connecting. Allocated lazily, because most calls have none.
#[derive(Default)]
pub(crate) struct Opening(Option<JoinSet<Opened>>);

impl Opening {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(JoinSet::is_empty)
    }

    pub(crate) fn add(&mut self, node: Arc<Node>, session: Arc<Session>) {
        self.0.get_or_insert_default().spawn(async move {
            let opened = session.opened().await;
            (node, opened.map(|()| session))
        });
    }

    /// Adds `further`, and waits for the first node to accept its session. A failure of `further`
    /// also ends the wait, so that the caller can try the next node. Returns `None` if there is no
    /// `further` node and the time is up.
    pub(crate) async fn first(
        &mut self,
        further: Option<Arc<Node>>,
        priority: Priority,
        until: Instant,
    ) -> Option<Opened> {
        match further.as_ref().map(|node| (node, node.session(priority))) {
            Some((node, Ok(session))) => self.add(Arc::clone(node), session),
            Some((node, Err(failure))) => return Some((Arc::clone(node), Err(failure))),
            None => (),
        }
        let sessions = self.0.as_mut()?;
        while let Ok(Some(opened)) = timeout_at(until, sessions.join_next()).await {
            let (node, session) = opened.expect("waiting for a session does not panic");
            if session.is_ok() || further.as_ref().is_none_or(|further| Arc::ptr_eq(further, &node))
            {
                return Some((node, session));
            }
        }
        further.map(|node| (node, Err(Failure::Unaccepted)))
    }
}
