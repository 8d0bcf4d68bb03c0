//! Opens connections: TCP, a tunnel if `HTTPS_PROXY` asks for one, and TLS.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use kvorum_tls::{ClientTls, Protocol};
use tokio::io::{AsyncRead, AsyncWrite};
use tower::{Service, ServiceExt};

use super::failure::{Failure, root_cause};
use super::settings::Settings;
use crate::storage::StorageError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE: Duration = Duration::from_secs(15);

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[derive(Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    /// The system's root certificates are loaded on first use, because plain HTTP needs none.
    tls: Arc<OnceLock<Result<ClientTls, String>>>,
    proxies: Arc<Matcher>,
}

impl Connector {
    pub(super) fn new(settings: &Settings) -> Result<Self, StorageError> {
        let tls = Arc::new(OnceLock::new());
        if let Some(file) = &settings.ca_file {
            let with_ca = ClientTls::with_ca_file(file, None).map_err(|error| {
                StorageError::usage(format!("cannot use the CA for S3: {error}"))
            })?;
            tls.get_or_init(|| Ok(with_ca));
        }
        if settings.endpoint.starts_with("https:")
            && let Err(reason) = tls.get_or_init(with_system_roots)
        {
            return Err(StorageError::usage(reason));
        }
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_keepalive(Some(KEEPALIVE));
        // Ends an upload to a dead peer long before the timeout that a slow link needs.
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(4 * KEEPALIVE));
        Ok(Self { tcp, tls, proxies: Arc::clone(&settings.proxies) })
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<Box<dyn Stream>>, Failure> {
        let stream = match self.proxies.intercept(&uri) {
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), self.tcp);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                let stream = tunnel.oneshot(uri.clone()).await;
                stream.map_err(|error| format!("{}, through HTTPS_PROXY", root_cause(&error)))
            }
            None => self.tcp.oneshot(uri.clone()).await.map_err(|error| root_cause(&error)),
        };
        let stream = stream.map_err(Failure::Connect)?.into_inner();
        if uri.scheme_str() != Some("https") {
            return Ok(TokioIo::new(Box::new(stream)));
        }
        let tls = self.tls.get_or_init(with_system_roots).clone().map_err(Failure::Connect)?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let stream = tls.connect(host, Protocol::Http1, stream).await;
        Ok(TokioIo::new(Box::new(stream.map_err(Failure::Tls)?)))
    }
}

fn with_system_roots() -> Result<ClientTls, String> {
    ClientTls::with_system_roots(None).map_err(|_| {
        "this system has no root certificates; install ca-certificates, or give --s3-ca".to_owned()
    })
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
