//! Keeps clients of other clusters out of the client port: a call that names another cluster is
//! rejected before it is executed, and every response reports this node's cluster.

use kvorum_wire::v1;
use kvorum_wire::{CLUSTER_HEADER, WRONG_CLUSTER_HEADER};
use tokio::sync::watch;
use tonic::codegen::http;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Response, Status};

use super::status;
use crate::runtime::control_loop::Snapshot;

const HEXADECIMAL: &str = "hexadecimal digits are a valid header value";

#[derive(Clone)]
pub(crate) struct ClusterGuard(pub(crate) watch::Receiver<Snapshot>);

impl ClusterGuard {
    /// Adds the cluster id to a gRPC response.
    pub(crate) fn stamp<B>(&self, mut response: http::Response<B>) -> http::Response<B> {
        // A rejection by a node of another cluster must reach the client unchanged: it proves that
        // the call was not executed.
        if !response.headers().contains_key(WRONG_CLUSTER_HEADER) {
            let id = self.reported().try_into().expect(HEXADECIMAL);
            response.headers_mut().insert(CLUSTER_HEADER, id);
        }
        response
    }

    /// Checks a raw TCP stream before `open` accepts it, and adds the cluster id to the response.
    pub(crate) fn open_plain<T>(
        &self,
        metadata: &MetadataMap,
        open: impl FnOnce() -> Result<Response<T>, Status>,
    ) -> Result<Response<T>, Status> {
        self.check(metadata)?;
        let mut response = open()?;
        let id = self.reported().try_into().expect(HEXADECIMAL);
        response.metadata_mut().insert(CLUSTER_HEADER, id);
        Ok(response)
    }

    /// Empty until there is a layout: before that the node may still join another cluster, so
    /// clients must not adopt its id.
    fn reported(&self) -> String {
        let view = &self.0.borrow().view;
        let cluster = view.cluster.filter(|_| view.layout.is_some());
        cluster.map_or_default(|cluster| cluster.to_string())
    }

    fn check(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let Some(expected) = metadata.get(CLUSTER_HEADER) else { return Ok(()) };
        let expected = expected.to_str().unwrap_or("?").to_ascii_lowercase();
        let cluster = self.0.borrow().view.cluster;
        let message = match cluster.map(|cluster| cluster.to_string()) {
            Some(own) if own.starts_with(&expected) => return Ok(()),
            Some(own) => kvorum_wire::wrong_cluster(&own, &expected),
            None => format!("the node has not joined cluster {expected} yet; see its /readyz"),
        };
        let kind = v1::error::Kind::Rejected.into();
        let mut status = status::of_error(v1::Error { kind, message, ..Default::default() });
        status.metadata_mut().insert(WRONG_CLUSTER_HEADER, MetadataValue::from_static("1"));
        Err(status)
    }
}

impl Interceptor for ClusterGuard {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.check(request.metadata()).map(|()| request)
    }
}
