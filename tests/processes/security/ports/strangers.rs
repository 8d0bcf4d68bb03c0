//! Once TLS and users are required, probes still answer, and connections without credentials keep
//! out neither users nor peers.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use super::{SMALL, require_tools, stdout};
use crate::harness::{Cluster, Secrets, WAIT_TIMEOUT, wait_for};
use crate::resources::descriptors::{GREETING, limited};

/// The start of a record that announces a `ClientHello` of 512 bytes.
const PARTIAL_HELLO: &[u8] = b"\x16\x03\x01\x02\x00\x01";
/// The node's limit on open files, which each flood would use up.
const FILES: usize = 128;

fn flood(address: &str, bytes: &[u8]) -> Vec<TcpStream> {
    let connect = |_| {
        let mut stream = TcpStream::connect(address).unwrap();
        // The node may have evicted it already.
        let _ = stream.write_all(bytes);
        stream
    };
    (0..FILES).map(connect).collect()
}

fn wait_until_closed(mut stream: &TcpStream) {
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let read = stream.read_to_end(&mut Vec::new());
    assert!(!read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "it is still open");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn strangers_get_only_probes_and_lock_nobody_out() {
    require_tools();
    let secrets = Secrets::new();
    let flags = [&SMALL[..4], &secrets.node_flags(), &["--replication", "2"]].concat();
    let mut cluster = Cluster::start(2, &flags);
    let n1 = cluster.node_mut("n1");
    n1.kill();
    n1.launch_as(|command| limited(command, &format!("-n {FILES}")));
    n1.wait_until_ready();
    cluster.wait_until_up(2);
    let token = cluster.run("n1", &secrets.as_admin(&["user", "create", "ops", "--admin"]));
    wait_for("TLS and users are required", || {
        let require = secrets.as_admin(&["security", "require", "--force"]);
        cluster.kvctl("n1", &require).status.success().then_some(())
    });

    let [client, peer, http] = {
        let n1 = cluster.node("n1");
        [&n1.client, &n1.peer, &n1.http].map(String::clone)
    };
    let bearer = format!("Authorization: Bearer {}", token.trim());
    let get = |scheme: &str, path: &str, header: &str| {
        let url = format!("{scheme}://{http}{path}");
        stdout("curl", &["-sSi", "--cacert", &secrets.ca, "-H", header, &url])
    };
    let is_ok = |scheme, path, header| get(scheme, path, header).starts_with("HTTP/1.1 200");
    let nobody = "Accept: */*";
    wait_for("the metrics need a user", || (!is_ok("https", "/metrics", nobody)).then_some(()));
    assert!(is_ok("http", "/livez", nobody) && is_ok("http", "/readyz", nobody));
    assert!(!is_ok("http", "/metrics", &bearer) && is_ok("https", "/metrics", &bearer));

    let put = secrets.as_admin(&["put", "k", "v", "-w", "all", "--timeout", "20s"]);
    for bytes in [GREETING, PARTIAL_HELLO] {
        let strangers = flood(&client, bytes);
        wait_until_closed(&strangers[0]);
        cluster.run("n1", &put);
    }
    // Strangers made room for newer connections. Otherwise dozens would have been rejected.
    let metrics = get("https", "/metrics", &bearer);
    let series = "kvorum_connections_refused_total{port=\"client\"} ";
    let refused = metrics.lines().find_map(|line| line.strip_prefix(series)).unwrap();
    assert!(refused.parse::<f64>().unwrap() < 10.0, "{refused}");

    // A peer has to get past unfinished handshakes to gossip and replicate again.
    cluster.node_mut("n2").kill();
    let _strangers = flood(&peer, PARTIAL_HELLO);
    cluster.node_mut("n2").restart();
    wait_for("both replicas store a write", || {
        cluster.kvctl("n2", &put).status.success().then_some(())
    });
    assert!(is_ok("https", "/livez", nobody));
}
