//! Gossip labels by which one member makes every node warn of something. Each has a word for each
//! finding.

use kvorum_control::ControlInput;
use tokio::sync::mpsc;

use crate::runtime::control_loop::ControlEvent;

/// Keeps one label of this node up to date.
pub(crate) struct Announcer {
    control: mpsc::Sender<ControlEvent>,
    name: &'static str,
    announced: String,
}

impl Announcer {
    pub(crate) fn new(control: mpsc::Sender<ControlEvent>, name: &'static str) -> Self {
        Self { control, name, announced: String::new() }
    }

    /// Gossips the text if it has changed. Returns `None` if that fails because the node is
    /// stopping.
    pub(crate) async fn announce(&mut self, text: String) -> Option<()> {
        if text != self.announced {
            self.control.send(ControlInput::Label(self.name, text.clone()).into()).await.ok()?;
            self.announced = text;
        }
        Some(())
    }
}
