//! The protocols that a node serves. A front end decodes requests, calls `api` and encodes the
//! responses.

mod credentials;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod peer;
pub(crate) mod protocol;
