//! Announces a planned stop to the other members, while this node still serves.

use std::time::Duration;

use kvorum_control::ControlInput;
use kvorum_record::NodeId;
use tokio::sync::mpsc;

use crate::report::{Content, Topic};
use crate::runtime::control_loop::ControlEvent;
use crate::runtime::monitor::Monitor;

/// The stop goes ahead after this time. A member that has not heard of it treats it as a crash.
const TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns when every member that answers knows of the stop, and forwards no more requests here.
pub(crate) async fn announce(me: NodeId, control: &mpsc::Sender<ControlEvent>, monitor: &Monitor) {
    let confirmed = async {
        control.send(ControlInput::Stopping.into()).await.ok()?;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let reports = monitor.gather(Topic::Contacts, Content::into_contacts).await?.content;
            if reports.iter().all(|report| report.stopping.contains(&me)) {
                return Some(());
            }
        }
    };
    if tokio::time::timeout(TIMEOUT, confirmed).await.is_err() {
        tracing::info!("not all members have confirmed that they know of this stop");
    }
}
