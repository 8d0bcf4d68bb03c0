//! A node with `--memory 128MiB` and full caches stays within 1.25 budgets, while all connections
//! that a port allows send its largest requests, or leave its largest responses unread.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use kvorum_wire::{MAX_REQUEST_BYTES, plain, v1};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::codegen::http;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;
use v1::kv_client::KvClient;
use v1::request::Operation;

use crate::harness::{Cluster, MEMCACHED, Node, REDIS, WAIT_TIMEOUT};
use crate::harness::{assert_success, block_on, kvctl, raise_file_limit, run_alone, wait_for};

const BUDGET_MIB: u64 = 128;
/// More than any port allows.
const MAX_CONNECTIONS: usize = 10_001;
/// Values of this size fill a message with nearly the most operations.
const VALUE_BYTES: usize = 4150;
const LARGE_KEYS: usize = 8;
/// How long a load goes on after its first request has been served.
const LOAD_TIME: Duration = Duration::from_secs(10);

type Success = fn(&[u8]) -> bool;

fn noise(bytes: usize) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    std::iter::repeat_with(|| random.alphanumeric()).take(bytes).collect()
}

/// A node with full caches, and with entries of 1 MB in the keyspaces `large` and `db0`.
fn full_node() -> Cluster {
    // Two of these tests in one process would run out of descriptors.
    run_alone();
    raise_file_limit();
    let flags = ["--memory", &format!("{BUDGET_MIB}MiB"), "--shards", "2", "--partitions", "16"];
    let cluster = Cluster::start(1, &[&flags[..], &REDIS, &MEMCACHED].concat());
    let run = |arguments: &[&str], input: &str| {
        let arguments = [arguments, &["--timeout", "1m"]].concat();
        assert_success(&kvctl(&cluster.node("n1").client, &arguments, input.as_bytes()), arguments);
    };
    let lines =
        |count, value: &str| String::from_iter((0..count).map(|n| format!("{n}\t{value}\n")));
    run(&["keyspace", "create", "large", "--max-pair", "1MiB"], "");
    // The port creates its database, with its own limits on strings.
    wait_for("the database takes a write", || {
        let mut connection = crate::redis::harness::stock(&cluster.node("n1").redis);
        ::redis::cmd("SET").arg(&["first", "1"]).exec(&mut connection).ok()
    });
    run(&["-k", "large", "import", "-"], &lines(LARGE_KEYS, &noise(1_000_000)));
    run(&["-k", "db0", "import", "-"], &lines(2, &noise(1_000_000)));
    run(&["import", "-"], &lines(6000, &noise(10_000)));
    block_on(async {
        let mut kv = KvClient::new(channel(cluster.node("n1")).await.unwrap());
        for batch in 0..60 {
            let gets = (0..100).map(|n| get("default", batch * 100 + n)).collect();
            kv.batch_get(v1::BatchGetRequest { gets }).await.unwrap();
        }
    });
    println!("{} MiB with the data", cluster.node("n1").peak_mib());
    cluster
}

fn get(keyspace: &str, key: usize) -> v1::GetRequest {
    v1::GetRequest { keyspace: keyspace.into(), key: key.to_string().into(), ..Default::default() }
}

fn puts() -> impl Iterator<Item = v1::PutRequest> {
    let value = Bytes::from(noise(VALUE_BYTES));
    (0..1000).map(move |key| v1::PutRequest {
        key: key.to_string().into(),
        value: value.clone(),
        ..Default::default()
    })
}

/// A message as gRPC and raw TCP streams frame it.
fn framed(message: &impl Message) -> Bytes {
    let content = message.encode_to_vec();
    assert!(content.len() <= MAX_REQUEST_BYTES);
    [&[0][..], &(content.len() as u32).to_be_bytes(), &content].concat().into()
}

fn session_message(operations: impl Iterator<Item = Operation>) -> Bytes {
    let requests = (1..).zip(operations).map(|(id, it)| v1::Request { id, operation: Some(it) });
    framed(&v1::SessionRequest { requests: requests.collect() })
}

/// A connection whose responses get only a small window, unless they are read.
async fn channel(node: &Node) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
    endpoint.initial_stream_window_size(16 << 10).connect().await.ok()
}

