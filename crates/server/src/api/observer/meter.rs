//! What happens to a data request after it has been authorised: the rate limit, the note that its
//! client is active, and the audit line. A request to which none of them applies costs a few
//! comparisons.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kvorum_auth::Security;
use kvorum_auth::rate::Exceeded;
use kvorum_cluster::Now;
use kvorum_frontend::{ApiRequest, Refusal, RefusalKind, TRANSACT};
use kvorum_node::strong::Update;
use kvorum_node::{ClientOperation, ClientResponse, FailureKind};

use super::allowances::Allowance;
use super::writes::AuditedWrites;
use super::{Observer, Outcome, entry, is_open};
use crate::api::audit::{AuditLog, Class, Entry};
use crate::api::identity::{Caller, Holder, Identity};
use crate::api::request::action_of;
use crate::runtime::shard_loop::ReplyObserver;

/// The part of a principal that is looked up once, and used for each request.
pub(in crate::api) struct Meter {
    allowance: Option<Arc<Allowance>>,
    /// The policy, if it audits any keyspace and this node has an audit log.
    auditing: Option<(Arc<Security>, Arc<AuditLog>)>,
    /// For an anonymous or unencrypted client, the last second in which it was noted as active.
    noted_second: Option<AtomicU64>,
}

impl Observer {
    pub(in crate::api) fn meter(&self, identity: &Identity, security: &Arc<Security>) -> Meter {
        let allowance = match &identity.holder {
            Ok(Holder::User(user)) => self.allowances.of(user, security, self.clock),
            Ok(Holder::ClusterKey | Holder::Waiting(_)) | Err(_) => None,
        };
        let log = self.audit.as_ref().filter(|_| security.policy().audits_anything());
        Meter {
            allowance,
            auditing: log.map(|log| (Arc::clone(security), Arc::clone(log))),
            noted_second: is_open(&identity.caller).then(AtomicU64::default),
        }
    }
}

impl Meter {
    /// Charges a request to its user. Returns what has to be told of its reply, if anything.
    pub(in crate::api) fn admit(
        &self,
        observer: &Observer,
        caller: &Caller,
        request: &ApiRequest,
        now: Now,
    ) -> Result<Option<Arc<dyn ReplyObserver>>, Refusal> {
        self.note_activity(observer, caller, now);
        if let Some(allowance) = &self.allowance
            && let Err(exceeded) = allowance.limiter.admit(charged_bytes(request), now.elapsed)
        {
            let refusal = rate_limited(caller, exceeded);
            // A line for each would let one user's flood push out the refusals of all others.
            if is_first_in_second(&allowance.audited_second, now) {
                observer.refused(caller, action_of(request), &refusal);
            } else {
                observer.count(refusal.kind);
            }
            return Err(refusal);
        }
        if let Some(allowance) = &self.allowance
            && request.commands > 1
        {
            allowance.limiter.charge_requests(u64::from(request.commands - 1), now.elapsed);
        }
        let is_update = matches!(request.operation, ClientOperation::Command(_));
        let returns_data = is_update || !request.operation.is_write();
        let allowance = self.allowance.as_ref().filter(|_| returns_data).cloned();
        let Some((security, log)) = &self.auditing else {
            return Ok(allowance.map(|allowance| allowance as _));
        };
        let action = action_of(request);
        // Unlike the request, the action names the default keyspace.
        let keyspace = action.keyspace.unwrap_or_default();
        let next: Option<Arc<dyn ReplyObserver>> = if security.policy().audits(keyspace) {
            let entry = Some(entry(caller, action, Outcome::Indeterminate.name()));
            let (log, outcome) = (Arc::clone(log), OnceLock::new());
            Some(Arc::new(AuditedRequest { log, entry, outcome, allowance }))
        } else {
            allowance.map(|allowance| allowance as _)
        };
        let has_own_keys = request.operation.is_write() && !request.are_keys_reported;
        if has_own_keys && security.policy().audits_writes(keyspace) {
            return Ok(Some(Arc::new(AuditedWrites::new(Arc::clone(log), caller, request, next))));
        }
        Ok(next)
    }

