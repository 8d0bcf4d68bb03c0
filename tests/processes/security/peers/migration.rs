//! Rolling restarts that give an open cluster a key, and end with TLS required.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use kvorum_client::{Client, Level, Retry};
use kvorum_wire::v1::{self, peer_client::PeerClient};
use rustix::process::Signal;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::{
    outsider, refusal_to_start, requires_tls, under_traffic, wait_for_log, wait_until_connected,
    wait_until_tls_is_required,
};
use crate::harness::{Cluster, Node, Secrets, block_on, config, wait_for};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const KEY_FILE: &str = "KVORUM_CLUSTER_KEY_FILE";

fn stop(node: &mut Node) {
    assert_eq!(node.process.take().unwrap().interrupt(), Some(0));
}

/// Restarts a node with these variables, while clients use the other two.
fn restart_with(cluster: &mut Cluster, name: &str, variables: &[(&'static str, &str)]) {
    let others: Vec<&str> = NODES.into_iter().filter(|node| *node != name).collect();
    under_traffic(cluster, &others, Level::Quorum, |cluster| {
        let node = cluster.node_mut(name);
        stop(node);
        node.variables = variables.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        node.restart();
        // An operator waits for no more than this.
        cluster.wait_until_up(3);
    });
}

async fn connect(url: &str) -> PeerClient<Channel> {
    PeerClient::new(Channel::from_shared(url.to_owned()).unwrap().connect().await.unwrap())
}

/// A call of a node without credentials that sends nothing.
fn silent_call<M>() -> Request<impl tokio_stream::Stream<Item = M>> {
    let mut request = Request::new(tokio_stream::pending());
    let protocol = kvorum_wire::PEER_PROTOCOLS.end().to_string();
    for (key, value) in
        [("kvorum-protocol", &*protocol), ("kvorum-node", "99"), ("kvorum-shard", "0")]
    {
        request.metadata_mut().insert(key, value.parse().unwrap());
    }
    request
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_open_cluster_gets_a_key_node_by_node_and_then_refuses_plaintext() {
    let secrets = Secrets::new();
    let key = [(KEY_FILE, secrets.cluster_key.as_str())];
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    wait_until_connected(&cluster, &NODES);
    restart_with(&mut cluster, "n1", &key);
    restart_with(&mut cluster, "n2", &key);
    assert!(!cluster.nodes.iter().any(requires_tls), "n3 has no key yet");

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let address = format!("http://{}", cluster.node("n1").peer);
    let mut plaintext = runtime.block_on(async {
        let mut client = connect(&address).await;
        client.control(silent_call::<v1::ControlFrames>()).await.unwrap().into_inner()
    });
    // The runtime must keep answering pings, or n1 closes the connection as dead.
    let call = std::thread::spawn(move || runtime.block_on(plaintext.next()));
    restart_with(&mut cluster, "n3", &key);
    under_traffic(&mut cluster, &NODES, Level::All, |cluster| wait_until_tls_is_required(cluster));
    wait_for_log(cluster.node("n1"), "closing a peer connection: it has no TLS");
    wait_for("the plaintext call ends", || call.is_finished().then_some(()));
    let ended = call.join();
    assert!(matches!(ended, Ok(Some(Err(_)))), "{ended:?}");

    // With all others down, only its own saved state can tell n1 of the requirement.
    cluster.nodes.iter_mut().for_each(stop);
    let n1 = cluster.node_mut("n1");
    let variables = std::mem::take(&mut n1.variables);
    let message = refusal_to_start(n1);
    assert!(
        message.contains("requires TLS") && message.contains("--cluster-key-file"),
        "{message}"
    );
    n1.variables = variables;
    n1.launch();
    let keyless = outsider(&cluster, "keyless", &[]);
    wait_for_log(&keyless, "the sender has none: start it with the --cluster-key-file");
    let refused = block_on(async {
        let mut client = connect(&address).await;
        client.lane(silent_call::<v1::Frames>()).await.unwrap_err()
    });
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
    assert!(refused.message().contains("--cluster-key-file"), "{refused}");
}

/// Returns just after a node has failed to connect to `address`, with its longest backoff ahead.
fn refuse_until_backed_off(address: &str) {
    let listener = TcpListener::bind(address).unwrap();
    loop {
        let start = Instant::now();
        drop(listener.accept().unwrap());
        if start.elapsed() > Duration::from_millis(200) {
            return;
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_next_node_may_stop_as_soon_as_a_restarted_one_is_up() {
    let mut cluster = Cluster::start(3, &["--partitions", "4", "--shards", "1"]);
    stop(cluster.node_mut("n2"));
    // n1 is left in its backoff, while n3 connects to n2 as soon as it resumes.
    cluster.node_mut("n3").process().signal(Signal::STOP);
    std::thread::sleep(Duration::from_secs(1));
    refuse_until_backed_off(&cluster.node("n2").peer);
    cluster.node_mut("n2").launch();
    wait_for("n2 listens", || cluster.node("n2").returns_ok("/livez").then_some(()));
    cluster.node_mut("n3").process().signal(Signal::CONT);
    cluster.wait_until_up(3);

    cluster.node_mut("n3").kill();
    let config = config(&cluster, &["n1"]).retry(Retry::OnceAround).retry_indeterminate(false);
    block_on(async { Client::lazy(config).unwrap().put("k", "v").await }).unwrap();
}
