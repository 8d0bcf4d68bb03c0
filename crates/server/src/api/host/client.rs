//! A client of a protocol from another crate, and its session.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kvorum_cluster::CacheSettings;
use kvorum_frontend::watch::{Chunks, WatchError, WatchRequest};
use kvorum_frontend::{
    ApiRequest, Failure, KeySample, KeyWrite, Operation, Outcome, Part, Refusal, Reply, ReplySink,
    RequestKind, Right, Rights, Submission, Target, lock,
};
use kvorum_node::{ClientOperation, FailureKind, RequestError, strong};
use kvorum_record::KeyspaceId;
use tokio::time::Instant;

use crate::api::admin::Databases;
use crate::api::data::{self, Counted, Session};
use crate::api::server_access::ServerAccess;
use crate::api::{Action, Principal, watch};
use crate::runtime::usage::Port;

pub(super) struct ProtocolClient {
    pub(super) principal: Mutex<Principal>,
    /// As of its login.
    pub(super) is_anonymous: bool,
    pub(super) port: Port,
    pub(super) stopped: tokio::sync::watch::Receiver<bool>,
    pub(super) databases: Arc<Databases>,
}

impl ProtocolClient {
    fn principal(&self) -> Principal {
        lock(&self.principal).clone()
    }
}

impl kvorum_frontend::Principal for ProtocolClient {
    fn user_name(&self) -> Option<Arc<str>> {
        self.principal().user_name().cloned()
    }

    fn is_anonymous(&self) -> bool {
        self.is_anonymous
    }

    fn exchange(
        &self,
        kind: RequestKind,
        request: ApiRequest,
        arrived: std::time::Instant,
    ) -> BoxFuture<'static, Result<Reply, RequestError>> {
        let counted = Counted::in_keyspace(&request.keyspace, arrived);
        let called = data::call(&mut lock(&self.principal), kind, counted, |turn| {
            let deadline = turn.time_of(arrived).min(turn.now()) + request.timeout;
            Ok((request, deadline))
        });
        Box::pin(async move {
            let Ok(called) = called.await else {
                let failure = if kind.is_write() {
                    FailureKind::Indeterminate
                } else {
                    FailureKind::Rejected
                };
                return Err(RequestError::new(failure, "the node has stopped during the request"));
            };
            Ok(called.reply)
        })
    }

    fn watch(&self, request: WatchRequest) -> BoxFuture<'static, Result<Chunks, WatchError>> {
        Box::pin(watch::start(self.principal(), request, self.stopped.clone()))
    }

    fn max_pair_bytes(&self, keyspace: &str) -> usize {
        let mut principal = lock(&self.principal);
        data::refresh(&mut principal);
        data::max_pair_bytes(&principal, keyspace)
    }

    fn open(&self, sink: Box<dyn ReplySink>) -> Box<dyn kvorum_frontend::Session> {
        Box::new(ProtocolSession(Session::open(self.principal(), self.port, sink)))
    }

    fn authorize(&self, target: Target, right: Right) -> Result<(), Refusal> {
        let mut principal = lock(&self.principal);
        data::refresh(&mut principal);
        let name = if right == Right::Read { "get" } else { "update" };
        principal.authorize(Action::new(name, right).on_target(target))
    }

    fn admit(&self, target: Target, right: Right) -> Result<(), Refusal> {
        let mut principal = lock(&self.principal);
        let now = data::refresh(&mut principal);
        let get = ClientOperation::Get { key: Bytes::new(), level: None, consistency: None };
        let mut request = target.request(Duration::ZERO, get);
        if right == Right::Write {
            request.acts_as = Some(("script", right));
        }
        if let Some(observer) = principal.admit(&request, now)? {
            observer.on_reply(&strong::Outcome::unapplied(None).into_value());
        }
        Ok(())
    }

    fn rights(&self) -> Result<Arc<dyn Rights>, Refusal> {
        Ok(Arc::new(ServerAccess::of(&self.principal())?))
    }

    fn create(
        &self,
        target: Target,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<KeyspaceId, Failure>> {
        Box::pin(async move {
            Ok(self.databases.create(self.principal(), target, None, deadline).await?)
        })
    }

    fn create_cache(
        &self,
        target: Target,
        settings: CacheSettings,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<KeyspaceId, Failure>> {
        Box::pin(async move {
            Ok(self.databases.create(self.principal(), target, Some(settings), deadline).await?)
        })
    }

    fn set_cache(
        &self,
        target: Target,
        others: Vec<Target>,
        settings: CacheSettings,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            Ok(self
                .databases
                .set_cache(self.principal(), target, &others, settings, deadline)
                .await?)
        })
    }

    fn truncate(
        &self,
        targets: Vec<Target>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(
            async move { Ok(self.databases.truncate(self.principal(), &targets, deadline).await?) },
        )
    }

    fn admit_flush(&self, target: Target) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Ok(self.databases.admit_flush(self.principal(), target).await?) })
    }

    fn set_notifications(
        &self,
        target: Target,
        others: Vec<Target>,
        bits: u32,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            Ok(self
                .databases
                .set_notifications(self.principal(), target, &others, bits, deadline)
                .await?)
        })
    }
}

struct ProtocolSession(Session);

impl kvorum_frontend::Session for ProtocolSession {
    fn submit(&mut self, batch: &mut Vec<Submission>) {
        let are_keys_reported = self.0.are_keys_reported;
        self.0.turn(|turn| {
            for Submission { id, kind, bytes, mut request } in batch.drain(..) {
                request.are_keys_reported = are_keys_reported;
                if let Some(ticket) = turn.reserve(id, kind, bytes, Counted::No) {
                    let deadline = turn.now() + request.timeout;
                    turn.submit(ticket, request, deadline);
                }
            }
        });
    }

    fn admit_part(&mut self, part: Part<'_>) -> bool {
        self.0.admit_part(part)
    }

    fn mark_sent(&self, weight: usize) {
        self.0.mark_sent(weight);
    }

    fn refusal(&self) -> Option<&Refusal> {
        self.0.refusal()
    }

    fn count(
        &self,
        keyspace: &str,
        since: Duration,
        commands: &mut dyn Iterator<Item = (Operation, Outcome)>,
    ) {
        self.0.count(keyspace, since, commands);
    }

    fn flush_counts(&self) {
        data::flush_counts();
    }

    fn count_delay(&self, delay: Duration) {
        self.0.delay.set(delay);
    }

    fn take_over_keys(&mut self) {
        self.0.are_keys_reported = true;
    }

    fn sample_key(&self, sample: KeySample<'_>) {
        data::count_key(sample);
    }

    fn audits_writes(&self, keyspace: &str) -> bool {
        self.0.audits_writes(keyspace)
    }

    fn audit_write(&self, write: KeyWrite<'_>) {
        self.0.audit_write(write);
    }
}
