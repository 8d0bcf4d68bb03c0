//! Owns the check of what the members store: each reads all of its own and tells what is damaged.

use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};

use kvorum_wire::v1;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::admin::calls;
use crate::routing::node::Node;
use crate::transport::session::CONNECT_TIMEOUT;
use crate::{Client, Error, Unanswered};

/// A node tells every second how far it is. One that is silent for so long, or for a whole timeout
/// if that is longer, is given up.
const SILENCE: Duration = Duration::from_secs(10);

/// What the members have found in what they store.
#[derive(Debug, Clone)]
pub struct Verification {
    /// The members that have checked everything, in the order of
    /// [`Status::members`](crate::Status::members).
    pub nodes: Vec<VerifiedNode>,
    /// The members that have not, in the same order.
    pub unanswered: Vec<Unanswered>,
}

/// What one member has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedNode {
    /// Its name.
    pub name: String,
    /// How many tables are as they were written.
    pub tables: u64,
    /// How much was read.
    pub bytes: u64,
    /// What is damaged, in words, with files.
    pub damage: Vec<String>,
    /// What is particular to its engine, in words; may be empty.
    pub note: String,
}

/// How much each member has read, and of how much.
type Progress = Mutex<Vec<(u64, u64)>>;

impl Client {
    /// Has all members read and check what they store, at the same time; each at a bounded pace, so
    /// this takes as long as the largest store. Every member that one of the endpoints lists and
    /// that has not left is asked. `progress` is told every now and then how many bytes were read
    /// in all, and about how many there are.
    ///
    /// # Errors
    /// As [`Client::status`], when there is no list of members. That a member does not answer is no
    /// error but said in [`Verification::unanswered`].
    pub async fn verify(
        &self,
        progress: impl Fn(u64, u64) + Send + Sync + 'static,
    ) -> Result<Verification, Error> {
        let silence = self.core().config.timeout.max(SILENCE);
        let members = self.present().await?;
        let (read, progress) = (Progress::new(vec![(0, 0); members.len()]), Arc::new(progress));
        let read = Arc::new(read);
        let ask = |index: usize, node: Arc<Node>, name: String| {
            let (read, progress) = (Arc::clone(&read), Arc::clone(&progress));
            let tell = move |bytes, of_bytes| {
                let mut read = read.lock().unwrap_or_else(PoisonError::into_inner);
                read[index] = (bytes, of_bytes);
                let (bytes, of_bytes) = read.iter().fold((0, 0), |(a, b), (c, d)| (a + c, b + d));
                progress(bytes, of_bytes);
            };
            async move { ask(&node, &name, silence, tell).await }
        };
        let (nodes, unanswered) = self.ask_each(members, ask).await;
        Ok(Verification { nodes, unanswered })
    }
}

/// What the member of this name has found.
async fn ask(
    node: &Node,
    asked: &str,
    silence: Duration,
    tell: impl Fn(u64, u64),
) -> Result<VerifiedNode, Error> {
    let channel = calls::channel(node, Instant::now() + CONNECT_TIMEOUT).await?;
    let mut client = MaintenanceClient::new(channel);
    let silent = || calls::silent(node, silence);
    let begun = timeout(silence, client.verify(v1::VerifyRequest {})).await;
    let refused = |status: Status| calls::refused(node.address(), status);
    let mut stream = begun.map_err(|_| silent())?.map_err(refused)?.into_inner();
    loop {
        let told = timeout(silence, stream.message()).await.map_err(|_| silent())?;
        let Some(told) = told.map_err(refused)? else {
            return Err(refused(Status::unavailable("it ended before all was checked")));
        };
        let v1::VerifyResponse { name, bytes, of_bytes, done, tables, damage, note } = told;
        calls::expect_name(node, asked, &name)?;
        tell(bytes, of_bytes);
        if done {
            return Ok(VerifiedNode { name, tables, bytes, damage, note });
        }
    }
}
