//! Is told of every refusal and of the outcome of every administrative change.

use super::action::Action;
use super::identity::Caller;
use super::refusal::Refusal;

/// How an administrative change ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Applied,
    /// Definitely not applied.
    Rejected,
    /// It may or may not take effect, for example because the client went away.
    Indeterminate,
}

#[derive(Debug, Default)]
pub(super) struct Observer;

#[expect(clippy::unused_self, reason = "the log needs no state")]
impl Observer {
    pub(super) fn refused(&self, caller: &Caller, action: Action<'_>, refusal: &Refusal) {
        tracing::debug!(?caller, action.name, action.keyspace, action.target, refusal.message);
    }

    pub(super) fn administered(&self, caller: &Caller, action: Action<'_>, outcome: Outcome) {
        tracing::debug!(?caller, action.name, action.keyspace, action.target, ?outcome);
    }
}
