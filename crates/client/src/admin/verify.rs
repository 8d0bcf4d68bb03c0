//! Scrubbing: each member reads all of its data and reports corruption. Also the progress of the
//! verification that members run by themselves.

use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};

use kvorum_wire::v1;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::admin::calls;
use crate::admin::members::route::MemberRoute;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error, Unanswered};

/// Nodes report progress every second. One that reports nothing for this long, or for the client's
/// timeout if that is longer, counts as unresponsive.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of scrubbing all members.
#[derive(Debug, Clone)]
pub struct Verification {
    /// The members that completed the check, in the order of
    /// [`Status::members`](crate::Status::members).
    pub nodes: Vec<VerifiedNode>,
    /// The members that did not complete it, in the same order.
    pub unanswered: Vec<Unanswered>,
}

/// The result of scrubbing one member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct VerifiedNode {
    /// The member's name.
    pub name: String,
    /// The number of intact tables.
    pub tables: u64,
    /// The number of bytes read.
    pub bytes: u64,
    /// A description of each corruption found, including the file.
    pub damage: Vec<String>,
    /// An engine-specific remark; may be empty.
    pub note: String,
}

/// Background verification on one member. Its figures may be some seconds old.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct VerifyProgress {
    /// The member's name.
    pub node: String,
    /// The number of partitions that it holds.
    pub partitions: u32,
    /// The number of those that await verification.
    pub due: u32,
    /// The partition that has gone longest without verification, if there is one.
    pub oldest_partition: Option<u32>,
    /// The time since that partition was verified, or else since the member first held it.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "oldest_age_ms", serialize_with = "field::optional_millis")
    )]
    pub oldest_age: Option<Duration>,
    /// A lower bound on the keys for which other replicas have values that repair may not copy.
    pub diverged_keys: u64,
}

impl VerifyProgress {
    pub(super) fn from_wire(progress: v1::VerifyProgress) -> Self {
        Self {
            node: progress.node,
            partitions: progress.partitions,
            due: progress.due,
            oldest_partition: progress.oldest_partition,
            oldest_age: progress.oldest_age_ms.map(Duration::from_millis),
            diverged_keys: progress.diverged_keys,
        }
    }
}

/// Bytes read and total bytes, for each member.
type Progress = Mutex<Vec<(u64, u64)>>;

impl Client {
    /// Scrubs the data of every member that has not left. The members run concurrently and are
    /// rate-limited, so the largest store determines the duration. `progress` is called
    /// periodically with the total bytes read and the estimated total size.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status), if the member list cannot be fetched. An
    /// unresponsive member is not an error, and is listed in [`Verification::unanswered`].
    pub async fn verify(
        &self,
        progress: impl Fn(u64, u64) + Send + Sync + 'static,
    ) -> Result<Verification, Error> {
        let silence = self.core().config.timeout.max(PROGRESS_TIMEOUT);
        let members = self.present().await?;
        let (read, progress) = (Progress::new(vec![(0, 0); members.len()]), Arc::new(progress));
        let read = Arc::new(read);
        let ask = |index: usize, member| {
            let (read, progress) = (Arc::clone(&read), Arc::clone(&progress));
            let report = move |bytes, of_bytes| {
                let mut read = read.lock().unwrap_or_else(PoisonError::into_inner);
                read[index] = (bytes, of_bytes);
                let (bytes, of_bytes) = read.iter().fold((0, 0), |(a, b), (c, d)| (a + c, b + d));
                progress(bytes, of_bytes);
            };
            ask(member, silence, report)
        };
        let (nodes, unanswered) = self.ask_each(members, ask).await?;
        Ok(Verification { nodes, unanswered })
    }
}

/// Scrubs one member.
async fn ask(
    member: MemberRoute,
    silence: Duration,
    report: impl Fn(u64, u64),
) -> Result<VerifiedNode, Error> {
    let (node, channel) = member.connect(Instant::now() + silence).await?;
    let mut client = MaintenanceClient::new(channel);
    let no_response = || calls::no_response(&node, silence);
    let started = timeout(silence, client.verify(v1::VerifyRequest {})).await;
    let refused = |status: Status| calls::refused(node.address(), status);
    let mut stream = started.map_err(|_| no_response())?.map_err(refused)?.into_inner();
    loop {
        let response = timeout(silence, stream.message()).await.map_err(|_| no_response())?;
        let Some(response) = response.map_err(refused)? else {
            return Err(refused(Status::unavailable(
                "the stream ended before the check was complete",
            )));
        };
        let v1::VerifyResponse { name, bytes, of_bytes, done, tables, damage, note } = response;
        calls::expect_name(&node, &member.name, &name)?;
        report(bytes, of_bytes);
        if done {
            return Ok(VerifiedNode { name, tables, bytes, damage, note });
        }
    }
}
