//! A minimal etcd client: three methods of the gRPC service `etcdserverpb.KV`, with only the
//! message fields that are needed. Reads are linearizable, as is etcd's default.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::Error;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::store::no_response;

#[derive(Debug, Clone)]
pub(crate) struct Etcd {
    endpoint: String,
    channel: Channel,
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

/// A response whose fields are all ignored.
#[derive(Clone, PartialEq, Message)]
struct Done {}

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
        Ok(Etcd { endpoint: endpoint.to_owned(), channel })
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        let range = RangeRequest { key, range_end: Bytes::new(), limit: 1 };
        let found: RangeResponse = self.call("/etcdserverpb.KV/Range", range, false).await?;
        Ok(found.kvs.into_iter().next().map(|pair| pair.value))
    }

    pub(super) async fn put(&self, key: Bytes, value: Bytes) -> Result<(), Error> {
        let put = PutRequest { key, value };
        self.call("/etcdserverpb.KV/Put", put, true).await.map(|Done {}| ())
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

    async fn call<Q, A>(&self, path: &'static str, request: Q, is_write: bool) -> Result<A, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let failed = |message: String| no_response(&self.endpoint, is_write, message);
        let mut service = Grpc::new(self.channel.clone());
        service.ready().await.map_err(|error| failed(error.to_string()))?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::default());
        let response = service.unary(Request::new(request), path, codec).await;
        let from_status = |status: Status| failed(status.message().to_owned());
        response.map(tonic::Response::into_inner).map_err(from_status)
    }
}
