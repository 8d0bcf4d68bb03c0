//! Why the entry point turns a request away. A refused request has not been applied.

use kvorum_node::{FailureKind, RequestError, View};

use super::action::Action;
use super::identity::{Caller, Method};
pub(crate) use crate::runtime::shard_loop::RefusalKind;

/// The message is for the client, and never quotes its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) kind: RefusalKind,
    pub(crate) message: String,
}

impl Refusal {
    pub(super) fn unauthenticated(why: impl std::fmt::Display) -> Self {
        Self { kind: RefusalKind::Unauthenticated, message: format!("unauthenticated: {why}") }
    }

    /// The message is the same whether or not the keyspace exists.
    pub(super) fn permission_denied(caller: &Caller, action: Action<'_>) -> Self {
        let (user, right) = (caller.user.as_deref().unwrap_or_default(), action.right);
        let scope = action.keyspace.map(|name| format!(" on the keyspace `{name}`"));
        let remedy = match caller.method {
            Method::Anonymous => "send a token (--token-file or KVORUM_TOKEN)",
            _ => "an admin can grant it with `kvctl user grant`",
        };
        let message = format!(
            "permission denied: the user `{user}` does not have the right `{right}`{}; {remedy}",
            scope.unwrap_or_default()
        );
        Self { kind: RefusalKind::PermissionDenied, message }
    }

    pub(super) fn not_ready(view: &View) -> Self {
        let message = format!(
            "not ready: {}; until this node knows the cluster's users, it accepts only the \
             cluster key (--cluster-key-file)",
            view.not_ready_because()
        );
        Self { kind: RefusalKind::NotReady, message }
    }

    pub(super) fn out_of_date() -> Self {
        let message =
            "this node does not know the credentials, but its list of users is out of date; retry";
        Self { kind: RefusalKind::NotReady, message: message.to_owned() }
    }
}

impl From<Refusal> for RequestError {
    /// What a client makes of a refusal if it does not know the kind: it retries elsewhere only if
    /// another node may decide differently.
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal.kind {
            RefusalKind::Unauthenticated | RefusalKind::PermissionDenied => FailureKind::Invalid,
            RefusalKind::NotReady => FailureKind::Rejected,
            RefusalKind::RateLimited { .. } => FailureKind::Overloaded,
        };
        Self::new(kind, refusal.message)
    }
}
