//! Starts a compaction of the store and reports on it until it is done.

use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_control::ChangeErrorKind;
use kvorum_frontend::Right;
use kvorum_node::{FailureKind, RequestError};
use tokio::sync::mpsc;

use super::{Action, Admin, AdminError, NodeHandle, access};
use crate::storage::compaction::Compacted;

const COMPACT: Action<'static> = Action::new("compact", Right::Admin);
const END: Action<'static> = Action::new("compact.end", Right::Admin);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// `None` while the compaction is waiting or running.
type Report = Result<Option<Compacted>, AdminError>;

impl Admin {
    /// Compacts all data on this node.
    pub(crate) async fn compact(&self) -> Result<mpsc::Receiver<Report>, AdminError> {
        self.administer(COMPACT, async |node| {
            let compaction = node.compactor.request().ok_or_else(|| {
                let name = &node.name;
                let message =
                    format!("{name} has too many compactions waiting; retry when they end");
                RequestError::new(FailureKind::Overloaded, message)
            })?;
            let (sender, reports) = mpsc::channel(1);
            let (refused, end) = (self.until_refused(COMPACT), self.report_end(&END));
            tokio::spawn(feed(Arc::clone(node), compaction, refused, end, sender));
            Ok(reports)
        })
        .await
    }
}

/// Sends reports until the compaction finishes, the client disconnects or is refused, or the node
/// stops.
async fn feed(
    node: Arc<NodeHandle>,
    compaction: impl Future<Output = Result<Compacted, StoreError>>,
    refused: impl Future<Output = AdminError>,
    mut end: access::Report<'static>,
    out: mpsc::Sender<Report>,
) {
    tokio::pin!(compaction, refused);
    let mut ticks = tokio::time::interval(REPORT_INTERVAL);
    let last = loop {
        tokio::select! {
            () = node.until_stopped() => {
                let message = "the node stopped or restarted before the compaction finished";
                break Err(AdminError::change(ChangeErrorKind::Rejected, message));
            }
            error = &mut refused => break Err(error),
            () = out.closed() => return,
            result = &mut compaction => break result.map(Some).map_err(|error| {
                AdminError::change(ChangeErrorKind::Refused, format!("compaction failed: {error}"))
            }),
            // A client that does not read must not hold up the compaction.
            _ = ticks.tick() => drop(out.try_send(Ok(None))),
        }
    };
    end.set_outcome(&last);
    drop(end);
    let _ = out.send(last).await;
}
