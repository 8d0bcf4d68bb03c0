//! Opens the byte streams of a client, with or without TLS, and supplies the metadata that every
//! call carries. gRPC channels and raw streams both start here.

use core::time::Duration;

use kvorum_tls_client::{HandshakeErrorKind, Protocol};
use kvorum_wire::{CLUSTER_HEADER, PRIORITY_HEADER, Priority, plain};
use tonic::codegen::StdError;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::Credentials;
use crate::transport::identity::ClusterPin;
use crate::transport::socket::{Socket, TlsFailure};

/// Timeout for the TCP handshake, which needs no work from the node's process.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// What all connections of a client share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Dialer {
    pub(crate) cluster: ClusterPin,
    pub(crate) credentials: Credentials,
    /// Marked as sensitive, so `Debug` omits it.
    authorization: Option<AsciiMetadataValue>,
    priority: Priority,
}

impl Dialer {
    pub(crate) fn new(cluster: ClusterPin, credentials: Credentials) -> Dialer {
        let authorization = credentials.authorization();
        Dialer { cluster, credentials, authorization, priority: Priority::Normal }
    }

    pub(crate) fn with_priority(&self, priority: Priority) -> Dialer {
        Dialer { priority, ..self.clone() }
    }

    /// Connects to `HOST:PORT`. The caller limits the time of the TLS handshake.
    pub(crate) async fn dial(&self, address: &str, protocol: Protocol) -> Result<Socket, StdError> {
        let stream = plain::connect(address, CONNECT_TIMEOUT).await?;
        let Some(tls) = self.credentials.client_tls() else { return Ok(Socket::clear(stream)) };
        match tls.connect(host(address), protocol, stream).await {
            Ok(stream) => Ok(Socket::encrypted(stream)),
            Err(error) if error.kind() == HandshakeErrorKind::Io => Err(error.into()),
            Err(error) => Err(TlsFailure::Handshake(error).into()),
        }
    }

    /// The expected cluster, the token and the priority.
    pub(crate) fn metadata(&self) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        if let Some(id) = self.cluster.header() {
            metadata.insert(CLUSTER_HEADER, id);
        }
        if let Some(authorization) = &self.authorization {
            metadata.insert("authorization", authorization.clone());
        }
        if self.priority == Priority::Bulk {
            metadata.insert(PRIORITY_HEADER, AsciiMetadataValue::from_static("bulk"));
        }
        metadata
    }
}

/// The host of `HOST:PORT`.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
