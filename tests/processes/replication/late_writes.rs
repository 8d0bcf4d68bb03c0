//! Writes that are delayed past their client's timeout: in a socket, by a network partition, or in
//! a paused process. No node may start them afterwards, because they would overwrite newer writes.

use std::process::Stdio;
use std::time::{Duration, Instant};

use kvorum_client::{Client, Consistency, PutOptions, Retry, Route};
use kvorum_wire::v1;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use v1::kv_client::KvClient;

use crate::harness::{
    Cluster, Network, Process, WAIT_TIMEOUT, binary, block_on, client, config, wait_until_no_hints,
};

/// Receives the delayed writes, and is not a replica of their keys.
const FORWARDER: &str = "n1";
/// A replica of every key, and therefore the target of many forwarded requests.
const COORDINATOR: &str = "n2";
const ANOTHER: &str = "n3";
const KEYS: usize = 24;
/// The client timeout of the delayed writes.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);

/// The way in which a client sends its writes.
enum Writer {
    Session(Client),
    Unary(KvClient<Channel>),
}

impl Writer {
    /// Connected clients of each kind: a session, a session with retries, and unary calls.
    async fn all(cluster: &Cluster) -> [(&'static str, Self); 3] {
        let session = |again| {
            let config =
                config(cluster, &[FORWARDER]).retry(Retry::OnceAround).retry_indeterminate(again);
            Client::lazy(config.timeout(CLIENT_TIMEOUT).route(Route::Endpoints)).unwrap()
        };
        let endpoint =
            Endpoint::from_shared(format!("http://{}", cluster.node(FORWARDER).client)).unwrap();
        let call = KvClient::new(endpoint.connect().await.unwrap());
        let all = [
            ("session", Self::Session(session(false))),
            ("retry", Self::Session(session(true))),
            ("unary", Self::Unary(call)),
        ];
        for (kind, writer) in &all {
            assert!(writer.put(format!("{kind}-connected"), Vec::new()).await);
        }
        all
    }

    /// Whether the write was acknowledged.
    async fn put(&self, key: String, value: Vec<u8>) -> bool {
        match self {
            Self::Session(client) => {
                let strict = PutOptions::new().consistency(Consistency::Strict);
                client.put_with(key, value, &strict).await.is_ok()
            }
            Self::Unary(call) => {
                let (key, value, consistency) =
                    (key.into(), value.into(), v1::Consistency::Strict.into());
                let mut put = tonic::Request::new(v1::PutRequest {
                    key,
                    value,
                    consistency,
                    ..Default::default()
                });
                put.set_timeout(CLIENT_TIMEOUT);
                timeout(CLIENT_TIMEOUT, call.clone().put(put))
                    .await
                    .is_ok_and(|answer| answer.is_ok())
            }
        }
    }
}

/// Keys of which the coordinator is a replica and the forwarder is not.
async fn keys(through: &Client, kind: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for key in (0..).map(|n| format!("{kind}-{n}")) {
        let place = through.ring(Some(key.as_bytes())).await.unwrap().place.unwrap();
        let holds = |name: &str| place.replicas.iter().any(|replica| replica == name);
        if holds(COORDINATOR) && !holds(FORWARDER) {
            keys.push(key);
        }
        if keys.len() == KEYS {
            break;
        }
    }
    keys
}

/// In each round, delays writes with `set_blocked` until they time out, overwrites their keys
/// through another node, and then releases them. Asserts that the newer values survive.
fn assert_newer_writes_survive(
    cluster: &Cluster,
    value_bytes: usize,
    rounds: usize,
    set_blocked: impl Fn(bool),
) {
    block_on(async {
        let (writers, another) = (Writer::all(cluster).await, client(cluster, &[ANOTHER]));
        let writers = writers.map(|(kind, writer)| (kind, std::sync::Arc::new(writer)));
        for (round, (kind, writer)) in writers.iter().cycle().take(rounds).enumerate() {
            let keys = keys(&another, &format!("{kind}-{round}")).await;
            let began = Instant::now();
            let acknowledged = loop {
                set_blocked(true);
                let mut old = JoinSet::new();
                for key in keys.clone() {
                    let writer = std::sync::Arc::clone(writer);
                    old.spawn(async move { writer.put(key, vec![b'o'; value_bytes]).await });
                }
                let outcomes = old.join_all().await;
                let acknowledged = outcomes.into_iter().filter(|succeeded| *succeeded).count();
                if acknowledged < KEYS {
                    break acknowledged;
                }
                // For some seconds after a round, the forwarder avoids the node that was late.
                set_blocked(false);
                assert!(began.elapsed() < WAIT_TIMEOUT, "{kind}: no write was delayed");
                sleep(Duration::from_secs(1)).await;
            };
            let strict = PutOptions::new().consistency(Consistency::Strict);
            for key in &keys {
                // This write may take the blocked path too, so retry until it is acknowledged.
                while another.put_with(key.clone(), "new", &strict).await.is_err() {}
            }
            set_blocked(false);
            cluster.wait_until_up(5);
            wait_until_no_hints(&another).await;
            let through = client(cluster, &[FORWARDER, COORDINATOR]);
            let mut undone = 0;
            for key in &keys {
                undone += usize::from(
                    through.get(key.clone()).await.unwrap().value().unwrap() != &b"new"[..],
                );
            }
            eprintln!("{kind}: {acknowledged} of {KEYS} acknowledged in time");
            assert_eq!(undone, 0, "{kind}: delayed writes overwrote newer ones");
        }
    });
}

fn pause(cluster: &Cluster, node: &str) -> impl Fn(bool) {
    let process = cluster.node(node).process.as_ref().unwrap().id();
    move |stopped| {
        let signal = if stopped { Signal::STOP } else { Signal::CONT };
        crate::harness::send_signal(process, signal);
    }
}

/// Relays connections to `node`, until a client sends `marker`. That message is withheld, and
/// returned with its connection to the node, which stays open.
async fn withhold(proxy: TcpListener, node: String, marker: &'static str) -> (Vec<u8>, TcpStream) {
    let relay = |mut client: TcpStream, node: String| async move {
        let mut node = TcpStream::connect(node).await.unwrap();
        loop {
            let mut request = Vec::with_capacity(64 << 10);
            let mut response = Vec::with_capacity(64 << 10);
            tokio::select! {
                read = client.read_buf(&mut request) => read.ok().filter(|bytes| *bytes > 0)?,
                read = node.read_buf(&mut response) => read.ok().filter(|bytes| *bytes > 0)?,
            };
            if String::from_utf8_lossy(&request).contains(marker) {
                // Waits until the client gives up.
                let _ = tokio::io::copy(&mut client, &mut tokio::io::sink()).await;
                return Some((request, node));
            }
            node.write_all(&request).await.ok()?;
            client.write_all(&response).await.ok()?;
        }
    };
    let mut relays = JoinSet::new();
    loop {
        tokio::select! {
            Ok((client, _)) = proxy.accept() => drop(relays.spawn(relay(client, node.clone()))),
            Some(ended) = relays.join_next() => if let Some(withheld) = ended.unwrap() {
                return withheld;
            },
        }
    }
}

/// To the node, this is a client that is paused between its last deadline check and its first send.
#[test]
fn a_first_write_that_is_sent_after_its_deadline_is_not_started() {
    const OLD: &str = "the old value";
    let cluster = Cluster::start(1, &[]);
    let scenario = async {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut command = binary("kvctl");
        command.args(["-e", &proxy.local_addr().unwrap().to_string(), "put", "key", OLD]);
        command.args(["--timeout", "5s"]).stderr(Stdio::null());
        let mut writer = Process::start("kvctl", command);
        let (request, mut node) = withhold(proxy, cluster.node("n1").client.clone(), OLD).await;
        assert_eq!(writer.wait().code(), Some(3), "the write is indeterminate");
        cluster.run("n1", &["put", "key", "new"]);

        node.write_all(&request).await.unwrap();
        let mut response = Vec::new();
        while !String::from_utf8_lossy(&response).contains("deadline passed") {
            assert_ne!(node.read_buf(&mut response).await.unwrap(), 0, "{response:?}");
        }
    };
    let rejected = block_on(async { timeout(WAIT_TIMEOUT, scenario).await });
    assert_eq!(cluster.run("n1", &["get", "key"]), "new\n");
    rejected.expect("the node should reject the late write");
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_repeatedly_paused_coordinator_does_not_start_expired_writes() {
        let cluster = Cluster::start(5, &[]);
        assert_newer_writes_survive(&cluster, 3, 9, pause(&cluster, COORDINATOR));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn large_writes_that_expire_in_send_buffers_are_not_started() {
        let cluster = Cluster::start(5, &["--max-pair", "1MiB"]);
        assert_newer_writes_survive(&cluster, 1_000_000, 3, pause(&cluster, COORDINATOR));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_healed_partition_delivers_no_expired_writes() {
        let network = Network::new();
        let cluster = Cluster::behind(&network, 5, &[]);
        assert_newer_writes_survive(&cluster, 3, 3, |cut| {
            if cut { network.cut(&[FORWARDER], &[COORDINATOR]) } else { network.heal() }
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_paused_node_does_not_forward_expired_writes() {
        let cluster = Cluster::start(5, &[]);
        assert_newer_writes_survive(&cluster, 3, 3, pause(&cluster, FORWARDER));
    }
}
