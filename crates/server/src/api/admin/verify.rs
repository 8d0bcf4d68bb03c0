//! Starts a scrub of the store and streams its progress.

use std::sync::Arc;
use std::time::Duration;

use kvorum_control::ChangeErrorKind;
use kvorum_frontend::Right;
use kvorum_node::{FailureKind, RequestError};
use tokio::sync::{mpsc, watch};

use super::{Action, Admin, AdminError, NodeHandle, access};
use crate::runtime::control_loop::ControlEvent;
use crate::storage::scrub::Progress;
use kvorum_engine::Checked;

const VERIFY: Action<'static> = Action::new("verify", Right::Admin);
const END: Action<'static> = Action::new("verify.end", Right::Admin);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the final report may take to reach the client. If there is corruption, the store
/// restarts afterwards.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct VerifyProgress {
    pub(crate) bytes: u64,
    /// An estimate, never below `bytes`.
    pub(crate) total_bytes: u64,
    /// Set in the final report.
    pub(crate) result: Option<Checked>,
}

type Report = Result<VerifyProgress, AdminError>;

impl Admin {
    /// Scrubs all data on this node. Dropping the receiver cancels the scrub.
    pub(crate) async fn verify(&self) -> Result<mpsc::Receiver<Report>, AdminError> {
        self.administer(VERIFY, async |node| {
            let progress = node.ask(ControlEvent::Verify).await?.ok_or_else(|| {
                let name = &node.name;
                let message =
                    format!("{name} is already being checked; wait for that check to finish");
                RequestError::new(FailureKind::Overloaded, message)
            })?;
            let (sender, reports) = mpsc::channel(1);
            let (refused, end) = (self.until_refused(VERIFY), self.report_end(&END));
            tokio::spawn(feed(Arc::clone(node), progress, refused, end, sender));
            Ok(reports)
        })
        .await
    }
}

/// Sends progress reports until the scrub finishes, the client disconnects or is refused, or the
/// node stops.
async fn feed(
    node: Arc<NodeHandle>,
    mut progress: watch::Receiver<Progress>,
    refused: impl Future<Output = AdminError>,
    mut end: access::Report<'static>,
    out: mpsc::Sender<Report>,
) {
    tokio::pin!(refused);
    let mut ticks = tokio::time::interval(REPORT_INTERVAL);
    loop {
        let error = tokio::select! {
            () = node.until_stopped() => {
                let message = "the node stopped or restarted before the check finished";
                Some(AdminError::change(ChangeErrorKind::Rejected, message))
            }
            error = &mut refused => Some(error),
            () = out.closed() => return,
            done = progress.wait_for(|progress| progress.outcome.is_some()) => {
                let message = "the check failed: see the node's log";
                done.is_err().then(|| AdminError::Internal(message.to_owned()))
            }
            _ = ticks.tick() => None,
        };
        let report = error.map_or_else(|| report(progress.borrow().clone()), Err);
        let is_final = report.as_ref().map_or(true, |report| report.result.is_some());
        if is_final {
            end.set_outcome(&report);
        }
        if out.send(report).await.is_err() || is_final {
            break;
        }
    }
    drop(end);
    let _ = tokio::time::timeout(FINAL_REPORT_TIMEOUT, out.closed()).await;
}

fn report(Progress { bytes, of_bytes, outcome }: Progress) -> Report {
    let result = outcome.transpose().map_err(|error| {
        AdminError::change(
            ChangeErrorKind::Refused,
            format!("the store cannot be checked: {error}"),
        )
    })?;
    Ok(VerifyProgress { bytes, total_bytes: of_bytes.max(bytes), result })
}
