//! Observes every decision of the API, and keeps the records: the audit log, the counts of
//! refusals, and the list of anonymous and unencrypted clients.

mod allowances;
mod exposure;
mod meter;
mod open_clients;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_auth::Security;
use kvorum_frontend::{Refusal, RefusalKind};

use super::action::Action;
use super::audit::{AuditLog, Class, Entry, Text};
use super::identity::{Caller, Method};
use crate::host::clock::Clock;
use allowances::Allowances;
use open_clients::OpenClients;

pub(crate) use exposure::Listeners;
pub(super) use meter::Meter;
pub(crate) use open_clients::OpenClient;

/// The reasons for refusals, as metrics and the audit log name them.
const REASONS: [&str; 4] = ["unauthenticated", "permission_denied", "not_ready", "rate_limited"];

/// How an administrative change or a data request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Applied,
    /// Definitely not applied.
    Rejected,
    /// It may or may not take effect, for example because the client went away.
    Indeterminate,
}

impl Outcome {
    fn name(self) -> &'static str {
        match self {
            Self::Applied => "ok",
            Self::Rejected => "rejected",
            Self::Indeterminate => "indeterminate",
        }
    }
}

pub(crate) struct Observer {
    node: String,
    clock: Clock,
    listeners: Listeners,
    audit: Option<Arc<AuditLog>>,
    /// Indexed like [`REASONS`].
    refusals: [AtomicU64; REASONS.len()],
    allowances: Allowances,
    open_clients: OpenClients,
}

impl Observer {
    pub(crate) fn new(
        node: &str,
        clock: Clock,
        listeners: Listeners,
        audit: Option<Arc<AuditLog>>,
    ) -> Self {
        Self {
            node: node.to_owned(),
            clock,
            listeners,
            audit,
            refusals: Default::default(),
            allowances: Allowances::default(),
            open_clients: OpenClients::default(),
        }
    }

    /// The observer of an open node on loopback, without an audit log.
    #[cfg(test)]
    pub(crate) fn detached() -> Self {
        let address = (std::net::Ipv4Addr::LOCALHOST, 0).into();
        let listeners = Listeners {
            client: address,
            peer: address,
            http: address,
            protocols: Vec::new(),
            protection: kvorum_config::Protection::Open,
        };
        Self::new("n1", Clock::start(), listeners, None)
    }

    pub(super) fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    pub(crate) fn audit_log(&self) -> Option<&AuditLog> {
        self.audit.as_deref()
    }

    /// The number of refusals so far, by reason.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        REASONS.into_iter().zip(self.refusals.iter().map(|count| count.load(Ordering::Relaxed)))
    }

    /// The anonymous or unencrypted clients of the last ten minutes, the most recent first.
    pub(crate) fn open_clients(&self, now_ms: u64) -> Vec<OpenClient> {
        self.open_clients.recent(now_ms)
    }

    /// The warning that strangers can use this node, if they can.
    pub(crate) fn exposure(&self, security: &Security) -> Option<String> {
        self.listeners.warning(&self.node, security)
    }

    /// The warnings for `status`.
    pub(super) fn warnings(&self, security: &Security) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.exposure(security));
        match &self.audit {
            Some(log) => warnings.extend(log.warnings(&self.node)),
            None if !security.policy().audits_anything() => {}
            None => warnings.push(format!(
                "{} does not record requests to audited keyspaces, because it has no audit log; \
                 restart it with --audit-log FILE",
                self.node
            )),
        }
        warnings
    }

    /// A call or a session has been let in.
    pub(super) fn admitted(&self, caller: &Caller, action: Action<'_>) {
        if is_open(caller) && counts_as_use(action.name) {
            self.note_open_client(caller, self.clock.now().unix_ms);
        }
        if caller.method == Method::ClusterKey {
            let action = Action::new("cluster_key.use", action.right).on(action.name);
            self.record(Class::ClusterKey, caller, action, Outcome::Applied.name());
        }
    }

    pub(super) fn refused(&self, caller: &Caller, action: Action<'_>, refusal: &Refusal) {
        let reason = self.count(refusal.kind);
        self.record(Class::Refusal, caller, action, reason);
    }

    pub(super) fn administered(&self, caller: &Caller, action: Action<'_>, outcome: Outcome) {
        self.record(Class::Administration, caller, action, outcome.name());
    }

    /// Counts a refusal, and returns the name of its reason.
    fn count(&self, kind: RefusalKind) -> &'static str {
        let index = match kind {
            RefusalKind::Unauthenticated | RefusalKind::Protected => 0,
            RefusalKind::PermissionDenied => 1,
            RefusalKind::NotReady => 2,
            RefusalKind::RateLimited { .. } => 3,
        };
        self.refusals[index].fetch_add(1, Ordering::Relaxed);
        REASONS[index]
    }

    fn record(&self, class: Class, caller: &Caller, action: Action<'_>, outcome: &'static str) {
        if let Some(log) = &self.audit {
            log.record(class, || entry(caller, action, outcome));
        }
    }

    fn note_open_client(&self, caller: &Caller, now_ms: u64) {
        if let (Some(address), Some(user)) = (caller.origin.address, &caller.user) {
            self.open_clients.note(address.ip(), user, caller.origin.is_encrypted, now_ms);
        }
    }
}

/// Whether requiring users and TLS would shut this client out.
fn is_open(caller: &Caller) -> bool {
    caller.method == Method::Anonymous || !caller.origin.is_encrypted
}

/// An operator who secures the cluster must not find their own commands in the way. So these do not
/// count, and neither do the calls with which every client connects.
fn counts_as_use(action: &str) -> bool {
    let family = action.split_once('.').map_or(action, |(family, _)| family);
    !matches!(family, "security" | "user" | "token" | "whoami" | "session" | "topology" | "ring")
        && action != "keyspace.list"
}

fn entry(caller: &Caller, action: Action<'_>, outcome: &'static str) -> Entry {
    Entry {
        user: caller.user.clone(),
        auth: match caller.method {
            Method::Anonymous => "none",
            Method::Token => "token",
            Method::Certificate => "certificate",
            Method::ClusterKey => "cluster_key",
        },
        token_id: caller.token_id,
        address: caller.origin.address,
        is_encrypted: caller.origin.is_encrypted,
        action: action.name,
        keyspace: action.keyspace.map(Text::new),
        target: action.target.map(Text::new),
        outcome,
        write: None,
    }
}
