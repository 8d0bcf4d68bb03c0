//! What a node does for a protocol that is handed to it.

#![expect(clippy::unwrap_used, reason = "tests")]

mod notes;

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::future::join_all;
use kvorum_client::{Client, Config, LimitChange, NewUser, Rights};
use kvorum_config::Settings;
use kvorum_server::Serving;
use kvorum_tls::CertificateDir;
use kvorum_tls::rustls::crypto::aws_lc_rs;
use kvorum_tls::rustls::pki_types::CertificateDer;
use kvorum_tls::rustls::pki_types::pem::PemObject;
use kvorum_tls::rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const ANY_PORT: &str = "127.0.0.1:0";
const PATIENCE: Duration = Duration::from_secs(120);

struct Node {
    serving: Serving,
    notes: SocketAddr,
    certificates: CertificateDir,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
    _directory: TempDir,
}

impl Node {
    /// Starts a node whose `db0` has `a` = `1`.
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let tls_dir = directory.path().join("tls");
        let certificates = CertificateDir::open(&tls_dir).unwrap();
        certificates.issue_server(&["localhost"], Duration::from_hours(24)).unwrap();
        let mut settings = Settings::default();
        for key in ["listen", "peer-listen", "http-listen", "redis-listen"] {
            settings.set(key, ANY_PORT);
        }
        for key in ["replication", "initial-nodes", "partitions"] {
            settings.set(key, "1");
        }
        settings.set("shards", "2");
        settings.set("engine", "memory");
        settings.set("data-dir", directory.path().join("data").to_str().unwrap());
        settings.set("tls-dir", tls_dir.to_str().unwrap());
        let (stop, stopped) = oneshot::channel();
        let (report, serving) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            let notes = Arc::new(notes::Notes { address: ANY_PORT.parse().unwrap() });
            let ready = |serving: &Serving| drop(report.send(serving.clone()));
            let stopped = async { drop(stopped.await) };
            kvorum_server::serve_with(
                settings.validate().unwrap(),
                vec![notes],
                &[],
                ready,
                stopped,
            )
            .unwrap();
        });
        let serving = serving.await.unwrap();
        let mut redis = connect(serving.redis.unwrap()).await;
        let created = async { while redis.ask("SET a 1").await != "+OK" {} };
        tokio::time::timeout(PATIENCE, created).await.unwrap();
        Self {
            notes: serving.further[0].1,
            serving,
            certificates,
            stop,
            thread,
            _directory: directory,
        }
    }

    async fn connect_with_tls(
        &self,
        address: SocketAddr,
        alpn: &[&str],
    ) -> Lines<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.certificates.ca_file()).unwrap()).unwrap();
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let mut config = builder.unwrap().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = alpn.iter().map(|id| id.as_bytes().to_vec()).collect();
        let stream = TcpStream::connect(address).await.unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        Lines(BufReader::new(
            connector.connect("localhost".try_into().unwrap(), stream).await.unwrap(),
        ))
    }

    fn stop(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }
}

struct Lines<S>(BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Lines<S> {
    async fn ask(&mut self, request: &str) -> String {
        self.0.write_all(format!("{request}\n").as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
        self.read().await
    }

    async fn read(&mut self) -> String {
        let mut line = String::new();
        tokio::time::timeout(PATIENCE, self.0.read_line(&mut line)).await.unwrap().unwrap();
        line.trim_end().to_owned()
    }
}

async fn connect(address: SocketAddr) -> Lines<TcpStream> {
    Lines(BufReader::new(TcpStream::connect(address).await.unwrap()))
}

async fn log_in(address: SocketAddr) -> Lines<TcpStream> {
    let mut notes = connect(address).await;
    assert_eq!(notes.ask("notes").await, "ok");
    notes
}

#[tokio::test]
async fn its_interpreter_runs_beside_that_of_redis_and_its_requests_are_counted() {
    let node = Node::start().await;
    let mut notes = log_in(node.notes).await;
    assert_eq!(notes.ask("set b x").await, "ok");
    let append_twice = async |_| {
        assert!(log_in(node.notes).await.ask("append b x").await.starts_with("ok"));
        assert!(
            connect(node.serving.redis.unwrap()).await.ask("APPEND b x").await.starts_with(':')
        );
    };
    join_all((0..10).map(append_twice)).await;
    assert_eq!(notes.ask("get b").await, format!("ok {}", "x".repeat(21)));

    let mut http = connect(node.serving.ready.http).await;
    let mut metrics = http.ask("GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r").await;
    http.0.read_to_string(&mut metrics).await.unwrap();
    for series in [
        "kvorum_requests_total{keyspace=\"db0\",operation=\"update\",outcome=\"ok\"} 20\n",
        "kvorum_network_bytes_total{port=\"notes\",way=\"received\"} 190\n",
    ] {
        assert!(metrics.contains(series), "no {series} in {metrics}");
    }
    node.stop();
}

#[tokio::test]
async fn it_has_tls_and_shares_the_client_port_and_ends_with_the_node() {
    let node = Node::start().await;
    let shared = node.serving.ready.client;
    for address in [node.notes, shared] {
        assert_eq!(node.connect_with_tls(address, &[]).await.ask("notes").await, "ok");
    }
    // With ALPN, the first bytes do not matter.
    let reply = node.connect_with_tls(shared, &["notes"]).await.ask("get a").await;
    assert!(reply.contains("begin with `notes`"), "{reply}");
    assert_eq!(connect(shared).await.ask("note").await, "HTTP/1.1 400 Bad Request");

    let mut idle = log_in(shared).await;
    assert_eq!(idle.ask("get a").await, "ok 1");
    node.stop();
    assert_eq!(idle.read().await, "bye");
}

#[tokio::test]
async fn its_clients_have_the_rights_and_the_rate_limit_of_their_user() {
    let node = Node::start().await;
    let config = Config::new([node.serving.ready.client.to_string()]).timeout(PATIENCE);
    let admin = Client::connect(config).await.unwrap();
    let mut rights = Rights::default();
    rights.read.push("db0".into());
    let issued = admin.create_user(&NewUser::new("reader", rights)).await.unwrap();

    let mut notes = node.connect_with_tls(node.notes, &[]).await;
    assert!(notes.ask("notes wrong").await.starts_with("Unauthenticated"));
    assert_eq!(notes.ask(&format!("notes {}", issued.token.expose())).await, "ok");
    assert_eq!(notes.ask("get a").await, "ok 1");
    assert!(notes.ask("append a 2").await.starts_with("PermissionDenied"));

    let mut limit = LimitChange::default();
    limit.requests_per_second = Some(Some(1.try_into().unwrap()));
    admin.limit_user("reader", limit).await.unwrap();
    let limited = async { while !notes.ask("get a").await.starts_with("RateLimited") {} };
    tokio::time::timeout(PATIENCE, limited).await.unwrap();
    drop(admin);
    tokio::task::spawn_blocking(|| node.stop()).await.unwrap();
}
