//! Writes that are delayed past their client's timeout: in a socket, by a network partition, or in
//! a paused process. No node may start them afterwards, because they would overwrite newer writes.

use std::time::Duration;

use kvorum_client::{Client, Consistency, PutOptions, Retry, Route};
use kvorum_wire::v1;
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use v1::kv_client::KvClient;

use crate::harness::{
    Cluster, Network, Process, binary, block_on, client, config, wait_for, wait_until_no_hints,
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
            set_blocked(true);
            let mut old = JoinSet::new();
            for key in keys.clone() {
                let writer = std::sync::Arc::clone(writer);
                old.spawn(async move { writer.put(key, vec![b'o'; value_bytes]).await });
            }
            let acknowledged =
                old.join_all().await.into_iter().filter(|acknowledged| *acknowledged).count();
            assert!(acknowledged < KEYS, "{kind}: no write was delayed");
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

#[test]
fn a_paused_client_does_not_send_expired_writes() {
    let cluster = Cluster::start(3, &[]);
    let mut round = 0;
    wait_for("some clients are stopped at the right moment", || {
        round += 1;
        // Each client is paused a little later after its start.
        let mut stopped: Vec<Process> = Vec::new();
        for step in 0..40 {
            let mut command = binary("kvctl");
            command.args(["-e", &cluster.node("n1").client, "--timeout", "300ms"]);
            command
                .args(["put", &format!("k{round}-{step}"), "old"])
                .stderr(std::process::Stdio::null());
            let process = Process::start("kvctl", command);
            std::thread::sleep(Duration::from_micros(500 * step));
            process.signal(Signal::STOP);
            stopped.push(process);
        }
        std::thread::sleep(Duration::from_millis(400));
        for step in 0..stopped.len() {
            cluster.run("n2", &["put", &format!("k{round}-{step}"), "new", "--strict"]);
        }
        let end = |process: &mut Process| {
            process.signal(Signal::CONT);
            process.wait().code().unwrap()
        };
        let codes: Vec<i32> = stopped.iter_mut().map(end).collect();
        // Some clients had finished before the pause, and others had not started. The rest time
        // out.
        let timed_out: Vec<usize> = (0..codes.len()).filter(|step| codes[*step] == 3).collect();
        for step in &timed_out {
            let found = cluster.run("n2", &["get", &format!("k{round}-{step}")]);
            assert_eq!(found, "new\n", "client paused after {step} steps: {codes:?}");
        }
        (!timed_out.is_empty()).then_some(())
    });
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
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
