//! Owns what operators are told of hints: what each member keeps for others that were away. Only a
//! member itself knows, so every one is asked.

use core::time::Duration;
use std::sync::Arc;

use kvorum_wire::v1;
use tokio::time::Instant;

use crate::admin::calls;
use crate::routing::node::Node;
use crate::{Client, Error, Unanswered};

/// What the members keep for others that were away, and have not been able to deliver yet.
#[derive(Debug, Clone)]
pub struct Hints {
    /// By holder, in the order of [`Status::members`](crate::Status::members).
    pub queues: Vec<HintQueue>,
    /// How many members told what they keep.
    pub answered: usize,
    /// The members that did not, in the same order.
    pub unanswered: Vec<Unanswered>,
}

/// What one member keeps for one other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintQueue {
    /// The name of the member that keeps the hints.
    pub holder: String,
    /// The name of the node they are for.
    pub target: String,
    /// How many there are.
    pub count: u64,
    /// The size of these hints.
    pub bytes: u64,
    /// How many of them stand in for a replica in a write that counted them. They are never
    /// dropped.
    pub owed: u64,
    /// How long the oldest has been kept.
    pub oldest_age: Duration,
}

impl Client {
    /// The hints that all members keep: every member that one of the endpoints lists and that has
    /// not left is asked, at the same time, at the address it gives to clients, and within one
    /// timeout.
    ///
    /// # Errors
    /// As [`Client::status`], when there is no list of members. That a member does not answer is no
    /// error but said in [`Hints::unanswered`].
    pub async fn hints(&self) -> Result<Hints, Error> {
        let deadline = Instant::now() + self.core().config.timeout;
        let ask = |_, node: Arc<Node>, name| async move { ask(&node, name, deadline).await };
        let (queues, unanswered) = self.ask_each(self.present().await?, ask).await;
        let (answered, queues) = (queues.len(), queues.into_iter().flatten().collect());
        Ok(Hints { queues, answered, unanswered })
    }
}

/// What the member of this name keeps.
async fn ask(node: &Node, name: String, deadline: Instant) -> Result<Vec<HintQueue>, Error> {
    let v1::HintsResponse { holder, queues } = calls::hints(node, deadline).await?;
    calls::expect_name(node, &name, &holder)?;
    let queue = |queue: v1::HintQueue| HintQueue {
        holder: name.clone(),
        target: queue.target,
        count: queue.count,
        bytes: queue.bytes,
        owed: queue.owed,
        oldest_age: Duration::from_millis(queue.oldest_age_ms),
    };
    Ok(queues.into_iter().map(queue).collect())
}
