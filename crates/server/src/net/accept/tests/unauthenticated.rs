use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;

use kvorum_frontend::remote::Remote;
use kvorum_tls::rustls::ServerConfig;
use kvorum_wire::plain::SESSION;
use tokio_stream::StreamExt;

use super::*;

struct Guarded(Arc<AtomicBool>);

impl Acceptor for Guarded {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }

    fn must_authenticate(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A port that echoes what follows the preface.
struct Echo {
    address: SocketAddr,
    must_authenticate: Arc<AtomicBool>,
    remotes: mpsc::Receiver<Remote>,
}

impl Echo {
    async fn start(limits: Limits, must_authenticate: bool) -> Self {
        let must_authenticate = Arc::new(AtomicBool::new(must_authenticate));
        let guarded = Guarded(Arc::clone(&must_authenticate));
        let (address, accepted, _) = listening_with(guarded, limits).await;
        let (opened, remotes) = mpsc::channel(1);
        let opened_plain = opened.clone();
        let connections =
            for_grpc(accepted, StallWatch::start(), Arc::default(), move |socket, remote, _| {
                opened_plain.try_send(remote).unwrap();
                echo(socket)
            });
        tokio::spawn(async move {
            tokio::pin!(connections);
            while let Some(Ok(mut connection)) = connections.next().await {
                let info = tonic::transport::server::Connected::connect_info(&connection);
                connection.read_exact(&mut Preface::default()).await.unwrap();
                opened.try_send(info.remote).unwrap();
                tokio::spawn(echo(connection));
            }
        });
        Self { address, must_authenticate, remotes }
    }

    async fn connect(&mut self, preface: &Preface, authenticates: bool) -> TcpStream {
        let mut client = TcpStream::connect(self.address).await.unwrap();
        client.write_all(preface).await.unwrap();
        let remote = eventually(self.remotes.recv()).await.unwrap();
        if authenticates {
            remote.mark_authenticated();
        }
        client
    }
}

async fn echo(stream: impl AsyncRead + tokio::io::AsyncWrite) {
    let (mut reading, mut writing) = tokio::io::split(stream);
    let _ = tokio::io::copy(&mut reading, &mut writing).await;
}

async fn assert_open(client: &mut TcpStream) {
    client.write_all(b"x").await.unwrap();
    assert_eq!(eventually(client.read_u8()).await.unwrap(), b'x');
}

fn without_timeout(connections: usize) -> Limits {
    let authentication_timeout = Duration::from_hours(1);
    Limits { authentication_timeout, ..Limits::new(connections, Bound::NONE) }
}

#[tokio::test]
async fn at_either_limit_the_oldest_unauthenticated_connection_is_closed() {
    for limits in [Limits { unauthenticated: 2, ..without_timeout(100) }, without_timeout(3)] {
        let mut port = Echo::start(limits, true).await;
        let mut user = port.connect(SESSION, true).await;
        let mut strangers = VecDeque::new();
        for preface in [PREFACE, SESSION].repeat(4) {
            strangers.push_back(port.connect(preface, false).await);
            if strangers.len() > 2 {
                wait_until_closed(strangers.pop_front().unwrap()).await;
                assert_open(&mut strangers[0]).await;
            }
        }
        assert_open(&mut user).await;
    }
}

#[tokio::test]
async fn unauthenticated_connections_expire_only_once_authentication_is_required() {
    let authentication_timeout = Duration::from_millis(60);
    let limits = Limits { authentication_timeout, unauthenticated: 1, ..without_timeout(100) };
    let mut port = Echo::start(limits, false).await;
    let mut user = port.connect(PREFACE, true).await;
    let mut strangers = [port.connect(PREFACE, false).await, port.connect(SESSION, false).await];
    sleep(3 * authentication_timeout).await;
    for stranger in &mut strangers {
        assert_open(stranger).await;
    }
    port.must_authenticate.store(true, Ordering::Relaxed);
    for stranger in strangers {
        wait_until_closed(stranger).await;
    }
    assert_open(&mut user).await;
}
