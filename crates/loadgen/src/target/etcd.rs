//! A minimal etcd client: the gRPC services `etcdserverpb.KV` and `Watch`, with only the
//! message fields that are needed. Reads are linearizable, as is etcd's default.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_client::Error;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::store::{Swap, no_response};

#[derive(Debug, Clone)]
pub(crate) struct Etcd {
    endpoint: String,
    channel: Channel,
    timeout: Duration,
}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// The exclusive end of the range. If empty, only `key` is read.
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(int64, tag = "3")]
    limit: i64,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// The revision of the last change.
    #[prost(uint64, tag = "3")]
    mod_revision: u64,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct DeleteRangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, optional, tag = "1")]
    compare: Option<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
    #[prost(message, optional, tag = "3")]
    failure: Option<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct Compare {
    #[prost(int32, tag = "1")]
    result: i32,
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    /// Part of a `oneof`, so 0 must be sent too. An absent key has revision 0.
    #[prost(uint64, optional, tag = "6")]
    mod_revision: Option<u64>,
}

/// Values of `Compare::result`.
const EQUAL: i32 = 0;
const GREATER: i32 = 1;
/// The `Compare::target` that selects `mod_revision`.
const TARGET_MOD: i32 = 2;

/// Exactly one field is set.
#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, optional, tag = "3")]
    response: Option<ResponseOp>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "3")]
    revision: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeResponse>,
}

/// A response whose fields are all ignored.
#[derive(Clone, PartialEq, Message)]
struct Done {}

#[derive(Clone, PartialEq, Message)]
struct WatchRequest {
    /// A `WatchCreateRequest`, whose first two fields are those of a range.
    #[prost(message, optional, tag = "1")]
    create: Option<RangeRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct WatchResponse {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<KeyValue>,
}

/// A watch, which does not resume after a failure.
pub(crate) struct Watch(Streaming<WatchResponse>);

impl Watch {
    pub(super) async fn next_values(&mut self) -> Result<Vec<Bytes>, String> {
        let response = self.0.message().await.map_err(|status| status.to_string())?;
        let response = response.filter(|response| !response.canceled).ok_or("etcd canceled it")?;
        Ok(response.events.into_iter().filter_map(|event| Some(event.kv?.value)).collect())
    }
}

impl Etcd {
    pub(crate) async fn connect(
        endpoint: &str,
        timeout: Duration,
    ) -> Result<Etcd, tonic::transport::Error> {
        let channel = Endpoint::from_shared(format!("http://{endpoint}"))?
            .connect_timeout(timeout)
            .timeout(timeout)
            .tcp_nodelay(true)
            .connect()
            .await?;
        Ok(Etcd { endpoint: endpoint.to_owned(), channel, timeout })
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        Ok(self.read(key).await?.map(|pair| pair.value))
    }

    pub(super) async fn version(&self, key: Bytes) -> Result<u64, Error> {
        Ok(revision(self.read(key).await?.as_ref()))
    }

    pub(super) async fn compare_and_set(
        &self,
        key: Bytes,
        version: u64,
        value: Bytes,
    ) -> Result<Swap, Error> {
        Ok(self.transact(key, version, value).await?.0)
    }

    /// etcd has no increment, so this reads the counter, and repeats a transaction until one
    /// succeeds or the timeout has passed.
    pub(super) async fn increment(&self, key: Bytes) -> Result<(), Error> {
        let (started, endpoint) = (Instant::now(), || self.endpoint.clone());
        let mut current = self.read(key.clone()).await?;
        while started.elapsed() < self.timeout {
            let parse = |pair: &KeyValue| str::from_utf8(&pair.value).ok()?.parse::<i64>().ok();
            let count = current.as_ref().map_or(Some(0), parse);
            let Some(next) = count.and_then(|count| count.checked_add(1)) else {
                let message = "the counter is not a 64-bit integer, or would overflow".into();
                return Err(Error::Invalid { endpoint: endpoint(), message });
            };
            let (version, next) = (revision(current.as_ref()), next.to_string().into());
            match self.transact(key.clone(), version, next).await? {
                (Swap { is_applied: true, .. }, _) => return Ok(()),
                (_, found) => current = found,
            }
        }
        let message = "every transaction until the timeout conflicted with another".into();
        Err(Error::Rejected { endpoint: endpoint(), message })
    }

    pub(super) async fn put(&self, key: Bytes, value: Bytes) -> Result<(), Error> {
        let put = PutRequest { key, value };
        self.call("/etcdserverpb.KV/Put", put, true).await.map(|Done {}| ())
    }

    pub(super) async fn put_both(&self, pairs: [(Bytes, Bytes); 2]) -> Result<bool, Error> {
        let key = pairs[0].0.clone();
        let exists = Compare { result: GREATER, target: TARGET_MOD, key, mod_revision: Some(0) };
        let put = |(key, value)| RequestOp { range: None, put: Some(PutRequest { key, value }) };
        let request =
            TxnRequest { compare: Some(exists), success: pairs.map(put).into(), failure: None };
        let done: TxnResponse = self.call("/etcdserverpb.KV/Txn", request, true).await?;
        Ok(done.succeeded)
    }

