//! How an operator action gets at the node: only by stating what it does, so that it is authorised
//! and, if it changes something, reported with its outcome.

use std::sync::Arc;

use kvorum_control::{ChangeErrorKind, Requester};
use kvorum_node::FailureKind;

use super::{Admin, AdminError, NodeHandle};
use crate::api::observer::Outcome;
use crate::api::{Action, Method, Principal};

impl Admin {
    /// Authorises an action that changes nothing.
    pub(super) fn authorize(&self, action: Action<'_>) -> Result<&Arc<NodeHandle>, AdminError> {
        self.principal.resolve_again().authorize(action)?;
        Ok(&self.node)
    }

    /// Authorises a change, makes it, and reports its outcome.
    pub(super) async fn administer<T>(
        &self,
        action: Action<'_>,
        change: impl AsyncFnOnce(&Arc<NodeHandle>) -> Result<T, AdminError>,
    ) -> Result<T, AdminError> {
        self.administer_all(&[action], change).await
    }

    /// [`Self::administer`] for a change that consists of several actions.
    pub(super) async fn administer_all<T>(
        &self,
        actions: &[Action<'_>],
        change: impl AsyncFnOnce(&Arc<NodeHandle>) -> Result<T, AdminError>,
    ) -> Result<T, AdminError> {
        // The client was admitted when its call began, and may have delayed the rest of it.
        let principal = self.principal.resolve_again();
        actions.iter().try_for_each(|action| principal.authorize(*action))?;
        let mut report = Report { principal, actions, outcome: Outcome::Indeterminate };
        let result = change(&self.node).await;
        report.set_outcome(&result);
        result
    }

    /// Who asks for a change of the agreed state, so that the right is checked again in the newest
    /// state. `None` for a holder of the cluster key, whose rights do not depend on that state.
    pub(super) fn requester(&self, actions: &[Action<'_>]) -> Option<Requester> {
        let caller = self.principal.caller();
        let user = caller.user.clone().filter(|_| caller.method != Method::ClusterKey)?;
        let keyspaces = actions.iter().filter_map(|action| action.keyspace.map(Arc::from));
        Some(Requester::new(user, caller.token_id, keyspaces.collect()))
    }

    /// For a change that goes on after [`Self::administer`] has reported its start.
    pub(super) fn report_end(&self, action: &'static Action<'static>) -> Report<'static> {
        let actions = std::slice::from_ref(action);
        Report { principal: self.principal.clone(), actions, outcome: Outcome::Indeterminate }
    }

    /// Completes when the client may no longer continue an action that takes time.
    pub(super) fn until_refused(
        &self,
        action: Action<'static>,
    ) -> impl Future<Output = AdminError> + use<> {
        let refused = self.principal.clone().until_refused(action);
        async { refused.await.into() }
    }
}

/// Reports when it is dropped, because a change goes on even if its client disconnects.
pub(super) struct Report<'a> {
    principal: Principal,
    actions: &'a [Action<'a>],
    outcome: Outcome,
}

impl Report<'_> {
    pub(super) fn set_outcome<T>(&mut self, result: &Result<T, AdminError>) {
        self.outcome = result.as_ref().map_or_else(outcome_of, |_| Outcome::Applied);
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        let (observer, caller) = (&self.principal.gate().observer, self.principal.caller());
        for action in self.actions {
            observer.administered(caller, action.shown(), self.outcome);
        }
    }
}

fn outcome_of(error: &AdminError) -> Outcome {
    let is_indeterminate = match error {
        AdminError::Request(failure) => failure.kind == FailureKind::Indeterminate,
        AdminError::Change(error) => error.kind == ChangeErrorKind::Indeterminate,
        // The client has lost its right while the action was under way.
        AdminError::Refused(_) | AdminError::Internal(_) => true,
    };
    if is_indeterminate { Outcome::Indeterminate } else { Outcome::Rejected }
}
