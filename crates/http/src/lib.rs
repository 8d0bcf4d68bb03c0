#![doc = include_str!("../README.md")]
#![doc(hidden)]

mod api;
mod connection;
mod endpoints;
mod error;
mod openapi;
mod request;
mod response;
mod routes;

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kvorum_frontend::{Accepted, Host, Http2Guest, PortSettings, Protocol, Service, Sharing};

use crate::api::Api;
use crate::request::browser::BrowserGuard;

/// The methods that the API lacks are here too, so that they get an error in JSON.
const METHODS: &[&[u8]] = &[
    b"GET ",
    b"HEAD ",
    b"PUT ",
    b"DELETE ",
    b"POST ",
    b"OPTIONS ",
    b"PATCH ",
    b"QUERY ",
    b"TRACE ",
    b"CONNECT ",
    // Empty lines may precede a request (RFC 9112, section 2.2).
    b"\r\n",
    b"\n",
];

const TOO_MANY_CONNECTIONS: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
    content-type: application/json\r\nretry-after: 1\r\nkvorum-outcome: rejected\r\n\
    connection: close\r\n\r\n\
    {\"code\":\"overloaded\",\"outcome\":\"rejected\",\
    \"error\":\"this node has too many connections; close some, or use another node\"}\n";

pub struct HttpProtocol(BrowserGuard);

impl HttpProtocol {
    /// `is_own_host` tells whether a host, without its port, is an IP address or names this node.
    pub fn new(is_own_host: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(BrowserGuard::new(is_own_host))
    }
}

impl Protocol for HttpProtocol {
    fn ports(&self) -> PortSettings {
        PortSettings {
            // No ALPN id: a proxy may negotiate `http/1.1`, and then pass gRPC on.
            sharing: Some(Sharing { alpn: &[], first_bytes: METHODS }),
            rejection: TOO_MANY_CONNECTIONS,
            drains_itself: true,
            ..PortSettings::new("http_api")
        }
    }

    fn start(&self, host: Arc<dyn Host>, _: &[SocketAddr]) -> Arc<dyn Service> {
        Arc::new(HttpService(Arc::new(Api::new(host, self.0.clone()))))
    }
}

struct HttpService(Arc<Api>);

impl Service for HttpService {
    fn serve(&self, accepted: Accepted) -> BoxFuture<'static, ()> {
        Box::pin(connection::serve(Arc::clone(&self.0), accepted))
    }

    fn http2_guest(&self) -> Option<Arc<dyn Http2Guest>> {
        Some(self.0.clone())
    }
}
