//! Misbehaving clients on a node's ports. Whatever they send, and however little they read, the
//! node stays up, its memory stays bounded, and it serves other clients.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_wire::{plain, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use v1::kv_client::KvClient;
use v1::peer_client::PeerClient;
use v1::request::Operation;

use crate::harness::{Cluster, assert_success, block_on, kvctl, raise_file_limit, wait_for};

/// The allowed growth of a node's peak memory under attack.
const GROWTH: u64 = 64 << 20;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A frame without content: SETTINGS of stream 0.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];

thread_local! {
    /// How long the current test allows for serving another client. Acceptance tests set it.
    static LATENCY_BOUND: Cell<Duration> = const { Cell::new(Duration::MAX) };
}

/// A node under attack.
struct Victim {
    cluster: Cluster,
    memory_before: u64,
    /// Number of probe keys written to check that the node still serves.
    probes: usize,
}

impl Victim {
    fn start(flags: &[&str]) -> Self {
        raise_file_limit();
        let cluster = Cluster::start(1, flags);
        let mut victim = Self { cluster, memory_before: u64::MAX - GROWTH, probes: 0 };
        victim.assert_serves("before any attack");
        victim.settle();
        victim
    }

    /// Takes the current peak memory as the baseline.
    fn settle(&mut self) {
        self.memory_before = self.peak();
    }

    fn peak(&self) -> u64 {
        self.cluster.node("n1").process.as_ref().unwrap().memory("VmHWM")
    }

    fn ports(&self) -> [(&'static str, String); 3] {
        let node = self.cluster.node("n1");
        [("client", node.client.clone()), ("peer", node.peer.clone()), ("http", node.http.clone())]
    }

    fn assert_serves(&mut self, meanwhile: &str) {
        let node = self.cluster.node("n1");
        let start = Instant::now();
        self.probes += 1;
        let key = format!("probe-{}", self.probes);
        for arguments in [&["put", &key, meanwhile][..], &["get", &key]] {
            // Less than the 30 s after which the node gives up an unread scan.
            let output = kvctl(&node.client, &[arguments, &["--timeout", "25s"]].concat(), b"");
            assert_success(&output, (meanwhile, arguments));
            if arguments[0] == "get" {
                assert_eq!(String::from_utf8(output.stdout).unwrap().trim_end(), meanwhile);
            }
        }
        assert!(readyz(&node.http).starts_with("HTTP/1.1 200"), "{meanwhile}");
        assert!(start.elapsed() < LATENCY_BOUND.get(), "{meanwhile}: {:?}", start.elapsed());
    }

    fn assert_unharmed(&mut self, by: &str) {
        self.assert_serves(by);
        let growth = self.peak().saturating_sub(self.memory_before);
        println!("{by}: peak memory grew by {} KiB", growth >> 10);
        assert!(growth < GROWTH, "{by}: peak memory grew by {} MiB", growth >> 20);
    }
}

fn readyz(address: &str) -> String {
    let mut stream = connect(address);
    write!(stream, "GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    // A node that stops reading must not hang the test.
    stream.set_write_timeout(Some(Duration::from_millis(500))).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream
}

/// Sends as much as the node accepts. It may close the connection, or stop reading, at any time.
fn send(mut stream: &TcpStream, bytes: &[u8]) -> bool {
    bytes.chunks(4096).all(|chunk| stream.write_all(chunk).is_ok())
}

/// Deterministic pseudo-random bytes.
fn garbage(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let next = |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 24) as u8
    };
    (0..length).map(next).collect()
}

/// A valid start of a connection to the port.
fn greeting(port: &str) -> Vec<u8> {
    if port == "http" {
        b"GET / HTTP/1.1\r\nHost: x\r\n".to_vec()
    } else {
        [PREFACE, SETTINGS].concat()
    }
}

