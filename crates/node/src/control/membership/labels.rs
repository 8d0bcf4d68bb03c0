//! Gossips short texts that only the I/O layer interprets, such as the addresses of further ports.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Membership;
use crate::NodeId;

/// Starts the gossip key of each label.
const PREFIX: char = '@';

impl Membership {
    /// Returns whether the label has changed.
    pub(in crate::control) fn announce_label(&mut self, name: &str, text: &str) -> bool {
        self.gossip.set(format!("{PREFIX}{name}"), text.as_bytes()).unwrap_or(false)
    }

    pub(in crate::control) fn labels(&self) -> BTreeMap<NodeId, BTreeMap<Arc<str>, Arc<str>>> {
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