    /// Admits a request only if no rate limit and no audit applies to it.
    pub(in crate::api) fn admit_unobserved(
        &self,
        observer: &Observer,
        caller: &Caller,
        keyspace: &str,
        now: Now,
    ) -> bool {
        self.note_activity(observer, caller, now);
        self.allowance.is_none()
            && !self
                .auditing
                .as_ref()
                .is_some_and(|(security, _)| security.policy().audits(keyspace))
    }

    /// Charges a response with events like a request, or returns how long it has to wait.
    pub(in crate::api) fn pace(
        &self,
        observer: &Observer,
        caller: &Caller,
        bytes: usize,
        now: Now,
    ) -> Option<Duration> {
        self.note_activity(observer, caller, now);
        let allowance = self.allowance.as_ref().filter(|_| bytes > 0)?;
        allowance.limiter.admit(bytes as u64, now.elapsed).err().map(|exceeded| exceeded.wait)
    }

    fn note_activity(&self, observer: &Observer, caller: &Caller, now: Now) {
        if self.noted_second.as_ref().is_some_and(|noted| is_first_in_second(noted, now)) {
            observer.note_open_client(caller, now.unix_ms);
        }
    }
}

/// Writes its line when it is dropped, because a request goes on even if its client disconnects.
struct AuditedRequest {
    log: Arc<AuditLog>,
    entry: Option<Entry>,
    outcome: OnceLock<Outcome>,
    allowance: Option<Arc<Allowance>>,
}

impl ReplyObserver for AuditedRequest {
    fn on_reply(&self, response: &ClientResponse) {
        let is_transaction = self.entry.as_ref().is_some_and(|entry| entry.action == TRANSACT);
        let _ = self.outcome.set(outcome_of(response, is_transaction));
        if let Some(allowance) = &self.allowance {
            allowance.on_reply(response);
        }
    }
}

impl Drop for AuditedRequest {
    fn drop(&mut self) {
        if let Some(entry) = self.entry.take() {
            let outcome = self.outcome.get().map_or(entry.outcome, |outcome| outcome.name());
            self.log.record(Class::Data, || Entry { outcome, ..entry });
        }
    }
}

pub(super) fn outcome_of(response: &ClientResponse, is_transaction: bool) -> Outcome {
    match response {
        ClientResponse::Failed(error) if error.kind == FailureKind::Indeterminate => {
            Outcome::Indeterminate
        }
        ClientResponse::Failed(_) => Outcome::Rejected,
        ClientResponse::Outcome(_) => match response.clone().into_updated() {
            Ok(updated) if updated.is_applied || is_transaction => Outcome::Applied,
            _ => Outcome::Rejected,
        },
        _ => Outcome::Applied,
    }
}

/// Whether this is the first call for `last` in the current second.
fn is_first_in_second(last: &AtomicU64, now: Now) -> bool {
    let second = now.unix_ms / 1000;
    last.load(Ordering::Relaxed) != second && last.swap(second, Ordering::Relaxed) != second
}

/// The bytes that a request is charged before it starts.
fn charged_bytes(request: &ApiRequest) -> u64 {
    let operation = &request.operation;
    let bytes = match operation {
        // An update is also charged its expected value, or its call.
        ClientOperation::Command(command) => {
            operation.key().map_or(0, Bytes::len) + command.update().map_or(0, Update::bytes)
        }
        _ => operation.entry_bytes(),
    };
    request.bytes.unwrap_or(bytes) as u64
}

fn rate_limited(caller: &Caller, exceeded: Exceeded) -> Refusal {
    let Exceeded { unit, per_second, wait, .. } = exceeded;
    let retry_after_ms = u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX);
    let message = format!(
        "rate limit exceeded: the user `{}` is limited to {per_second} {unit} a second on each \
         node (see `kvctl user limit`); retry in {retry_after_ms} ms",
        caller.user.as_deref().unwrap_or_default()
    );
    Refusal { kind: RefusalKind::RateLimited { retry_after_ms }, message }
}