/// Opens connections until the node refuses one. It has accepted those that reply to `greeting`
/// with `welcome`.
async fn connect_all(address: &str, greeting: &[u8], welcome: &[u8]) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    while connections.len() < MAX_CONNECTIONS {
        let socket = TcpSocket::new_v4().unwrap();
        // Thousands of sockets with the usual buffers would exhaust the kernel's memory.
        socket.set_send_buffer_size(32 << 10).unwrap();
        socket.set_recv_buffer_size(4 << 10).unwrap();
        let mut stream = socket.connect(address.parse().unwrap()).await.unwrap();
        let mut reply = [0; 4096];
        stream.write_all(greeting).await.unwrap();
        match stream.read(&mut reply).await {
            Ok(bytes) if reply[..bytes].starts_with(welcome) => connections.push(stream),
            _ => break,
        }
    }
    assert!((256..MAX_CONNECTIONS).contains(&connections.len()), "{}", connections.len());
    println!("{} connections", connections.len());
    connections
}

/// The tasks of a load, which hold their connections until this is dropped.
#[derive(Default)]
struct Load {
    tasks: JoinSet<()>,
    served: Arc<AtomicUsize>,
}

impl Load {
    /// Sends `request`, and counts it as served once a part of the response is a `success`. The
    /// rest stays unread.
    fn send(&mut self, mut stream: TcpStream, request: Bytes, success: Success) {
        let served = Arc::clone(&self.served);
        self.tasks.spawn(async move {
            let _ = stream.write_all(&request).await;
            let mut reply = [0; 256];
            while let Ok(bytes @ 1..) = stream.read(&mut reply).await {
                if success(&reply[..bytes]) {
                    served.fetch_add(1, Ordering::Relaxed);
                    break;
                }
            }
            std::future::pending::<()>().await;
        });
    }

    /// Makes a gRPC call, and reads only the first part of its response.
    fn call(&mut self, channel: Channel, method: &str, message: Bytes) {
        let request = http::Request::post(format!("/kvorum.v1.{method}"))
            .header("content-type", "application/grpc")
            .body(tonic::body::Body::new(Full::new(message)));
        let served = Arc::clone(&self.served);
        self.tasks.spawn(async move {
            let mut response = channel.clone().oneshot(request.unwrap()).await;
            if let Ok(response) = &mut response
                && response.body_mut().frame().await.is_some_and(|frame| frame.is_ok())
            {
                served.fetch_add(1, Ordering::Relaxed);
            }
            std::future::pending::<()>().await;
        });
    }

    async fn check(self, node: &Node, answers: usize) {
        let progress = async {
            while self.served.load(Ordering::Relaxed) < answers {
                sleep(Duration::from_millis(50)).await;
            }
            sleep(LOAD_TIME).await;
        };
        let is_served = timeout(3 * WAIT_TIMEOUT, progress).await.is_ok();
        let peak = node.peak_mib();
        println!("{peak} MiB, with {} requests served", self.served.load(Ordering::Relaxed));
        assert!(is_served && peak <= BUDGET_MIB * 5 / 4);
    }
}

/// Loads a port with requests, of which each connection sends the next in turn.
fn load_port(
    address: fn(&Node) -> &str,
    (greeting, welcome): (&[u8], &[u8]),
    requests: &[Bytes],
    success: Success,
) {
    let cluster = full_node();
    let node = cluster.node("n1");
    block_on(async {
        let mut load = Load::default();
        let connections = connect_all(address(node), greeting, welcome).await;
        println!("{} MiB with the connections", node.peak_mib());
        for (stream, request) in connections.into_iter().zip(requests.iter().cycle()) {
            load.send(stream, request.clone(), success);
        }
        load.check(node, 1).await;
    });
}

fn load_sessions(request: Bytes, success: Success) {
    let greeting = [&plain::SESSION[..], &[1, 0, 0, 0, 0]].concat();
    load_port(|node| &node.client, (&greeting, plain::SESSION), &[request], success);
}

fn load_http(request: String, success: Success) {
    let greeting = b"HEAD /v1/kv/default/none HTTP/1.1\r\nHost: localhost\r\n\r\n";
    load_port(|node| &node.client, (greeting, b"HTTP/1.1 404"), &[request.into()], success);
}

fn load_grpc(method: &str, message: &Bytes) {
    const CALLS_PER_CONNECTION: usize = 8;
    let cluster = full_node();
    let node = cluster.node("n1");
    block_on(async {
        let mut channels = Vec::new();
        while let Some(channel) = channel(node).await
            && KvClient::new(channel.clone()).get(get("default", 0)).await.is_ok()
        {
            channels.push(channel);
        }
        println!("{} MiB with {} connections", node.peak_mib(), channels.len());
        assert!(channels.len() >= 256);
        let mut load = Load::default();
        for channel in channels.iter().cycle().take(CALLS_PER_CONNECTION * channels.len()) {
            load.call(channel.clone(), method, message.clone());
        }
        load.check(node, 1).await;
    });
}

