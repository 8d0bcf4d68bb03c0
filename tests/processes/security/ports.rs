//! TLS on the client and HTTP ports, as standard tools see it. `ports/reload.rs` replaces the
//! certificate, and `ports/strangers.rs` has clients without credentials.

#[cfg(feature = "slow")]
mod reload;
#[cfg(feature = "slow")]
mod strangers;

use std::process::{Command, Output, Stdio};

use kvorum_tls::{ClientStream, ClientTls, Protocol};
use kvorum_wire::{plain, v1};
use tokio::net::TcpStream;
use tokio_stream::StreamExt;

use crate::harness::{
    Cluster, Node, Secrets, WAIT_TIMEOUT, assert_success, block_on, finish, missing,
};

const SMALL: [&str; 6] = ["--partitions", "16", "--shards", "1", "--engine", "memory"];

type Session = plain::Call<v1::SessionResponse, ClientStream<TcpStream>>;

fn require_tools() {
    let has = |tool, argument| Command::new(tool).arg(argument).output().is_ok();
    let has_both = has("curl", "--version") && has("openssl", "version");
    if !has_both {
        missing("curl and openssl");
    }
}

fn run(tool: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(tool);
    // The nodes are local, whatever proxy the environment names.
    command.args(arguments).env("no_proxy", "*").stdin(Stdio::null());
    finish(command)
}

fn stdout(tool: &str, arguments: &[&str]) -> String {
    let output = run(tool, arguments);
    assert_success(&output, (tool, arguments));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

async fn handshake(node: &Node, ca: &str) -> Option<ClientStream<TcpStream>> {
    let socket = plain::connect(&node.client, WAIT_TIMEOUT).await.unwrap();
    let tls = ClientTls::with_ca_file(ca.as_ref(), None).unwrap();
    tls.connect("127.0.0.1", Protocol::Other, socket).await.ok()
}

async fn session(node: &Node, ca: &str) -> Session {
    let (stream, metadata) = (handshake(node, ca).await.unwrap(), Default::default());
    let call = plain::Call::open_stream(stream, plain::SESSION, &metadata, 16 << 20).await;
    call.unwrap().unwrap().into_inner()
}

async fn ask(session: &mut Session, operation: v1::request::Operation) -> v1::response::Result {
    let requests = vec![v1::Request { id: 1, operation: Some(operation) }];
    let message = tokio_stream::once(v1::SessionRequest { requests });
    let answer = session.answer(&mut message.chain(tokio_stream::pending())).await;
    answer.unwrap().unwrap().responses.remove(0).result.unwrap()
}

async fn put(session: &mut Session, key: &'static str, value: Vec<u8>) {
    let (key, value, timeout_ms) = (key.into(), value.into(), 30_000);
    let put = v1::PutRequest { key, value, timeout_ms, ..Default::default() };
    let result = ask(session, v1::request::Operation::Put(put)).await;
    assert!(matches!(result, v1::response::Result::Put(_)), "{result:?}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn standard_tools_and_raw_streams_connect_with_and_without_tls() {
    require_tools();
    let secrets = Secrets::new();
    let flags = ["--tls-dir", &secrets.dir, "--max-pair", "1MiB", "--replication", "1"];
    let cluster = Cluster::start(1, &[&SMALL[..], &flags].concat());
    let (node, ca) = (cluster.node("n1"), secrets.ca.as_str());

    for scheme in ["http", "https"] {
        let url = format!("{scheme}://{}/readyz", node.http);
        assert_eq!(stdout("curl", &["-fsS", "--cacert", ca, &url]), "ready\n");
    }
    let untrusted = run("curl", &["-fsS", &format!("https://{}/livez", node.http)]);
    assert_eq!(untrusted.status.code(), Some(60), "curl's code for an unknown CA");
    let url = format!("https://{}/", node.client);
    assert!(stdout("curl", &["-sS", "--http1.1", "--cacert", ca, &url]).contains("speaks gRPC"));

    for (address, version, alpn) in [
        (&node.client, "-tls1_3", "h2"),
        (&node.client, "-tls1_2", "h2"),
        (&node.http, "-tls1_3", "http/1.1"),
    ] {
        let connect = ["s_client", "-connect", address, version, "-alpn", "h2,http/1.1"];
        let verify = ["-CAfile", ca, "-verify_return_error", "-verify_hostname", "localhost"];
        let text = stdout("openssl", &[&connect[..], &verify].concat());
        assert!(text.contains("Verification: OK"), "{text}");
        assert!(text.contains(&format!("ALPN protocol: {alpn}\n")), "{text}");
    }

    // More than the TLS library buffers, in both directions.
    let value = "0123456789".repeat(90_000);
    block_on(async {
        let mut session = session(node, ca).await;
        put(&mut session, "large", value.clone().into()).await;
        let get = v1::GetRequest { key: "large".into(), timeout_ms: 30_000, ..Default::default() };
        let result = ask(&mut session, v1::request::Operation::Get(get)).await;
        let v1::response::Result::Get(got) = result else { panic!("{result:?}") };
        assert!(got.versions[0].value == value.as_bytes());
    });
    assert!(cluster.run("n1", &["get", "large"]).trim_end() == value);
    assert!(cluster.run("n1", &secrets.with_tls(&["get", "large"])).trim_end() == value);
    assert!(!node.log().contains("the certificate"), "{}", node.log());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_without_a_certificate_lets_the_client_name_the_flag() {
    let (secrets, cluster) = (Secrets::new(), Cluster::start(1, &SMALL));
    let output = cluster.kvctl("n1", &secrets.with_tls(&["status"]));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("does not speak TLS") && error.contains("--tls-dir"), "{error}");
}

#[test]
fn unusable_files_are_refused_at_start() {
    let (ours, other, temp) = (Secrets::new(), Secrets::new(), tempfile::tempdir().unwrap());
    let (cert, other_key, absent) = (ours.path("tls.crt"), other.path("tls.key"), ours.path("no"));
    let empty = temp.path().to_str().unwrap();
    for (flags, culprit) in [
        (&["--tls-dir", empty][..], "kvctl cert create"),
        (&["--tls-cert", &cert, "--tls-key", &absent], &absent),
        (&["--tls-cert", &cert, "--tls-key", &other_key], &other_key),
        (&["--tls-cert", &ours.cluster_key, "--tls-key", &other_key], &ours.cluster_key),
        (&["--tls-dir", &ours.dir, "--tls-client-ca", &absent], &absent),
        (&["--tls-cert", &cert], "also set --tls-key"),
    ] {
        let node = Node::configured(temp.path(), "n1", flags);
        let output = finish(node.command());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(culprit), "{flags:?}: {error}");
        assert!(!node.data().exists(), "{flags:?}");
    }
}
