//! Manual compaction: members reclaim the space of deleted, overwritten and expired data.

use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::admin::calls;
use crate::admin::members::route::MemberRoute;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error, Unanswered};

/// Nodes report every second. One that reports nothing for this long, or for the client's timeout
/// if that is longer, counts as unresponsive.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of compacting members.
#[derive(Debug, Clone, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Compaction {
    /// The members that completed it, in the order of [`Status::members`](crate::Status::members).
    pub nodes: Vec<CompactedNode>,
    /// The members that did not, in the same order. One that is too old to compact on request has
    /// an [`Error::Protocol`].
    #[cfg_attr(feature = "serde", serde(rename = "failed", serialize_with = "field::names"))]
    pub unanswered: Vec<Unanswered>,
}

/// The result of compacting one member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CompactedNode {
    /// The member's name.
    pub name: String,
    /// The size of its store when the compaction started.
    pub bytes_before: u64,
    /// The size afterwards, which includes concurrent writes.
    pub bytes_after: u64,
}

impl Client {
    /// Compacts the stores of the named members, or of all that have not left if `names` is empty.
    /// The members run concurrently, and the call returns when the last has finished.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status), if the member list cannot be fetched.
    /// [`Error::NotFound`] if a name is unknown; no member is compacted then. A member that fails
    /// is not an error, and is listed in [`Compaction::unanswered`].
    pub async fn compact(&self, names: &[String]) -> Result<Compaction, Error> {
        let silence = self.core().config.timeout.max(REPORT_TIMEOUT);
        let crate::Status { mut members, answered_by, .. } = self.admin().status().await?.status;
        members.retain(|member| member.state != "left");
        if let Some(name) = names.iter().find(|name| members.iter().all(|it| it.name != **name)) {
            let message = format!("the cluster has no member named {name:?}");
            return Err(Error::NotFound { endpoint: answered_by, message });
        }
        members.retain(|member| names.is_empty() || names.contains(&member.name));
        let ask = |_, member| ask(member, silence);
        let (nodes, unanswered) = self.ask_each(members, ask).await?;
        Ok(Compaction { nodes, unanswered })
    }
}

/// Compacts one member.
async fn ask(member: MemberRoute, silence: Duration) -> Result<CompactedNode, Error> {
    let (node, channel) = member.connect(Instant::now() + silence).await?;
    let name = member.name;
    let mut client = MaintenanceClient::new(channel);
    let no_response = || calls::no_response(&node, silence);
    let refused = |status: Status| calls::refused(node.address(), status);
    let started = timeout(silence, client.compact(v1::CompactRequest {})).await;
    let mut stream = started.map_err(|_| no_response())?.map_err(refused)?.into_inner();
    loop {
        let response = timeout(silence, stream.message()).await.map_err(|_| no_response())?;
        let ended = || refused(Status::unavailable("the stream ended before the compaction did"));
        let response = response.map_err(refused)?.ok_or_else(ended)?;
        calls::expect_name(&node, &name, &response.name)?;
        if let v1::CompactResponse { done: true, bytes_before, bytes_after, .. } = response {
            return Ok(CompactedNode { name, bytes_before, bytes_after });
        }
    }
}
