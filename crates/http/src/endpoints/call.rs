//! One HTTP request that has passed its checks, and the operations that it runs on the node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_cluster::{Consistency, Mode, SAFE_DEFAULTS_PROTOCOL};
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::memory::Download;
use kvorum_frontend::{ApiRequest, Host, Principal, Refusal, Reply, RequestKind, lock, random};
use kvorum_node::strong::{Condition, Expiry, Update, Updated};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, FailureKind};
use kvorum_quorum::Level;
use kvorum_record::{KeyspaceId, Record};
use kvorum_wire::Priority;

use super::json::{self, Found, strong_version};
use crate::error::{ApiError, Code};
use crate::request::parameters::Parameters;
use crate::request::write_id::{self, WriteId};
use crate::routes::Target;
use crate::routes::parameter::{
    AMOUNT, CONTEXT, IF_MATCH, IF_NONE_MATCH, NO_TTL, PRIORITY, READ_LEVEL, TTL, WRITE_ID,
    WRITE_LEVEL,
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
    /// Whether the `Idempotency-Key` is one that the client has made up, such as a UUID.
    has_foreign_id: bool,
    download: Mutex<Download>,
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

pub(super) struct Stored {
    /// Only in a strong keyspace.
    pub(super) version: Option<u64>,
    /// Empty unless the keyspace is causal, and the key has no other value.
    pub(super) context: Bytes,
}

pub(super) struct Counter {
    pub(super) value: i64,
    pub(super) version: u64,
}

impl Counter {
    /// Many parsers round a number above 2^53, so the sum is also there as a string.
    pub(super) fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "value": self.value,
            "value_string": self.value.to_string(),
            "version": self.version.to_string(),
        })
    }
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        host: &'a dyn Host,
        principal: Arc<dyn Principal>,
        target: Target,
        parameters: Parameters,
        body: Bytes,
        arrived: Instant,
        download: Download,
    ) -> Result<Self, ApiError> {
        let id = parameters.parsed::<WriteId>(&WRITE_ID).ok().flatten().map(|id| {
            let method = target.route.method.as_str().as_bytes();
            let mut content = vec![method, target.keyspace.as_bytes(), &target.key, &body];
            for parameter in [&AMOUNT, &TTL, &NO_TTL, &CONTEXT, &IF_MATCH, &IF_NONE_MATCH] {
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
            has_foreign_id: id.is_none() && parameters.get(&WRITE_ID).is_some(),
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
            request.issue = self.id.map(WriteId::origin);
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
                if !is_write && !lock(&self.download).try_add(reply.weight) {
                    return Err(ApiError::new(&Code::OVERLOADED, Download::REFUSAL));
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

    /// # Errors
    /// The client relies on an id with which no node can keep the write from applying twice.
    pub(super) fn attempt(&self, index: usize) -> Result<Option<Attempt>, ApiError> {
        if self.has_foreign_id {
            let why = format!("invalid `{}`: {}", WRITE_ID.name, write_id::REMEDY);
            return Err(ApiError::invalid(why));
        }
        Ok(self.attempt_without_foreign_id(index))
    }

    /// A write to a strong keyspace always gets an id, with which the node repeats it if its leader
    /// fails. In other keyspaces, an id costs a read.
    fn attempt_without_foreign_id(&self, index: usize) -> Option<Attempt> {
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
        let ClientResponse::Value { record, context, as_of_ms, replicas, .. } =
            self.read(key, level).await?
        else {
            unreachable!("a get returns a value");
        };
        let values = record.map_or_default(|record| json::live_values(&record, as_of_ms));
        Ok(Got { values, context, is_sloppy: replicas.sloppy })
    }

    pub(super) async fn get_record(&self, key: Bytes) -> Result<Option<Record>, ApiError> {
        match self.read(key, self.read_level).await? {
            ClientResponse::Value { record, .. } => Ok(record),
            _ => unreachable!("a get returns a value"),
        }
    }

    async fn read(&self, key: Bytes, level: Option<Level>) -> Result<ClientResponse, ApiError> {
        let get = ClientOperation::Get { key, level, consistency: self.consistency };
        Ok(self.run(RequestKind::Get, self.request(get)).await?.response)
    }

    pub(super) async fn put(&self, write: Write, value: Bytes) -> Result<Stored, ApiError> {
        let put = ClientOperation::Put {
            key: write.key.clone(),
            value: value.clone(),
            ttl_ms: write.ttl_ms,
            expires_at_ms: None,
            level: self.write_level,
            consistency: self.consistency,
            attempt: self.attempt(write.index)?,
            context: write.context,
            copy: None,
        };
        let reply = self.run(RequestKind::Put, self.request(put)).await?;
        let ClientResponse::Written { dot, .. } = reply.response else {
            unreachable!("a put returns its version");
        };
        let causal = self.host.with_view(|view| {
            let keyspace = view.catalog.by_name(&self.keyspace)?;
            (keyspace.mode == Mode::Causal).then_some(keyspace.id)
        });
        let context = match causal {
            Some(keyspace) => Box::pin(self.context_of(keyspace, write.key, &value)).await,
            None => Bytes::new(),
        };
        Ok(Stored { version: strong_version(dot.actor, dot.time.to_bits()), context })
    }

    /// The context for a client that knows only `value`; empty if there is none.
    ///
    /// A context covers all earlier versions of each writer, so one made of the put's own version
    /// could replace a sibling that the client has never seen. That of a read which finds no other
    /// value cannot.
    async fn context_of(&self, keyspace: KeyspaceId, key: Bytes, value: &Bytes) -> Bytes {
        let get =
            ClientOperation::Get { key, level: self.write_level, consistency: self.consistency };
        let left = self.timeout.saturating_sub(self.arrived.elapsed());
        let response = self.host.call_internal(keyspace, left, get).await;
        let ClientResponse::Value { record: Some(record), context, as_of_ms, .. } = response else {
            return Bytes::new();
        };
        let found = json::live_values(&record, as_of_ms);
        let is_only_value = !found.is_empty() && found.iter().all(|it| it.value == value);
        if is_only_value { context } else { Bytes::new() }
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
            attempt: self.attempt(write.index)?,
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
        let condition = match &update {
            Update::Set { condition, .. } | Update::Delete { condition } => condition,
            _ => &Condition::Always,
        };
        if matches!(condition, Condition::VersionIn(_) | Condition::VersionNotIn(_))
            && self.host.with_view(|view| view.protocol() < SAFE_DEFAULTS_PROTOCOL)
        {
            return Err(ApiError::invalid(
                "until the cluster's upgrade is complete, a write takes only `If-Match` with one \
                 version, or `If-None-Match: *`",
            ));
        }
        // A key never returns to a version, so this write applies at most once with any id.
        let attempt = if let Condition::Version(_) = condition {
            self.attempt_without_foreign_id(write.index)
        } else {
            self.attempt(write.index)?
        };
        let operation = ClientOperation::update(write.key, update, attempt);
        Ok(self.run(kind, self.request(operation)).await?.response.into_updated()?)
    }
}
