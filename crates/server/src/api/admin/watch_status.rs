//! Streams the status, followed by membership events. The control plane keeps only the latest
//! events and each watcher fetches them at its own pace, so a slow watcher blocks no one and uses
//! no memory. If it falls behind, it gets the full status again.

use std::sync::Arc;

use kvorum_control::MemberEvent;
use kvorum_frontend::Right;
use tokio::sync::mpsc;

use super::{Action, Admin, AdminError, NodeHandle, StatusReport};
use crate::runtime::control_loop::ControlEvent;

const QUEUE: usize = 8;

#[derive(Debug)]
pub(crate) enum StatusUpdate {
    /// The full status, and the number of events that the watcher has missed.
    Status {
        report: Box<StatusReport>,
        missed: u64,
    },
    Event(MemberEvent),
}

type Update = Result<StatusUpdate, AdminError>;

impl Admin {
    /// The stream ends when the node stops or the client loses the right.
    pub(crate) fn watch_status(&self) -> Result<mpsc::Receiver<Update>, AdminError> {
        let action = Action::new("status.watch", Right::Monitor);
        let (sender, updates) = mpsc::channel(QUEUE);
        tokio::spawn(feed(Arc::clone(self.authorize(action)?), self.until_refused(action), sender));
        Ok(updates)
    }
}

pub(super) async fn feed(
    node: Arc<NodeHandle>,
    refused: impl Future<Output = AdminError>,
    out: mpsc::Sender<Update>,
) {
    let error = tokio::select! {
        () = node.until_stopped() => return,
        () = out.closed() => return,
        error = refused => error,
        Err(error) = send_updates(&node, &out) => error,
    };
    let _ = out.send(Err(error)).await;
}

/// A failed send is ignored here: `feed` sees that the channel is closed.
async fn send_updates(node: &NodeHandle, out: &mpsc::Sender<Update>) -> Result<(), AdminError> {
    let send_status = async |missed| {
        let report = Box::new(node.status().await?);
        let last_event = report.status.last_event;
        let _ = out.send(Ok(StatusUpdate::Status { report, missed })).await;
        Ok::<_, AdminError>(last_event)
    };
    let mut last_event = node.last_event.clone();
    let mut sent = send_status(0).await?;
    loop {
        let after = sent;
        match node.ask(|reply| ControlEvent::Events { after, reply }).await? {
            Ok(events) => {
                for event in events {
                    sent = event.number;
                    let _ = out.send(Ok(StatusUpdate::Event(event))).await;
                }
            }
            Err(missed) => sent = send_status(missed).await?,
        }
        last_event.wait_for(|last| *last > sent).await.map_err(|_| AdminError::stopping())?;
    }
}
