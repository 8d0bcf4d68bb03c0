//! What the members have reported together, before it is merged.

use kvorum_monitor::{NodeDiagnostics, Respondent};

/// What the members have reported on one topic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Gathered<T> {
    pub(crate) answered_by: String,
    pub(crate) members: Vec<Respondent>,
    pub(crate) content: T,
}

impl<T> Gathered<T> {
    pub(crate) fn map<U>(self, merge: impl FnOnce(T) -> U) -> Gathered<U> {
        Gathered {
            answered_by: self.answered_by,
            members: self.members,
            content: merge(self.content),
        }
    }
}

/// The size of a member's diagnostics in a response, rather too high than too low.
pub(crate) fn approximate_bytes(diagnostics: &NodeDiagnostics) -> usize {
    const OTHER_FIELDS: usize = 64;
    let events = diagnostics.events.iter().map(|event| 2 * event.message.len());
    let members = diagnostics.members.iter().map(|member| member.name.len() + member.peer.len());
    let items = events.chain(members).chain(diagnostics.warnings.iter().map(String::len));
    let items: usize = items.map(|bytes| bytes + OTHER_FIELDS).sum();
    diagnostics.settings.len() + diagnostics.metrics.len() + items
}
