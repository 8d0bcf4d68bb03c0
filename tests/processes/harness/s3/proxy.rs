//! An HTTP proxy in front of the S3 server, which records requests, injects failures and can
//! terminate TLS. It also serves as an `HTTPS_PROXY` for loopback addresses.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use kvorum_tls::{CertificateDir, Protocol, ServerTls, TlsAcceptor};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use super::Bucket;

const UNAVAILABLE: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n\r\n\
                             <Error><Code>SlowDown</Code></Error>";

/// The head of a request that the proxy received.
#[derive(Clone, Debug)]
pub(crate) struct S3Request {
    pub(crate) method: String,
    /// With the query.
    pub(crate) path: String,
    /// By names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
}

type Rule = Box<dyn FnMut(&S3Request) -> bool + Send>;

#[derive(Default)]
struct State {
    requests: Vec<S3Request>,
    refuses: Option<Rule>,
}

/// Stops when it is dropped.
pub(crate) struct S3Proxy {
    endpoint: String,
    state: Arc<Mutex<State>>,
    _running: oneshot::Sender<()>,
}

impl S3Proxy {
    pub(crate) fn start(bucket: &Bucket) -> Self {
        Self::listen(bucket, None)
    }

    /// Serves HTTPS, with a certificate from `ca`.
    pub(crate) fn with_tls(bucket: &Bucket, ca: &Path) -> Self {
        let day = std::time::Duration::from_secs(86_400);
        let issued = CertificateDir::open(ca).unwrap().issue_server(&["127.0.0.1"], day);
        let tls = ServerTls::load(issued.unwrap().files().clone(), None).unwrap();
        Self::listen(bucket, Some(tls.acceptor(Protocol::Http1)))
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// As [`Bucket::configure`], but through this proxy.
    pub(crate) fn configure(&self, command: &mut Command) {
        super::configure(command, &self.endpoint);
    }

    /// Answers 503 to the requests for which `rule` is true.
    pub(crate) fn refuse(&self, rule: impl FnMut(&S3Request) -> bool + Send + 'static) {
        self.state.lock().unwrap().refuses = Some(Box::new(rule));
    }

    pub(crate) fn heal(&self) {
        self.state.lock().unwrap().refuses = None;
    }

    /// All requests so far, including the refused ones.
    pub(crate) fn requests(&self) -> Vec<S3Request> {
        self.state.lock().unwrap().requests.clone()
    }

    fn listen(bucket: &Bucket, tls: Option<TlsAcceptor>) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let (running, dropped) = oneshot::channel();
        let (upstream, shared) = (bucket.server.s3, Arc::clone(&state));
        let accept = async move {
            let listener = TcpListener::from_std(listener).unwrap();
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, state) = (tls.clone(), Arc::clone(&shared));
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => relay(tls.accept(stream).await?, upstream, &state).await,
                        None => relay(stream, upstream, &state).await,
                    }
                });
            }
        };
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.unwrap();
            runtime.spawn(accept);
            runtime.block_on(dropped)
        });
        Self { endpoint, state, _running: running }
    }
}

/// Serves one request, and closes the connection.
async fn relay(
    client: impl AsyncRead + AsyncWrite + Unpin,
    upstream: u16,
    state: &Mutex<State>,
) -> io::Result<()> {
    let mut client = BufReader::new(client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if client.read_line(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let mut words = head.split(' ').map(str::to_owned);
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    let request = S3Request {
        method: words.next().unwrap(),
        path: words.next().unwrap(),
        headers: headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect(),
    };
    let mut body = vec![0; request.headers.get("content-length").map_or(0, |n| n.parse().unwrap())];
    client.read_exact(&mut body).await?;
    let is_refused = {
        let mut state = state.lock().unwrap();
        state.requests.push(request.clone());
        state.refuses.as_mut().is_some_and(|rule| rule(&request))
    };
    if is_refused {
        client.write_all(UNAVAILABLE).await?;
    } else if request.method == "CONNECT" {
        let port = request.path.strip_prefix("127.0.0.1:").unwrap().parse().unwrap();
        let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    } else {
        let mut server = TcpStream::connect(("127.0.0.1", upstream)).await?;
        let head = head.replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n");
        server.write_all(&[head.as_bytes(), &body].concat()).await?;
        // In both directions, because SeaweedFS may wait for the client to close first.
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    }
    client.shutdown().await
}
