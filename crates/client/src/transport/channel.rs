//! A gRPC connection on which every call names the client's cluster and carries its token, and
//! every response is checked against that cluster.

use core::task::{Context, Poll};
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use kvorum_tls_client::Protocol;
use kvorum_wire::{CLUSTER_HEADER, MEMBER_HEADER};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, Uri};
use tonic::codegen::{BoxFuture, Service, StdError};
use tonic::metadata::BinaryMetadataValue;
use tonic::transport::{self, Endpoint};

use crate::transport::dialer::Dialer;
use crate::transport::socket::{Diagnosis, Mismatch};

/// A connection to one node.
#[derive(Debug, Clone)]
pub(crate) struct Channel {
    transport: transport::Channel,
    dialer: Dialer,
    diagnosis: Diagnosis,
    /// The member that is to serve the calls, if it matters.
    member: Option<BinaryMetadataValue>,
}

impl Channel {
    pub(crate) async fn connect(endpoint: &Endpoint, dialer: &Dialer) -> Result<Self, StdError> {
        let diagnosis = Diagnosis::default();
        let shared = (dialer.clone(), Arc::clone(&diagnosis));
        let connector = tower::service_fn(move |uri: Uri| {
            let (dialer, diagnosis) = shared.clone();
            async move {
                let address = uri.authority().map_or("", |authority| authority.as_str());
                let socket = dialer.dial(address, Protocol::Grpc).await?;
                Ok::<_, StdError>(TokioIo::new(socket.reporting_to(diagnosis)))
            }
        });
        let connected = endpoint.connect_with_connector(connector).await;
        let transport = connected.map_err(|error| explained(error, &diagnosis))?;
        Ok(Self { transport, dialer: dialer.clone(), diagnosis, member: None })
    }

    /// Names a member in every call. Another node then relays the calls to that member.
    pub(crate) fn for_member(self, name: &str) -> Self {
        Self { member: Some(BinaryMetadataValue::from_bytes(name.as_bytes())), ..self }
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.transport.poll_ready(context).map_err(|error| explained(error, &self.diagnosis))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let mut metadata = self.dialer.metadata();
        if let Some(member) = &self.member {
            metadata.insert_bin(MEMBER_HEADER, member.clone());
        }
        request.headers_mut().extend(metadata.into_headers());
        let response = self.transport.call(request);
        let (cluster, diagnosis) = (self.dialer.cluster.clone(), Arc::clone(&self.diagnosis));
        Box::pin(async move {
            let response = response.await.map_err(|error| explained(error, &diagnosis))?;
            let reported = response.headers().get(CLUSTER_HEADER);
            cluster.check(reported.and_then(|id| id.to_str().ok()).unwrap_or_default())?;
            Ok(response)
        })
    }
}

/// Replaces the error of a broken connection by the mismatch that caused it, if any.
fn explained(error: transport::Error, diagnosis: &Diagnosis) -> StdError {
    diagnosis.get().map_or_else(|| error.into(), Mismatch::to_error)
}
