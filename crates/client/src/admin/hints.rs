//! The state of hinted handoff. Only a member knows its own hints, so every member is queried.

use core::time::Duration;

use kvorum_wire::v1;
use tokio::time::{Instant, timeout_at};

use crate::admin::calls;
use crate::admin::members::route::MemberRoute;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error, Unanswered};

/// The undelivered hints of all members.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Hints {
    /// The hint queues, grouped by holder in the order of
    /// [`Status::members`](crate::Status::members).
    #[cfg_attr(feature = "serde", serde(rename = "hints"))]
    pub queues: Vec<HintQueue>,
    /// The number of members that responded.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub answered: usize,
    /// The members that did not respond, in the same order.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::names"))]
    pub unanswered: Vec<Unanswered>,
}

/// The hints that one member stores for one other node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct HintQueue {
    /// The name of the member that stores the hints.
    pub holder: String,
    /// The name of the node that the hints are for.
    pub target: String,
    /// The number of hints.
    pub count: u64,
    /// The total size of the hints, in bytes.
    pub bytes: u64,
    /// The age of the oldest hint.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "oldest_age_ms", serialize_with = "field::millis")
    )]
    pub oldest_age: Duration,
    /// The number of counted hints: those that counted towards W in a sloppy quorum. They are never
    /// dropped.
    pub owed: u64,
}

impl Client {
    /// Returns the hints of all members. Gets the member list from one endpoint, then queries every
    /// member that has not left, concurrently. One timeout covers all of this.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status), if the member list cannot be fetched. An
    /// unresponsive member is not an error, and is listed in [`Hints::unanswered`].
    pub async fn hints(&self) -> Result<Hints, Error> {
        let deadline = Instant::now() + self.core().config.timeout;
        let ask = |_, member| ask(member, deadline);
        let (queues, unanswered) = self.ask_each(self.present().await?, ask).await?;
        let (answered, queues) = (queues.len(), queues.into_iter().flatten().collect());
        Ok(Hints { queues, answered, unanswered })
    }
}

/// Fetches the hint queues of one member.
async fn ask(member: MemberRoute, deadline: Instant) -> Result<Vec<HintQueue>, Error> {
    let (node, channel) = member.connect(deadline).await?;
    let wait = deadline.saturating_duration_since(Instant::now());
    let response = timeout_at(deadline, calls::admin(channel).hints(v1::HintsRequest {})).await;
    let v1::HintsResponse { holder, queues } = calls::convert_result(&node, wait, response)?;
    calls::expect_name(&node, &member.name, &holder)?;
    let queue = |queue: v1::HintQueue| HintQueue {
        holder: holder.clone(),
        target: queue.target,
        count: queue.count,
        bytes: queue.bytes,
        owed: queue.owed,
        oldest_age: Duration::from_millis(queue.oldest_age_ms),
    };
    Ok(queues.into_iter().map(queue).collect())
}
