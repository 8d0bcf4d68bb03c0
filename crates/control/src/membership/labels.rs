//! Gossips short texts that only the I/O layer interprets, such as the addresses of further ports,
//! and the announcement of a planned stop.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_record::NodeId;

use super::Membership;

/// Starts the gossip key of each label.
const PREFIX: char = '@';
/// The key of the entry with which a process announces its end.
const STOPPING: &str = "stopping";

impl Membership {
    /// Returns whether the label has changed.
    pub(crate) fn announce_label(&mut self, name: &str, text: &str) -> bool {
        self.gossip.set(format!("{PREFIX}{name}"), text.as_bytes()).unwrap_or(false)
    }

    pub(crate) fn announce_stop(&mut self) {
        self.gossip.set(STOPPING, Vec::new()).expect("the entry is within gossip's size limits");
    }

    pub(crate) fn is_stopping(&self, id: NodeId) -> bool {
        self.gossip.member(&id).is_some_and(|member| member.record().get(STOPPING).is_some())
    }

    pub(crate) fn labels(&self) -> BTreeMap<NodeId, BTreeMap<Arc<str>, Arc<str>>> {
        let mut labels = BTreeMap::<_, BTreeMap<_, _>>::new();
        for member in self.gossip.members() {
            for (key, value) in member.record().metadata() {
                if let Some(name) = key.strip_prefix(PREFIX)
                    && let Ok(text) = str::from_utf8(value)
                {
                    labels.entry(*member.id()).or_default().insert(name.into(), text.into());
                }
            }
        }
        labels
    }
}
