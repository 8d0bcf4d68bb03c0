//! The whole migration of an open cluster to required TLS and users, under `kvbench verify`.

use std::time::Duration;

use rustix::process::Signal;

use super::{assert_fails, stdout};
use crate::harness::{Capture, Cluster, Network, Port, Process, Secrets, binary, finish, wait_for};

const CLIENTS: u64 = 3;
const VALUE: &str = "a-value-that-must-stay-private";

/// A run of `kvbench verify` that lasts until it is stopped.
struct Verify(Process);

impl Verify {
    /// Returns once the run has recorded operations.
    fn start(cluster: &Cluster, name: &str, flags: &str) -> Self {
        let history = cluster.path(&format!("{name}.jsonl"));
        let mut command = binary("kvbench");
        command.args(["verify", "-o", "json", "--duration", "1h", "--timeout", "30s"]);
        command.args(["--clients", &CLIENTS.to_string()]).args(flags.split(' '));
        command.arg("--record").arg(&history);
        let process = Process::start(name, command);
        wait_for("the history has entries", || {
            std::fs::metadata(&history).is_ok_and(|file| file.len() > 0).then_some(())
        });
        Self(process)
    }

    /// Asserts that the verdict is clean, and returns the number of failed operations.
    fn stop(mut self) -> u64 {
        self.0.signal(Signal::INT);
        let verdict = self.0.json();
        println!("{verdict}");
        assert!(self.0.wait().success() && verdict["clean"] == true, "{verdict}");
        verdict["failed"].as_u64().unwrap() + verdict["in_doubt"].as_u64().unwrap()
    }
}

fn kvctl(flags: &str, line: &str) -> std::process::Command {
    let mut command = binary("kvctl");
    command.args(flags.split(' ')).args(["--timeout", "30s"]).args(line.split(' '));
    command
}

/// Captures the writing and reading of [`VALUE`] on all replicas, with enough requests that the
/// session moves from gRPC to a raw stream.
fn capture(network: &Network, cluster: &Cluster, flags: &str) -> Capture {
    let file = cluster.path("pairs.tsv");
    let pairs: String = (0..3000).map(|number| format!("key{number}\t{VALUE}\n")).collect();
    std::fs::write(&file, pairs).unwrap();
    network.capture(|| {
        stdout(kvctl(flags, &format!("import {} -w all", file.display())));
        assert_eq!(stdout(kvctl(flags, "scan --prefix key -r all")).matches(VALUE).count(), 3000);
    })
}

#[test]
#[ignore = "takes a minute under load"]
fn an_open_cluster_is_secured_under_load_and_then_reveals_no_value() {
    let (network, secrets) = (Network::new(), Secrets::new());
    let mut cluster = Cluster::behind(&network, 3, &["--partitions", "16"]);
    let proxies: Vec<String> =
        cluster.nodes.iter().map(|node| network.start_client_proxy(&node.client)).collect();
    let open = format!("-e {}", proxies.join(","));
    let before = capture(&network, &cluster, &open);
    assert!(before.contains(Port::Client, VALUE) && before.contains(Port::Peer, VALUE));

    let restarts = Verify::start(&cluster, "restarts", &open);
    // A restarting node rejects its own clients, with or without TLS. No other client may notice.
    let mut bystanders: Option<Verify> = None;
    for (index, proxy) in proxies.iter().enumerate() {
        let others: Vec<&str> =
            proxies.iter().filter(|it| *it != proxy).map(String::as_str).collect();
        let next =
            Verify::start(&cluster, &format!("others{index}"), &format!("-e {}", others.join(",")));
        assert_eq!(bystanders.replace(next).map_or(0, Verify::stop), 0);
        let node = &mut cluster.nodes[index];
        node.process().signal(Signal::TERM);
        assert!(node.process().wait().success());
        node.variables.extend([
            ("KVORUM_TLS_DIR", secrets.dir.clone()),
            ("KVORUM_CLUSTER_KEY_FILE", secrets.cluster_key.clone()),
            ("KVORUM_ADVERTISE", proxy.clone()),
        ]);
        node.restart();
        cluster.wait_until_up(3);
    }
    wait_for("the nodes require TLS of each other", || {
        let status = stdout(kvctl(&open, "security status -o json"));
        status.contains(r#""peers_need_tls":true"#).then_some(())
    });
    let anonymous = Verify::start(&cluster, "anonymous", &open);
    assert_eq!(bystanders.map(Verify::stop), Some(0));
    restarts.stop();

    let tls = format!("{open} --tls-ca {}", secrets.ca);
    let create = |name: &str, rights: &str| {
        let file = cluster.path(&format!("{name}.token"));
        std::fs::write(&file, stdout(kvctl(&tls, &format!("user create {name} {rights}"))))
            .unwrap();
        format!("{tls} --token-file {}", file.display())
    };
    let (root, shop) = (create("root", "--admin"), create("shop", "--write default --monitor"));
    let moved = Verify::start(&cluster, "moved", &shop);
    assert!(stdout(kvctl(&root, "security status")).contains("anonymous, unencrypted"));
    assert_fails(&finish(kvctl(&root, "security require")), 4, "127.0.0.1");
    assert_eq!(anonymous.stop(), 0);
    wait_for("the old clients no longer count as active", || {
        std::thread::sleep(Duration::from_secs(1));
        finish(kvctl(&root, "security require")).status.success().then_some(())
    });
    for flags in [&open, &tls] {
        assert_fails(&finish(kvctl(flags, "get key1")), 4, "");
    }

    let after = capture(&network, &cluster, &shop);
    assert_eq!(moved.stop(), 0);
    for port in [Port::Client, Port::Peer] {
        assert!(after.bytes(port) > 3000 * VALUE.len(), "{port:?}: {} bytes", after.bytes(port));
        // The second is the start of every key of `kvbench verify`.
        for secret in [VALUE, "kvbench-verify/", "kvt_"] {
            assert!(!after.contains(port, secret), "{secret} is readable on {port:?} ports");
        }
    }
}