#[test]
fn garbage_on_any_port_is_harmless() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    for (port, address) in victim.ports() {
        for seed in 1..=30 {
            send(&connect(&address), &garbage(seed, 64 << 10));
            // Also after a valid start.
            let stream = connect(&address);
            send(&stream, &greeting(port));
            send(&stream, &garbage(seed, 64 << 10));
        }
        victim.assert_unharmed(&format!("garbage on the {port} port"));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_partial_handshake_on_any_port_is_harmless() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    let mut held = Vec::new();
    for (port, address) in victim.ports() {
        let greeting = greeting(port);
        for length in (1..greeting.len()).cycle().take(200) {
            let stream = connect(&address);
            send(&stream, &greeting[..length]);
            held.push(stream);
        }
        victim.assert_unharmed(&format!("half a handshake on the {port} port"));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn pending_handshakes_use_little_cpu() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    let held: Vec<TcpStream> = (0..500)
        .map(|_| {
            let stream = connect(&victim.cluster.node("n1").client);
            send(&stream, &PREFACE[..10]);
            stream
        })
        .collect();
    // Connections are accepted in order, so the cost of accepting is not measured.
    victim.assert_serves("pending handshakes");
    let process = victim.cluster.node("n1").process.as_ref().unwrap();
    let (start, before) = (Instant::now(), process.cpu_time());
    // This sleep is the measurement interval.
    std::thread::sleep(Duration::from_secs(2));
    let (passed, spent) = (start.elapsed(), process.cpu_time() - before);
    assert!(spent < passed / 4, "{} waiting connections cost {spent:?} of {passed:?}", held.len());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_huge_frame_on_any_port_is_harmless() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    for (port, address) in victim.ports() {
        // DATA, HEADERS, SETTINGS, PING, CONTINUATION, and one that does not exist.
        for kind in [0, 1, 4, 6, 9, 0xfa] {
            let stream = connect(&address);
            send(&stream, &greeting(port));
            send(&stream, &[0xff, 0xff, 0xff, kind, 0, 0, 0, 0, 1]);
            send(&stream, &vec![0; 17 << 20]);
        }
        victim.assert_unharmed(&format!("a frame of 16 MiB on the {port} port"));
    }
    let (_, http) = &victim.ports()[2];
    let mut held = Vec::new();
    for head in [
        "POST / HTTP/1.1\r\ncontent-length: 99999999999\r\n\r\n",
        "GET /",
        "GET / HTTP/1.1\r\nx: ",
        "GET / HTTP/1.1\r\n",
    ] {
        for _ in 0..50 {
            let stream = connect(http);
            send(&stream, head.as_bytes());
            send(&stream, &vec![b'x'; 1 << 20]);
            held.push(stream);
        }
    }
    victim.assert_unharmed("endless requests on the http port");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_flood_of_meaningless_bytes_on_any_port_is_harmless() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    for (port, address) in victim.ports() {
        let held: Vec<TcpStream> = (0..20)
            .map(|_| {
                let stream = connect(&address);
                send(&stream, &greeting(port));
                send(&stream, &vec![0; 1_000_000]);
                stream
            })
            .collect();
        victim.assert_unharmed(&format!(
            "a burst of a million zeros, {} times, on the {port} port",
            held.len()
        ));

        // Meaningless frames. An unknown frame type must be ignored (RFC 9113, section 5.5), so the
        // connection stays open.
        let nothing = if port == "http" {
            b"x-idle: 123\r\n".to_vec()
        } else {
            [&[0, 0, 4, 0xfa, 0, 0, 0, 0, 0], &b"idle"[..]].concat()
        };
        let stream = connect(&address);
        send(&stream, &greeting(port));
        for (count, _) in (0..1_000_000).step_by(nothing.len()).enumerate() {
            if !send(&stream, &nothing) {
                break;
            }
            if count % 1000 == 0 {
                victim.assert_serves("ignored frames");
                if port == "http" {
                    break;
                }
            }
            if count > 4000 {
                break;
            }
        }
        victim.assert_unharmed(&format!("ignored frames on the {port} port"));
    }
}

async fn channel(address: &str) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

/// Stores entries of nearly the maximum size.
fn load(victim: &Victim, pairs: usize) {
    let value = "v".repeat(10_000);
    let lines: String = (0..pairs).map(|n| format!("large-{n}\t{value}\n")).collect();
    assert_success(
        &kvctl(
            &victim.cluster.node("n1").client,
            &["import", "-", "--timeout", "1m"],
            lines.as_bytes(),
        ),
        "import",
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn sessions_that_never_read_use_bounded_memory() {
    // With this engine, each response has its own copy of the value.
    let mut victim = Victim::start(&["--memory", "64MiB"]);
    load(&victim, 200);
    victim.settle();
    let address = victim.cluster.node("n1").client.clone();
    let get = |id: u64| {
        let get =
            v1::GetRequest { key: format!("large-{}", id % 200).into(), ..Default::default() };
        v1::Request { id, operation: Some(Operation::Get(get)) }
    };
    let scan =
        |id: u64| v1::Request { id, operation: Some(Operation::Scan(v1::ScanRequest::default())) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let held = runtime.block_on(async {
        let mut held = Vec::new();
        for session in 0..64_u64 {
            let mut kv = KvClient::new(channel(&address).await);
            let (requests, stream) = mpsc::channel(1);
            let answers = kv.session(ReceiverStream::new(stream)).await.unwrap().into_inner();
            for batch in 0..40 {
                let ids = batch * 500..(batch + 1) * 500;
                let asked = if session % 4 == 3 {
                    ids.step_by(25).map(scan).collect()
                } else {
                    ids.map(get).collect()
                };
                // A timeout means that the node has stopped reading.
                let timeout = Duration::from_millis(300);
                if requests
                    .send_timeout(v1::SessionRequest { requests: asked }, timeout)
                    .await
                    .is_err()
                {
                    break;
                }
            }
            held.push((kv, requests, answers));
        }
        held
    });
    victim.assert_unharmed("sessions that never read");
    // The bound must also hold after the sessions close.
    runtime.block_on(async { drop(held) });
    drop(runtime);
    victim.assert_unharmed("sessions that never read have ended");
}

/// Opens a raw TCP session.
fn plain_session(address: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&[&plain::SESSION[..], &[1, 0, 0, 0, 0]].concat()).unwrap();
    let mut answer = plain::Preface::default();
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, plain::SESSION);
    stream
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn raw_tcp_sessions_that_never_read_or_finish_use_bounded_memory() {
    let mut victim = Victim::start(&["--memory", "64MiB"]);
    load(&victim, 200);
    victim.settle();
    let address = victim.cluster.node("n1").client.clone();
    let header = |length: usize| [&[0][..], &(length as u32).to_be_bytes()].concat();
    let mut held: Vec<TcpStream> = (0..200).map(|_| plain_session(&address)).collect();
    for stream in &mut held {
        stream.write_all(&header(kvorum_wire::MAX_REQUEST_BYTES)).unwrap();
    }
    victim.assert_unharmed("messages that claim 4 MiB");

    let get = |id: u64| {
        let get = v1::GetRequest { key: format!("large-{id}").into(), ..Default::default() };
        v1::Request { id, operation: Some(Operation::Get(get)) }
    };
    let message = v1::SessionRequest { requests: (0..200).map(get).collect() };
    let message = prost::Message::encode_to_vec(&message);
    // Each session requests 40 MB.
    let asked = [header(message.len()), message].concat().repeat(20);
    for _ in 0..16 {
        let mut stream = plain_session(&address);
        stream.write_all(&asked).unwrap();
        held.push(stream);
    }
    victim.assert_unharmed("raw TCP sessions that never read");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn unread_batches_use_bounded_memory() {
    let mut victim = Victim::start(&["--memory", "64MiB"]);
    load(&victim, 200);
    victim.settle();
    let address = victim.cluster.node("n1").client.clone();
    let gets: Vec<v1::GetRequest> = (0..370)
        .map(|n| v1::GetRequest {
            key: format!("large-{}", n % 200).into(),
            timeout_ms: 60_000,
            ..Default::default()
        })
        .collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let calls = runtime.block_on(async {
        // Each response is 3.7 MB, but the client's window admits only 1 KiB.
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let connection = endpoint.initial_stream_window_size(1024).connect().await.unwrap();
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..120 {
            let (mut kv, gets) = (KvClient::new(connection.clone()), gets.clone());
            calls.spawn(async move { kv.batch_get(v1::BatchGetRequest { gets }).await });
            // Space the calls out, so that the node has capacity to execute each.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        calls
    });
    victim.assert_unharmed("unread batches");
    runtime.block_on(async { drop(calls) });
    drop(runtime);
    wait_for("the node has dropped the connection and its requests", || {
        let node = victim.cluster.node("n1");
        let connections = node.metric_with("kvorum_connections", "client")?;
        (connections == 0.0 && node.metric("kvorum_requests_in_flight") == 0.0).then_some(())
    });
    // The budget for unread responses is released: a client that reads now gets more than was left
    // of it.
    block_on(async {
        let connection = channel(&address).await;
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..2 {
            let (mut kv, gets) = (KvClient::new(connection.clone()), gets.clone());
            calls.spawn(async move { kv.batch_get(v1::BatchGetRequest { gets }).await });
        }
        let is_value = |response: &&v1::Response| {
            matches!(response.result, Some(v1::response::Result::Get(_)))
        };
        while let Some(answer) = calls.join_next().await {
            let answer = answer.unwrap().unwrap().into_inner();
            assert_eq!(answer.results.iter().filter(is_value).count(), 370);
        }
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn unread_scans_use_bounded_memory() {
    let mut victim = Victim::start(&["--memory", "64MiB", "--partitions", "2"]);
    load(&victim, 400);
    victim.settle();
    let address = victim.cluster.node("n1").client.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let held = runtime.block_on(async {
        let mut kv = KvClient::new(channel(&address).await);
        let mut held = Vec::new();
        let mut refused = 0;
        for _ in 0..300 {
            match tokio::time::timeout(
                Duration::from_millis(500),
                kv.scan(v1::ScanRequest::default()),
            )
            .await
            {
                Ok(Ok(pages)) => held.push(pages),
                Ok(Err(status)) => {
                    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
                    refused += 1;
                }
                // The connection has reached its limit of concurrent streams.
                Err(_) => break,
            }
        }
        println!("{} scans are open, {refused} rejected", held.len());
        held
    });
    victim.assert_unharmed("unread scans");
    drop(held);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_oversized_message_is_rejected() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    let other = join(&mut victim);
    let [(_, client), (_, peer), _] = victim.ports();
    block_on(async {
        let mut kv = KvClient::new(channel(&client).await).max_encoding_message_size(usize::MAX);
        let put = v1::PutRequest {
            key: "k".into(),
            value: vec![0; 9 << 20].into(),
            ..Default::default()
        };
        let refused = kv.put(put.clone()).await.unwrap_err();
        assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
        let request = v1::Request { id: 1, operation: Some(Operation::Put(put)) };
        let messages = tokio_stream::iter([v1::SessionRequest { requests: vec![request] }]);
        if let Ok(answers) = kv.session(messages).await {
            let mut answers = answers.into_inner();
            while let Ok(Some(answer)) = answers.message().await {
                assert!(answer.responses.is_empty(), "{answer:?}");
            }
        }
        let mut lane = PeerClient::new(channel(&peer).await).max_encoding_message_size(usize::MAX);
        let frame = v1::Frame {
            message: Some(v1::frame::Message::Read(v1::Read {
                stored_key: vec![0; 9 << 20].into(),
                ..v1::Read::default()
            })),
            ..Default::default()
        };
        let request = introduced(
            tokio_stream::iter([v1::Frames { frames: vec![frame], ..Default::default() }]),
            &[("kvorum-cluster", &cluster_id(&victim)), ("kvorum-node", &other)],
        );
        // The stream opens before the message arrives.
        let end = lane.lane(request).await.unwrap().into_inner().message().await;
        assert!(end.is_err(), "{end:?}");
    });
    victim.assert_unharmed("messages of 9 MiB");
}

fn status(victim: &Victim) -> serde_json::Value {
    victim.cluster.json("n1", &["status"])
}

fn cluster_id(victim: &Victim) -> String {
    status(victim)["cluster"].as_str().unwrap().to_owned()
}

/// Adds a second node and returns its id. Only members may open data connections.
fn join(victim: &mut Victim) -> String {
    victim.cluster.join(&["--engine", "memory"]);
    victim.cluster.wait_until_up(2);
    let status = status(victim);
    let members = status["members"].as_array().unwrap();
    members.iter().find(|member| member["name"] == "n2").unwrap()["id"].as_str().unwrap().to_owned()
}

/// A request with a peer's metadata, modified by `changes`. An empty value removes the key.
fn introduced<T>(message: T, changes: &[(&'static str, &str)]) -> Request<T> {
    let mut metadata = MetadataMap::new();
    let protocol = kvorum_wire::PEER_PROTOCOLS.end().to_string();
    let usual = [
        ("kvorum-protocol", protocol.as_str()),
        ("kvorum-node", "deadbeef"),
        ("kvorum-shard", "0"),
    ];
    // Like a real node, offer every version: a new cluster does not start with the newest.
    if changes.iter().all(|(key, _)| *key != "kvorum-protocol") {
        metadata.insert("kvorum-protocol-least", (*kvorum_wire::PEER_PROTOCOLS.start()).into());
    }
    for (key, value) in usual.iter().chain(changes) {
        if value.is_empty() {
            metadata.remove(*key);
        } else {
            metadata.insert(*key, value.parse().unwrap());
        }
    }
    let mut request = Request::new(message);
    *request.metadata_mut() = metadata;
    request
}

#[test]
fn the_peer_port_rejects_non_members() {
    let mut victim = Victim::start(&["--engine", "memory"]);
    let cluster = cluster_id(&victim);
    let peer = victim.cluster.node("n1").peer.clone();
    block_on(async {
        let mut outsider = PeerClient::new(channel(&peer).await);
        for (changes, code, word) in [
            (&[("kvorum-protocol", "")][..], Code::InvalidArgument, "client port"),
            (&[("kvorum-protocol", "99")], Code::FailedPrecondition, "protocol"),
            (&[("kvorum-protocol", "one")], Code::InvalidArgument, "client port"),
            (&[("kvorum-node", "")], Code::InvalidArgument, "kvorum-node"),
            (&[("kvorum-node", "not hexadecimal")], Code::InvalidArgument, "kvorum-node"),
            (&[("kvorum-shard", "70000")], Code::InvalidArgument, "kvorum-shard"),
            (&[], Code::FailedPrecondition, &cluster),
            (&[("kvorum-cluster", "1234")], Code::FailedPrecondition, &cluster),
            (&[("kvorum-cluster", &cluster)], Code::Unavailable, "not heard of the caller"),
        ] {
            let refused =
                outsider.lane(introduced(tokio_stream::empty(), changes)).await.unwrap_err();
            assert_eq!(refused.code(), code, "{changes:?}: {refused}");
            assert!(refused.message().contains(word), "{changes:?}: {refused}");
        }
        // Control connections are open to nodes without a cluster. Frames of another cluster are
        // ignored.
        let frame = |cluster| v1::ControlFrame {
            cluster,
            from: 7,
            clock_ms: u64::MAX,
            reply_to: "127.0.0.1:1".to_owned(),
            body: Some(v1::control_frame::Body::Gossip(garbage(8, 300).into())),
        };
        let newest = v1::ClusterVersion { recoveries: u32::MAX, line: u64::MAX, number: u64::MAX };
        let state = v1::ClusterState { version: Some(newest), ..Default::default() };
        let state = v1::ControlFrame {
            body: Some(v1::control_frame::Body::ClusterState(state)),
            ..frame(Some(1234))
        };
        let frames = [
            frame(Some(1234)),
            state,
            v1::ControlFrame::default(),
            v1::ControlFrame { reply_to: "x".repeat(100_000), ..frame(None) },
        ];
        let bytes = frames.iter().map(prost::Message::encode_to_vec);
        let unsealed = bytes.map(|frame| v1::SealedFrame { frame: frame.into() });
        let messages =
            tokio_stream::iter(vec![v1::ControlFrames { frames: unsealed.collect() }; 100]);
        let mut end = outsider.control(introduced(messages, &[])).await.unwrap().into_inner();
        assert!(matches!(end.message().await, Ok(None)));
        // A malformed frame closes the connection.
        let malformed = v1::SealedFrame { frame: vec![0xff; 40].into() };
        let messages = tokio_stream::iter(vec![v1::ControlFrames { frames: vec![malformed] }; 100]);
        let mut end = outsider.control(introduced(messages, &[])).await.unwrap().into_inner();
        let refused = end.message().await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        assert!(refused.message().contains("is malformed"), "{refused}");
    });
    let states = victim.cluster.states("n1").unwrap();
    assert_eq!(states, [("n1".to_owned(), "up".to_owned())], "no other node may have joined");
    victim.assert_unharmed("non-members on the peer port");
}

/// Frames that only a faulty or malicious member would send.
fn invalid_frames() -> Vec<v1::Frame> {
    use v1::frame::Message;
    let stored_key = |keyspace: u32, partition: u16, key: &[u8]| -> Bytes {
        [&keyspace.to_be_bytes()[..], &partition.to_be_bytes(), key].concat().into()
    };
    let key = || stored_key(0, 1, b"key");
    let record = || Bytes::from_static(b"no record");
    let put =
        v1::PutRequest { key: "k".into(), value: vec![0; 1 << 20].into(), ..Default::default() };
    let forward = |operation| {
        Message::Forward(Box::new(v1::Forward {
            issue: None,
            keyspace: 9,
            timeout_ms: u32::MAX,
            request: Some(v1::Request { id: 1, operation }),
            is_bulk: false,
        }))
    };
    let row = v1::StoredRow { stored_key: Bytes::new(), record: record() };
    let forward_reply = |record| {
        let value = v1::ForwardedValue {
            record,
            context: garbage(6, 9).into(),
            as_of_ms: u64::MAX,
            replicas: None,
        };
        Message::ForwardReply(v1::ForwardReply {
            outcome: Some(v1::forward_reply::Outcome::Value(value)),
        })
    };
    let write = |stored_key, record, minted| {
        Message::Write(Box::new(v1::Write { stored_key, record, minted, ..v1::Write::default() }))
    };
    let messages = vec![
        write(key(), record(), Some(1)),
        write(key(), record(), Some(u64::MAX)),
        write(key(), garbage(3, 100).into(), None),
        write(key(), [&[2][..], &garbage(4, 100)].concat().into(), None),
        write(key(), b"\x02\x00"[..].into(), None),
        write(stored_key(0, 60_000, b"unknown partition"), record(), None),
        Message::Write(Box::default()),
        Message::WriteReply(v1::WriteReply { timestamp: u64::MAX, actor: u64::MAX }),
        Message::Read(v1::Read {
            stored_key: stored_key(0, 60_000, b"unknown partition"),
            ..v1::Read::default()
        }),
        Message::Read(v1::Read {
            stored_key: stored_key(u32::MAX, 1, b"unknown keyspace"),
            ..v1::Read::default()
        }),
        Message::Read(v1::Read { stored_key: key(), ..v1::Read::default() }),
        Message::ReadReply(v1::ReadReply { record: Some(record()) }),
        Message::ReadReply(v1::ReadReply { record: None }),
        Message::ReadHints(v1::ReadHints { stored_key: key() }),
        Message::ReadHints(v1::ReadHints {
            stored_key: stored_key(0, 60_000, b"unknown partition"),
        }),
        Message::HintsReply(v1::HintsReply { hints: vec![v1::KeptHint::default(); 100] }),
        Message::Scan(v1::Scan {
            start: stored_key(0, 60_000, b"a"),
            after_start: true,
            end: None,
            limit_bytes: u32::MAX,
            ..v1::Scan::default()
        }),
        Message::Scan(v1::Scan {
            start: stored_key(0, 1, b"z"),
            after_start: true,
            end: Some(stored_key(0, 1, b"a")),
            limit_bytes: 0,
            ..v1::Scan::default()
        }),
        Message::Scan(v1::Scan {
            start: stored_key(0, 1, b"a"),
            after_start: false,
            end: None,
            limit_bytes: u32::MAX,
            fetches: true,
            ..v1::Scan::default()
        }),
        Message::Scan(v1::Scan::default()),
        Message::ScanReply(Box::new(v1::ScanReply {
            rows: vec![row],
            more: true,
            digest: "short".into(),
            ..Default::default()
        })),
        forward(None),
        forward(Some(Operation::Put(put))),
        forward(Some(Operation::Put(v1::PutRequest::default()))),
        forward(Some(Operation::Get(v1::GetRequest {
            key: "k".into(),
            level: Some(v1::Level { level: Some(v1::level::Level::Number(0)) }),
            ..Default::default()
        }))),
        forward(Some(Operation::Scan(v1::ScanRequest::default()))),
        Message::ForwardReply(v1::ForwardReply::default()),
        forward_reply(Some(record())),
        forward_reply(Some(garbage(5, 50).into())),
        forward_reply(None),
        Message::Refused(v1::Error { kind: 99, message: "x".repeat(10_000), ..Default::default() }),
        Message::RowChanged(v1::Nothing {}),
    ];
    let mut frames = vec![v1::Frame::default()];
    for message in messages {
        for op in [0, 1, 7 << 32, u64::MAX, u64::MAX << 32] {
            for (row, shard, timeout_ms) in [
                (1, 0, None),
                (0, 1, Some(0)),
                (u64::MAX, 65_535, Some(1)),
                (1, u32::MAX, Some(u32::MAX)),
            ] {
                frames.push(v1::Frame {
                    op,
                    row,
                    shard,
                    timeout_ms,
                    message: Some(message.clone()),
                });
            }
        }
    }
    frames
}

/// Batches of every kind, and responses to none: malformed, cut short or too long.
fn invalid_batches() -> v1::Frames {
    use v1::frame::Message;
    use v1::{BatchReply, Frame, Frames};
    let entry = |partition: u16| {
        let lengths = [0, 9, 0, 9];
        let row = 1_u64.to_be_bytes();
        let key = [&[0; 4][..], &partition.to_be_bytes(), b"key"].concat();
        [&lengths[..], &row, &[0; 8], &key, b"no record"].concat()
    };
    let entries = [0, 1, 60_000].map(entry).concat().repeat(22);
    let reply = BatchReply { acknowledged: u64::MAX, others: garbage(7, 100).into() };
    let mut messages = vec![Message::BatchReply(reply)];
    for kind in 0..=6 {
        let packed = Bytes::from([&[kind][..], &[0; 8], &entries].concat());
        messages.extend([0, 5, 60, packed.len()].map(|end| Message::Batch(packed.slice(..end))));
    }
    let frames = messages.iter().flat_map(|message| {
        [0, 1 << 62].map(|op| Frame { op, message: Some(message.clone()), ..Frame::default() })
    });
    Frames { frames: frames.collect(), ..Default::default() }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn invalid_frames_from_a_member_are_harmless() {
    for shards in ["1", "2"] {
        let mut victim = Victim::start(&["--engine", "memory", "--shards", shards]);
        let other = join(&mut victim);
        let (cluster, peer) = (cluster_id(&victim), victim.cluster.node("n1").peer.clone());
        block_on(async {
            let mut member = PeerClient::new(channel(&peer).await);
            for shard in ["0", "1", "65535"] {
                let messages: Vec<v1::Frames> = invalid_frames()
                    .chunks(3)
                    .map(|frames| v1::Frames { frames: frames.to_vec(), ..Default::default() })
                    .collect();
                let introduction = [
                    ("kvorum-cluster", &*cluster),
                    ("kvorum-node", &other),
                    ("kvorum-shard", shard),
                ];
                let request = introduced(tokio_stream::iter(messages), &introduction);
                let mut end = member.lane(request).await.unwrap().into_inner();
                let ended: Result<Option<v1::Nothing>, Status> = end.message().await;
                assert!(matches!(ended, Ok(None)), "{ended:?}");

                let mut member = v1::peer_client::PeerClient::new(channel(&peer).await);
                let request = introduced(tokio_stream::iter([invalid_batches()]), &introduction);
                let ended = member.lane(request).await.unwrap().into_inner().message().await;
                assert!(matches!(ended, Ok(None)), "{ended:?}");
            }
        });
        victim.assert_unharmed("invalid frames on a peer connection");
        let exported = victim.cluster.run("n1", &["export", "--format", "jsonl"]);
        assert!(
            exported.lines().all(|line| line.contains("probe-")),
            "an invalid frame was stored: {exported}"
        );
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    /// Shorter than the timeouts after which the node drops a misbehaving client.
    const PROMPTLY: Duration = Duration::from_secs(3);

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn other_clients_are_served_promptly() {
        LATENCY_BOUND.set(PROMPTLY);
        garbage_on_any_port_is_harmless();
        a_partial_handshake_on_any_port_is_harmless();
        pending_handshakes_use_little_cpu();
        a_huge_frame_on_any_port_is_harmless();
        a_flood_of_meaningless_bytes_on_any_port_is_harmless();
        sessions_that_never_read_use_bounded_memory();
        raw_tcp_sessions_that_never_read_or_finish_use_bounded_memory();
        unread_batches_use_bounded_memory();
        unread_scans_use_bounded_memory();
        an_oversized_message_is_rejected();
        the_peer_port_rejects_non_members();
        invalid_frames_from_a_member_are_harmless();
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn many_idle_connections_on_any_port_are_harmless() {
        LATENCY_BOUND.set(PROMPTLY);
        let mut victim = Victim::start(&["--engine", "memory"]);
        for (port, address) in victim.ports() {
            // More than the HTTP port's connection limit. The server crate tests the limits of the
            // other ports.
            let silent: Vec<TcpStream> = (0..600).map(|_| connect(&address)).collect();
            victim.assert_unharmed(&format!(
                "{} silent connections to the {port} port",
                silent.len()
            ));
            let greeted: Vec<TcpStream> = (0..600).map(|_| connect(&address)).collect();
            for stream in &greeted {
                send(stream, &greeting(port));
            }
            victim
                .assert_unharmed(&format!("{} idle connections to the {port} port", greeted.len()));
        }
    }
}
