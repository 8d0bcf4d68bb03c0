//! One HTTP request that has passed its checks, and the operations that it runs on the node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_cluster::{Consistency, Mode};
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::{ApiRequest, Host, Principal, Refusal, Reply, RequestKind, lock, random};
use kvorum_node::strong::{Expiry, Update, Updated};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, FailureKind};
use kvorum_quorum::Level;
use kvorum_wire::Priority;

use super::json::{self, Found, strong_version};
use crate::downloads::Download;
use crate::error::{ApiError, Code};
use crate::request::parameters::Parameters;
use crate::request::write_id::WriteId;
use crate::routes::Target;
use crate::routes::parameter::{
    AMOUNT, CONTEXT, IF_ABSENT, IF_MATCH, NO_TTL, PRIORITY, READ_LEVEL, TTL, WRITE_ID, WRITE_LEVEL,
};

pub(crate) struct Call<'a> {
    host: &'a dyn Host,
    pub(super) principal: Arc<dyn Principal>,
    pub(super) keyspace: String,
    pub(super) key: Bytes,
    pub(super) parameters: Parameters,
    pub(super) body: Bytes,
    pub(super) read_level: Option<Level>,
    pub(super) write_level: Option<Level>,
    pub(super) consistency: Option<Consistency>,
    /// All operations share this time, which counts from `arrived`.
    pub(super) timeout: Duration,
    pub(super) arrived: Instant,
    priority: Priority,
    id: Option<WriteId>,
    download: Mutex<Download<'a>>,
    has_counted_fallback: AtomicBool,
}

/// A write to one key.
pub(super) struct Write {
    /// Its place among the operations of its request.
    pub(super) index: usize,
    pub(super) key: Bytes,
    pub(super) ttl_ms: Option<u64>,
    pub(super) context: Bytes,
}

pub(super) struct Got {
    /// Newest first. Several are siblings.
    pub(super) values: Vec<Found>,
    pub(super) context: Bytes,
    is_sloppy: bool,
}

