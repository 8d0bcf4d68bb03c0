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
/// A replica of every key, so many requests are forwarded to it.
const COORDINATOR: &str = "n2";
const ANOTHER: &str = "n3";
const KEYS: usize = 24;
/// The client timeout of the delayed writes.
const PATIENCE: Duration = Duration::from_secs(1);

/// The way in which a client sends its writes.
enum Asker {
    Session(Client),
    Unary(KvClient<Channel>),
}

impl Asker {
    /// Connected clients of each kind: a session, a session with retries, and unary calls.
    async fn all(cluster: &Cluster) -> [(&'static str, Self); 3] {
        let asks = |again| {
            let config =
                config(cluster, &[FORWARDER]).retry(Retry::OnceAround).retry_indeterminate(again);
            Client::lazy(config.timeout(PATIENCE).route(Route::Endpoints)).unwrap()
        };
        let endpoint =
            Endpoint::from_shared(format!("http://{}", cluster.node(FORWARDER).client)).unwrap();
        let call = KvClient::new(endpoint.connect().await.unwrap());
        let all = [
            ("session", Self::Session(asks(false))),
            ("retry", Self::Session(asks(true))),
            ("unary", Self::Unary(call)),
        ];
        for (way, asker) in &all {
            assert!(asker.put(format!("{way}-connected"), Vec::new()).await);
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
                put.set_timeout(PATIENCE);
                timeout(PATIENCE, call.clone().put(put)).await.is_ok_and(|answer| answer.is_ok())
            }
        }
    }
}

/// Keys of which the coordinator is a replica and the forwarder is not.
async fn keys(through: &Client, way: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for key in (0..).map(|n| format!("{way}-{n}")) {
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

/// In each round, delays writes with `hold_up` until they time out, overwrites their keys through
/// another node, and then releases them. Asserts that the newer values survive.
fn newer_writes_stand(
    cluster: &Cluster,
    value_bytes: usize,
    rounds: usize,
    hold_up: impl Fn(bool),
) {
    block_on(async {
        let (askers, another) = (Asker::all(cluster).await, client(cluster, &[ANOTHER]));
        let askers = askers.map(|(way, asker)| (way, std::sync::Arc::new(asker)));
        for (round, (way, asker)) in askers.iter().cycle().take(rounds).enumerate() {
            let keys = keys(&another, &format!("{way}-{round}")).await;
            hold_up(true);
            let mut old = JoinSet::new();
            for key in keys.clone() {
                let asker = std::sync::Arc::clone(asker);
                old.spawn(async move { asker.put(key, vec![b'o'; value_bytes]).await });
            }
            let acknowledged =
                old.join_all().await.into_iter().filter(|acknowledged| *acknowledged).count();
            assert!(acknowledged < KEYS, "{way}: no write was delayed");
            let strict = PutOptions::new().consistency(Consistency::Strict);
            for key in &keys {
                // This write may take the blocked path too, so retry until it is acknowledged.
                while another.put_with(key.clone(), "new", &strict).await.is_err() {}
            }
            hold_up(false);
            cluster.wait_until_up(5);
            wait_until_no_hints(&another).await;
            let through = client(cluster, &[FORWARDER, COORDINATOR]);
            let mut undone = 0;
            for key in &keys {
                undone += usize::from(
                    through.get(key.clone()).await.unwrap().value().unwrap() != &b"new"[..],
                );
            }
            eprintln!("{way}: {acknowledged} of {KEYS} acknowledged in time");
            assert_eq!(undone, 0, "{way}: delayed writes overwrote newer ones");
        }
    });
}

fn stand_still(cluster: &Cluster, node: &str) -> impl Fn(bool) {
    let process = cluster.node(node).process.as_ref().unwrap().id();
    move |stopped| {
        let signal = if stopped { Signal::STOP } else { Signal::CONT };
        rustix::process::kill_process(
            rustix::process::Pid::from_raw(process as i32).unwrap(),
            signal,
        )
        .unwrap();
    }
}

#[test]
fn a_client_that_stood_still_does_not_send_what_it_has_given_up() {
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
        let given_up: Vec<usize> = (0..codes.len()).filter(|step| codes[*step] == 3).collect();
        for step in &given_up {
            let found = cluster.run("n2", &["get", &format!("k{round}-{step}")]);
            assert_eq!(found, "new\n", "client paused after {step} steps: {codes:?}");
        }
        (!given_up.is_empty()).then_some(())
    });
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_coordinator_that_stands_still_again_and_again_does_not_begin_what_was_given_up() {
        let cluster = Cluster::start(5, &[]);
        newer_writes_stand(&cluster, 3, 9, stand_still(&cluster, COORDINATOR));
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn what_fills_the_way_to_a_coordinator_is_not_begun_when_it_was_given_up() {
        let cluster = Cluster::start(5, &["--max-pair", "1MiB"]);
        newer_writes_stand(&cluster, 1_000_000, 3, stand_still(&cluster, COORDINATOR));
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_cut_that_heals_lets_nothing_through_that_was_given_up() {
        let network = Network::new();
        let cluster = Cluster::behind(&network, 5, &[]);
        newer_writes_stand(&cluster, 3, 3, |cut| {
            if cut { network.cut(&[FORWARDER], &[COORDINATOR]) } else { network.heal() }
        });
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_forwarder_that_stood_still_does_not_pass_on_what_was_given_up() {
        let cluster = Cluster::start(5, &[]);
        newer_writes_stand(&cluster, 3, 3, stand_still(&cluster, FORWARDER));
    }
}
