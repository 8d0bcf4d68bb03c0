//! A gRPC connection on which every call names the client's cluster, and every response is checked
//! against it.

use core::task::{Context, Poll};

use kvorum_wire::CLUSTER_HEADER;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service, StdError};
use tonic::transport::{self, Endpoint};

use crate::transport::identity::ClusterPin;

/// A connection to one node.
#[derive(Debug, Clone)]
pub(crate) struct Channel {
    transport: transport::Channel,
    cluster: ClusterPin,
}

impl Channel {
    pub(crate) async fn connect(
        endpoint: &Endpoint,
        cluster: &ClusterPin,
    ) -> Result<Self, transport::Error> {
        Ok(Self { transport: endpoint.connect().await?, cluster: cluster.clone() })
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.transport.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let expected = self.cluster.header().and_then(|id| id.as_encoded_bytes().try_into().ok());
        if let Some(id) = expected {
            request.headers_mut().insert(CLUSTER_HEADER, id);
        }
        let response = self.transport.call(request);
        let cluster = self.cluster.clone();
        Box::pin(async move {
            let response = response.await?;
            let reported = response.headers().get(CLUSTER_HEADER);
            cluster.check(reported.and_then(|id| id.to_str().ok()).unwrap_or_default())?;
            Ok(response)
        })
    }
}
