//! Why the entry point turns a request away. A refused request has not been applied.

use kvorum_cluster::View;
use kvorum_frontend::{Refusal, RefusalKind};

use super::action::Action;
use super::identity::{Caller, Method};

pub(super) fn unauthenticated(why: impl std::fmt::Display) -> Refusal {
    Refusal { kind: RefusalKind::Unauthenticated, message: format!("unauthenticated: {why}") }
}

pub(super) fn protected() -> Refusal {
    let message = "unauthenticated: this node is in protected mode, so clients without a token \
                   are served only on loopback; secure the cluster and send a token (see `kvctl \
                   security --help`), or, if every machine that reaches it may read and change \
                   all data, restart the nodes with --open";
    Refusal { kind: RefusalKind::Protected, message: message.to_owned() }
}

/// The message is the same whether or not the keyspace exists.
pub(super) fn permission_denied(caller: &Caller, action: Action<'_>) -> Refusal {
    let user = caller.user.as_deref().unwrap_or_default();
    let right = action.right;
    let scope = action.keyspace.map(|name| format!(" on the keyspace `{name}`"));
    let remedy = match caller.method {
        Method::Anonymous => "send a token (--token-file or KVORUM_TOKEN)",
        _ => "an admin can grant it with `kvctl user grant`",
    };
    let message = format!(
        "permission denied: the user `{user}` does not have the right `{right}`{}; {remedy}",
        scope.unwrap_or_default()
    );
    Refusal { kind: RefusalKind::PermissionDenied, message }
}

pub(super) fn not_ready(view: &View) -> Refusal {
    let message = format!(
        "not ready: {}; until this node knows the cluster's users, it accepts only the \
             cluster key (--cluster-key-file)",
        view.not_ready_because()
    );
    Refusal { kind: RefusalKind::NotReady, message }
}

pub(super) fn out_of_date() -> Refusal {
    let message =
        "this node does not know the credentials, but its list of users is out of date; retry";
    Refusal { kind: RefusalKind::NotReady, message: message.to_owned() }
}