    /// Returns once the watch is established. etcd keeps it open after the last request.
    pub(super) async fn watch(&self, from: String, to: String) -> Result<Watch, String> {
        let range = RangeRequest { key: from.into(), range_end: to.into(), limit: 0 };
        let request = Request::new(WatchRequest { create: Some(range) });
        let mut service = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        service.ready().await.map_err(|error| error.to_string())?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let response = service.server_streaming(request, path, ProstCodec::default()).await;
        let mut watch = Watch(response.map_err(|status| status.to_string())?.into_inner());
        watch.next_values().await?;
        Ok(watch)
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        let delete = DeleteRangeRequest { key };
        self.call("/etcdserverpb.KV/DeleteRange", delete, true).await.map(|Done {}| ())
    }

    pub(super) async fn scan(&self, key: Bytes, most: u64) -> Result<Vec<(Bytes, Bytes)>, Error> {
        // etcd iterates over the whole range to count its keys, regardless of the limit.
        let (range_end, limit) = (crate::workload::keys::range_end(&key, most), most as i64);
        let range = RangeRequest { key, range_end, limit };
        let found: RangeResponse = self.call("/etcdserverpb.KV/Range", range, false).await?;
        Ok(found.kvs.into_iter().map(|pair| (pair.key, pair.value)).collect())
    }

    async fn read(&self, key: Bytes) -> Result<Option<KeyValue>, Error> {
        let found: RangeResponse = self.call("/etcdserverpb.KV/Range", only(key), false).await?;
        Ok(found.kvs.into_iter().next())
    }

    /// One transaction that writes `value` if the key has this revision, and otherwise reads it.
    async fn transact(
        &self,
        key: Bytes,
        version: u64,
        value: Bytes,
    ) -> Result<(Swap, Option<KeyValue>), Error> {
        let compare = Compare {
            result: EQUAL,
            target: TARGET_MOD,
            key: key.clone(),
            mod_revision: Some(version),
        };
        let put = PutRequest { key: key.clone(), value };
        let request = TxnRequest {
            compare: Some(compare),
            success: vec![RequestOp { range: None, put: Some(put) }],
            failure: Some(RequestOp { range: Some(only(key)), put: None }),
        };
        let done: TxnResponse = self.call("/etcdserverpb.KV/Txn", request, true).await?;
        let found = done.response.and_then(|response| response.range?.kvs.into_iter().next());
        let version = match done.header {
            Some(header) if done.succeeded => header.revision,
            _ => revision(found.as_ref()),
        };
        Ok((Swap { is_applied: done.succeeded, version }, found))
    }

    async fn call<Q, A>(&self, path: &'static str, request: Q, is_write: bool) -> Result<A, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let failed = |message: String| no_response(&self.endpoint, is_write, message);
        // tonic's default limit of 4 MiB would fail a long scan that etcd has answered.
        let mut service = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        service.ready().await.map_err(|error| failed(error.to_string()))?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::default());
        let response = service.unary(Request::new(request), path, codec).await;
        let from_status = |status: Status| error_of(&self.endpoint, &status, is_write);
        response.map(tonic::Response::into_inner).map_err(from_status)
    }
}

fn error_of(endpoint: &str, status: &Status, is_write: bool) -> Error {
    let (endpoint, message) = (endpoint.to_owned(), status.message().to_owned());
    match status.code() {
        Code::ResourceExhausted if message.contains("too many requests") => {
            Error::Overloaded { endpoint, message }
        }
        // etcd checks its quota again when it applies a write, and then keeps that write.
        Code::ResourceExhausted if message.contains("space exceeded") => {
            no_response(&endpoint, is_write, message)
        }
        Code::InvalidArgument
        | Code::OutOfRange
        | Code::ResourceExhausted
        | Code::PermissionDenied
        | Code::Unauthenticated => Error::Invalid { endpoint, message },
        Code::FailedPrecondition => Error::Rejected { endpoint, message },
        _ => no_response(&endpoint, is_write, message),
    }
}

/// The range of a single key.
fn only(key: Bytes) -> RangeRequest {
    RangeRequest { key, range_end: Bytes::new(), limit: 1 }
}

fn revision(pair: Option<&KeyValue>) -> u64 {
    pair.map_or(0, |pair| pair.mod_revision)
}

#[cfg(test)]
mod tests {
    use kvorum_client::Outcome;

    use super::*;

    #[test]
    fn a_write_that_etcd_refuses_is_not_in_doubt() {
        for (status, outcome) in [
            (Status::invalid_argument("etcdserver: request is too large"), Outcome::NotApplied),
            (Status::resource_exhausted("etcdserver: too many requests"), Outcome::NotApplied),
            (Status::resource_exhausted("mvcc: database space exceeded"), Outcome::Unknown),
            (Status::unavailable("etcdserver: request timed out"), Outcome::Unknown),
        ] {
            assert_eq!(error_of("e1:2379", &status, true).outcome(), outcome, "{status}");
        }
    }
}