mod acceptance {
    use super::*;

    /// Heartbeats and metadata are shorter.
    const MESSAGE: Success = |reply| reply.len() > 100;
    const HTTP_OK: Success = |reply| reply.starts_with(b"HTTP/1.1 200");

    /// Requests for a string that is about the largest beside 10,000 connections. One in a hundred
    /// has the largest of a node with few connections, and is refused.
    fn sets(set: impl Fn(String) -> Bytes) -> Vec<Bytes> {
        let mut requests = vec![set(noise(1_900_000)); 99];
        requests.push(set(noise((BUDGET_MIB << 20) as usize / 16)));
        requests
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_redis_port_is_full() {
        let set = |value: String| {
            format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len()).into()
        };
        load_port(
            |node| &node.redis,
            (b"EXISTS k\r\n", b":0"),
            &sets(set),
            |reply| reply == b"+OK\r\n",
        );
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_memcached_port_is_full() {
        let set = |value: String| format!("set k 0 0 {}\r\n{value}\r\n", value.len()).into();
        load_port(Node::memcached, (b"mg k\r\n", b"EN"), &sets(set), |reply| {
            reply == b"STORED\r\n"
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_sessions_send_the_largest_messages() {
        load_sessions(session_message(puts().map(Operation::Put)), MESSAGE);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_sessions_ask_for_the_most_and_read_nothing() {
        let gets = (0..16_384).map(|key| Operation::Get(get("large", key % LARGE_KEYS)));
        load_sessions(session_message(gets), MESSAGE);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_http_connections_send_the_largest_batches() {
        let value = noise(VALUE_BYTES);
        let put = |key: usize| serde_json::json!({"put": {"key": key.to_string(), "value": value}});
        let body =
            serde_json::json!({"operations": Vec::from_iter((0..1000).map(put))}).to_string();
        let head = "POST /v1/batch/default HTTP/1.1\r\nHost: localhost\r\nContent-Length";
        load_http(format!("{head}: {}\r\n\r\n{body}", body.len()), HTTP_OK);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_http_connections_send_the_largest_heads() {
        let head = "GET /v1/kv/default/0 HTTP/1.1\r\nHost: localhost\r\nCookie";
        load_http(format!("{head}: {}\r\n\r\n", noise(63 << 10)), |reply| {
            reply.starts_with(b"HTTP/1.1")
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_http_connections_leave_the_largest_values_unread() {
        let request = "GET /v1/kv/large/0 HTTP/1.1\r\nHost: localhost\r\n\r\n";
        load_http(request.repeat(8), HTTP_OK);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_grpc_connections_send_the_largest_batches() {
        load_grpc("Kv/BatchPut", &framed(&v1::BatchPutRequest { puts: puts().collect() }));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_grpc_connections_leave_the_largest_responses_unread() {
        let gets = (0..1000).map(|key| get("default", key)).collect();
        load_grpc("Kv/BatchGet", &framed(&v1::BatchGetRequest { gets }));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_grpc_connections_leave_the_largest_transactions_unread() {
        let get =
            |key: &'static str| v1::TransactOperation { key: key.into(), ..Default::default() };
        let then = vec![get("0"), get("1")];
        let request = v1::TransactRequest { keyspace: "db0".into(), then, ..Default::default() };
        load_grpc("Strong/Transact", &framed(&request));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_http_connections_leave_the_largest_transactions_unread() {
        let body = r#"{"then": [{"get": {"key": "0"}}, {"get": {"key": "1"}}]}"#;
        let head = "POST /v1/txn/db0 HTTP/1.1\r\nHost: localhost\r\nContent-Length";
        load_http(format!("{head}: {}\r\n\r\n{body}", body.len()), HTTP_OK);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_connections_watch() {
        let cluster = full_node();
        let node = cluster.node("n1");
        let watch = b"GET /v1/watch/db0?key=k HTTP/1.1\r\nHost: localhost\r\n\r\n";
        block_on(async {
            let _watches = connect_all(&node.client, watch, b"HTTP/1.1 200").await;
            Load::default().check(node, 0).await;
        });
    }
}