pub(super) struct Counter {
    pub(super) value: i64,
    pub(super) version: u64,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        host: &'a dyn Host,
        principal: Arc<dyn Principal>,
        target: Target,
        parameters: Parameters,
        body: Bytes,
        arrived: Instant,
        download: Download<'a>,
    ) -> Result<Self, ApiError> {
        let id = parameters.parsed::<WriteId>(&WRITE_ID)?.map(|id| {
            let method = target.route.method.as_str().as_bytes();
            let mut content = vec![method, target.keyspace.as_bytes(), &target.key, &body];
            for parameter in [&AMOUNT, &TTL, &NO_TTL, &CONTEXT, &IF_MATCH, &IF_ABSENT] {
                if let Some(value) = parameters.get(parameter) {
                    content.extend([parameter.name.as_bytes(), value]);
                }
            }
            id.for_content(&content)
        });
        Ok(Self {
            host,
            principal,
            keyspace: target.keyspace,
            key: target.key,
            body,
            read_level: parameters.parsed(&READ_LEVEL)?,
            write_level: parameters.parsed(&WRITE_LEVEL)?,
            consistency: parameters.consistency()?,
            timeout: parameters.timeout()?,
            priority: parameters.parsed(&PRIORITY)?.unwrap_or_default(),
            parameters,
            arrived,
            id,
            download: Mutex::new(download),
            has_counted_fallback: AtomicBool::new(false),
        })
    }

    /// Whether a fallback node has counted towards the quorum of any of the call's requests.
    pub(crate) fn has_counted_fallback(&self) -> bool {
        self.has_counted_fallback.load(Ordering::Relaxed)
    }

    pub(super) fn request(&self, operation: ClientOperation) -> ApiRequest {
        ApiRequest::new(self.keyspace.clone(), self.timeout, operation)
    }

    /// See [`Coverage::attach`].
    pub(super) fn attach_coverage(&self, request: &mut ApiRequest) -> Option<Coverage> {
        self.host.with_view(|view| Coverage::attach(request, view))
    }

    /// Starts a request. The response in its reply is never a failure.
    pub(super) fn run(
        &self,
        kind: RequestKind,
        mut request: ApiRequest,
    ) -> impl Future<Output = Result<Reply, ApiError>> {
        request.is_bulk = self.priority == Priority::Bulk;
        let is_write = request.operation.is_write();
        if is_write {
            request.anchor = self.id.map(|id| id.anchor);
        }
        let exchange = self.principal.exchange(kind, request, self.arrived);
        async move {
            let reply = exchange.await?;
            use ClientResponse::{Value, Written};
            if let Value { replicas, .. } | Written { replicas, .. } = &reply.response
                && replicas.sloppy
            {
                self.has_counted_fallback.store(true, Ordering::Relaxed);
            }
            let ClientResponse::Failed(mut error) = reply.response else {
                // A write has been applied, so its result must reach the client.
                if !is_write {
                    lock(&self.download).grow(reply.weight)?;
                }
                return Ok(reply);
            };
            if let Some(kind) = reply.refusal {
                return Err(Refusal { kind, message: error.message }.into());
            }
            // Neither proves that no replica has stored the write.
            if is_write && matches!(error.kind, FailureKind::DataLoss | FailureKind::TimedOut) {
                error.kind = FailureKind::Indeterminate;
            }
            Err(error.into())
        }
    }

    /// A write to a strong keyspace always gets an id, with which the node repeats it if its leader
    /// fails. In other keyspaces, an id costs a read.
    pub(super) fn attempt(&self, index: usize) -> Option<Attempt> {
        if let Some(id) = self.id {
            return Some(id.attempt(index, self.host));
        }
        let is_strong = self.host.with_view(|view| {
            let keyspace = view.catalog.by_name(&self.keyspace);
            keyspace.is_some_and(|keyspace| view.catalog.is_strong(keyspace.id))
        });
        if !is_strong {
            return None;
        }
        Some(Attempt { id: random(), retried_after_ms: None, first_asked: None })
    }

    pub(super) async fn get(&self, key: Bytes, level: Option<Level>) -> Result<Got, ApiError> {
        let get = ClientOperation::Get { key, level, consistency: self.consistency };
        let reply = self.run(RequestKind::Get, self.request(get)).await?;
        let ClientResponse::Value { record, context, as_of_ms, replicas, .. } = reply.response
        else {
            unreachable!("a get returns a value");
        };
        let values = record.map_or_default(|record| json::live_values(&record, as_of_ms));
        Ok(Got { values, context, is_sloppy: replicas.sloppy })
    }

    /// Returns the new version, if the keyspace is strong.
    pub(super) async fn put(&self, write: Write, value: Bytes) -> Result<Option<u64>, ApiError> {
        let put = ClientOperation::Put {
            key: write.key,
            value,
            ttl_ms: write.ttl_ms,
            expires_at_ms: None,
            level: self.write_level,
            consistency: self.consistency,
            attempt: self.attempt(write.index),
            context: write.context,
            copy: None,
        };
        match self.run(RequestKind::Put, self.request(put)).await?.response {
            ClientResponse::Written { dot, .. } => {
                Ok(strong_version(dot.actor, dot.time.to_bits()))
            }
            _ => unreachable!("a put returns its version"),
        }
    }

    /// In a causal keyspace, a delete without a context removes the values that it finds.
    pub(super) async fn delete(&self, mut write: Write) -> Result<(), ApiError> {
        let mode = self.host.with_view(|view| Some(view.catalog.by_name(&self.keyspace)?.mode));
        if write.context.is_empty() && mode == Some(Mode::Causal) {
            let got = self.get(write.key.clone(), self.write_level).await?;
            // A context that covers nothing would delete nothing, and report a success.
            if got.is_sloppy && got.values.is_empty() {
                return Err(ApiError::new(
                    &Code::UNAVAILABLE,
                    "the reachable nodes have no value to delete, but the other replicas may; try \
                     again, or use w=one",
                ));
            }
            write.context = got.context;
        }
        let delete = ClientOperation::Delete {
            key: write.key,
            level: self.write_level,
            consistency: self.consistency,
            attempt: self.attempt(write.index),
            context: write.context,
        };
        self.run(RequestKind::Delete, self.request(delete)).await?;
        Ok(())
    }

    pub(super) async fn increment(&self, write: Write, amount: i64) -> Result<Counter, ApiError> {
        let update = Update::Increment { amount, expiry: Expiry::Ttl(write.ttl_ms) };
        let updated = self.update(RequestKind::Increment, write, update).await?;
        match String::from_utf8_lossy(&updated.output).parse() {
            Ok(value) => Ok(Counter { value, version: updated.version }),
            Err(_) => Err(ApiError::invalid("the id belongs to another write; get a new one")),
        }
    }

    pub(super) async fn update(
        &self,
        kind: RequestKind,
        write: Write,
        update: Update,
    ) -> Result<Updated, ApiError> {
        let is_quorum = self.write_level.is_none_or(|level| level == Level::Quorum);
        if !is_quorum || self.consistency == Some(Consistency::Sloppy) || !write.context.is_empty()
        {
            return Err(ApiError::invalid(
                "conditions and counters always use a majority of the replicas; omit `w`, `sloppy` \
                 and the context",
            ));
        }
        let operation = ClientOperation::update(write.key, update, self.attempt(write.index));
        Ok(self.run(kind, self.request(operation)).await?.response.into_updated()?)
    }
}
