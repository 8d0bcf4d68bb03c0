//! The `Monitor` service: statistics, hot keys and diagnostics of all members.

use std::time::{Duration, Instant};

use kvorum_wire::v1;
use rustix::process::Signal;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use v1::kv_client::KvClient;
use v1::monitor_client::MonitorClient;
use v1::peer_monitor_client::PeerMonitorClient;

use crate::harness::{Cluster, Node, Secrets, block_on, wait_for};

const MEMORY: [&str; 2] = ["--engine", "memory"];

/// Calls a node, with a token unless it is empty.
#[derive(Clone, Copy)]
struct Caller<'a>(&'a Node, &'a str);

impl Caller<'_> {
    fn call<M, T>(
        self,
        message: M,
        call: impl AsyncFnOnce(Channel, Request<M>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, Status> {
        let mut request = Request::new(message);
        if !self.1.is_empty() {
            let header = format!("Bearer {}", self.1).parse().unwrap();
            request.metadata_mut().insert("authorization", header);
        }
        block_on(async { Ok(call(connect(&self.0.client).await, request).await?.into_inner()) })
    }

    fn stats(self, history_seconds: u32) -> v1::StatsResponse {
        let request = v1::StatsRequest { history_seconds };
        self.call(request, async |to, it| MonitorClient::new(to).stats(it).await).unwrap()
    }

    fn hot_keys(self) -> Vec<v1::HotKey> {
        let call = async |to, it| MonitorClient::new(to).hot_keys(it).await;
        self.call(v1::HotKeysRequest {}, call).unwrap().keys
    }

    fn diagnostics(self, node: &str) -> Result<v1::DiagnosticsResponse, Status> {
        let request = v1::DiagnosticsRequest { node: node.to_owned() };
        self.call(request, async |to, it| MonitorClient::new(to).diagnostics(it).await)
    }

    fn get(self, keyspace: &str, keys: impl Iterator<Item = String>) {
        let get = |key: String| v1::GetRequest {
            keyspace: keyspace.to_owned(),
            key: key.into(),
            timeout_ms: 60_000,
            ..Default::default()
        };
        let request = v1::BatchGetRequest { gets: keys.map(get).collect() };
        self.call(request, async |to, it| KvClient::new(to).batch_get(it).await).unwrap();
    }

    fn repeat_get(self, keyspace: &str, key: &str) {
        self.get(keyspace, std::iter::repeat_n(key.to_owned(), 500));
    }
}

async fn connect(address: &str) -> Channel {
    Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

fn answers(stats: &v1::StatsResponse) -> Vec<&str> {
    stats.members.iter().map(|it| it.member.as_ref().unwrap().answer.as_str()).collect()
}

fn has_event(stats: &v1::StatsResponse, kind: &str, subject: &str) -> bool {
    stats.events.iter().any(|event| event.kind == kind && event.subject == subject)
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn members_report_over_tls_and_those_that_are_killed_or_paused_are_named() {
    let secrets = Secrets::new();
    let mut cluster =
        Cluster::start(3, &["--cluster-key-file", &secrets.cluster_key, "--partitions", "16"]);
    cluster.run("n1", &["keyspace", "create", "carts"]);
    let stats = wait_for("the requests to n2 to show on n1", || {
        cluster.run("n2", &["put", "private-key", "private-value"]);
        Caller(cluster.node("n2"), "").get("carts", (0..20).map(|it| it.to_string()));
        let stats = Caller(cluster.node("n1"), "").stats(60);
        let has_reads = stats.keyspaces.iter().any(|it| it.name == "carts" && it.reads > 0.0);
        let is_complete = stats.history.last().is_some_and(|point| point.members == 3);
        (has_reads && is_complete).then_some(stats)
    });
    assert_eq!((answers(&stats), stats.step_seconds), (vec!["answered"; 3], 1));
    let traffic = stats.members[1].traffic.as_ref().unwrap();
    assert!(traffic.requests.iter().any(|it| it.operation == "get" && it.outcome == "ok"));
    assert!(traffic.bytes_in > 0.0 && traffic.read_latency.unwrap().p99_us > 0, "{traffic:?}");
    assert_eq!(stats.total.as_ref().unwrap().reads, traffic.reads);
    assert!(stats.members[1].activity.unwrap().cpu_cores.is_some());
    assert!(has_event(&stats, "keyspace_created", "carts") && has_event(&stats, "joined", "n3"));
    assert_diagnostics_are_complete_and_discreet(&cluster, &secrets);
    assert_strangers_get_no_report(cluster.node("n1"));

    cluster.node_mut("n2").kill();
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let stats = wait_for("n1 to miss both", || {
        let stats = Caller(cluster.node("n1"), "").stats(3600);
        let is_noted = ["suspect", "unreachable", "down"].map(|it| has_event(&stats, it, "n2"));
        let are_missed = answers(&stats) == ["answered", "no_answer", "no_answer"];
        (are_missed && is_noted.contains(&true) && !stats.history.is_empty()).then_some(stats)
    });
    for (missing, name) in stats.members[1..].iter().zip(["n2", "n3"]) {
        let member = missing.member.as_ref().unwrap();
        assert_eq!((&*member.name, &member.http), (name, &cluster.node(name).http));
        assert!(!member.error.is_empty() && !member.version.is_empty(), "{member:?}");
        assert_eq!((&missing.gauges, &missing.traffic, missing.activity), (&None, &None, None));
    }
    assert_eq!(stats.total, stats.members[0].traffic);
    assert!(stats.history.iter().all(|point| point.members == 1));

    cluster.node_mut("n3").process().signal(Signal::CONT);
    cluster.node_mut("n2").restart();
    wait_for("both to answer again", || {
        (answers(&Caller(cluster.node("n1"), "").stats(0)) == ["answered"; 3]).then_some(())
    });
}

fn assert_diagnostics_are_complete_and_discreet(cluster: &Cluster, secrets: &Secrets) {
    let caller = Caller(cluster.node("n1"), "");
    let all = wait_for("all diagnostics", || {
        let all = caller.diagnostics("").unwrap();
        all.members.iter().all(|it| it.diagnostics.is_some()).then_some(all)
    });
    let n3 = all.members[2].diagnostics.as_ref().unwrap();
    for line in ["name = \"n3\"  # flag --name", "cluster-key-file = \"<redacted>\""] {
        assert!(n3.settings.contains(line), "{}", n3.settings);
    }
    assert!(n3.metrics.contains("name=\"n3\"") && n3.members.len() == 3, "{n3:?}");
    assert_eq!(n3.events[0].kind, "started");
    let key = std::fs::read_to_string(&secrets.cluster_key).unwrap();
    for secret in [key.trim(), "private-key", "private-value"] {
        assert!(!format!("{all:?}").contains(secret), "{secret}");
    }
    assert_eq!(caller.diagnostics("n2").unwrap().members.len(), 1);
    assert_eq!(caller.diagnostics("n9").unwrap_err().code(), Code::NotFound);
}

/// The caller names a real member and the cluster, but has no key.
fn assert_strangers_get_no_report(node: &Node) {
    let call = async |to, it| v1::admin_client::AdminClient::new(to).status(it).await;
    let status = Caller(node, "").call(v1::StatusRequest {}, call).unwrap();
    let protocol = kvorum_wire::PEER_PROTOCOLS.end().to_string();
    wait_for("the peer port to refuse a caller without the key", || {
        let topic = Some(v1::node_report_request::Topic::HotKeys(v1::Nothing {}));
        let mut request = Request::new(v1::NodeReportRequest { topic });
        for (name, value) in [
            ("kvorum-protocol", &*protocol),
            ("kvorum-cluster", &status.cluster),
            ("kvorum-node", &status.members[1].id),
            ("kvorum-shard", "0"),
        ] {
            request.metadata_mut().insert(name, value.parse().unwrap());
        }
        let report =
            async { PeerMonitorClient::new(connect(&node.peer).await).report(request).await };
        let refusal = block_on(report).err()?;
        (refusal.code() == Code::FailedPrecondition && refusal.message().contains("key"))
            .then_some(())
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn changes_of_keyspaces_and_of_the_layout_are_events() {
    let mut cluster = Cluster::bootstrap(1, &["--partitions", "4"], &MEMORY);
    let wait_for_event = |cluster: &Cluster, kind, subject| {
        let stats = || Caller(cluster.node("n1"), "").stats(0);
        wait_for(kind, || has_event(&stats(), kind, subject).then_some(()));
    };
    cluster.run("n1", &["keyspace", "create", "carts"]);
    wait_for_event(&cluster, "keyspace_created", "carts");
    cluster.run("n1", &["keyspace", "alter", "carts", "--ttl", "1h"]);
    cluster.run("n1", &["keyspace", "truncate", "carts", "--yes"]);
    wait_for_event(&cluster, "keyspace_altered", "carts");
    wait_for_event(&cluster, "keyspace_truncated", "carts");
    cluster.run("n1", &["keyspace", "drop", "carts", "--yes"]);
    cluster.join(&MEMORY);
    for (kind, subject) in [
        ("keyspace_dropped", "carts"),
        ("layout_changed", "n2"),
        ("rebalance_started", ""),
        ("rebalance_finished", ""),
    ] {
        wait_for_event(&cluster, kind, subject);
    }
}

#[test]
fn hot_keys_are_named_only_to_their_readers_and_refused_requests_do_not_count() {
    let cluster = Cluster::start(1, &MEMORY);
    let node = cluster.node("n1");
    cluster.run("n1", &["keyspace", "create", "carts"]);
    let create = |arguments: &[&str]| {
        let arguments = [&["user", "create"], arguments].concat();
        let output = wait_for("users to be possible", || {
            Some(cluster.kvctl("n1", &arguments)).filter(|output| output.status.success())
        });
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let (root, token) =
        (create(&["root", "--admin"]), create(&["ops", "--monitor", "--read", "carts"]));
    let (root, ops) = (Caller(node, &root), Caller(node, &token));
    let long = "k".repeat(300);
    let mut keys = wait_for("two hot keys", || {
        ops.repeat_get("default", "refused");
        ops.repeat_get("carts", &long);
        root.repeat_get("default", "hidden");
        Some(ops.hot_keys()).filter(|keys| keys.len() >= 2)
    });
    keys.sort_by(|a, b| a.keyspace.cmp(&b.keyspace));
    let shown: Vec<_> =
        keys.iter().map(|it| (&*it.keyspace, it.key.as_deref(), it.truncated)).collect();
    assert_eq!(shown, [("carts", Some(&long.as_bytes()[..256]), true), ("default", None, false)]);
    assert!(keys[0].bytes_per_second >= 299.0 * keys[0].per_second, "{keys:?}");
    assert!(keys.iter().all(|it| it.access == "read" && it.replicas == ["n1"]), "{keys:?}");
    wait_for("the admin to see the name", || {
        root.repeat_get("default", "hidden");
        root.hot_keys().iter().any(|it| it.key.as_deref() == Some(b"hidden")).then_some(())
    });

    assert_eq!(ops.stats(0).members.len(), 1);
    assert_eq!(ops.diagnostics("").unwrap_err().code(), Code::PermissionDenied);
    let diagnostics = format!("{:?}", root.diagnostics("").unwrap());
    assert!(!diagnostics.contains("hidden") && !diagnostics.contains(root.1));
}

#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "applies load for up to a minute"]
    fn a_key_with_a_twentieth_of_the_requests_leads_and_even_load_has_no_hot_keys() {
        let cluster = Cluster::start(3, &MEMORY);
        let mut next = 0_u64;
        // Sends 1,000 gets to each node, and returns the hot keys.
        let mut round = |is_skewed: bool| {
            for node in &cluster.nodes {
                let key = |number| match is_skewed && number % 20 == 0 {
                    true => "hot".to_owned(),
                    false => format!("key-{}", number % 997),
                };
                Caller(node, "").get("", (next..next + 1000).map(key));
                next += 1000;
            }
            std::thread::sleep(Duration::from_millis(100));
            Caller(cluster.node("n1"), "").hot_keys()
        };
        let began = Instant::now();
        let keys = wait_for("a hot key", || Some(round(true)).filter(|keys| !keys.is_empty()));
        assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
        let [hot] = &keys[..] else { panic!("{keys:?}") };
        assert_eq!((hot.key.as_deref(), hot.replicas.len()), (Some(&b"hot"[..]), 3));
        assert!((0.02..0.15).contains(&hot.share), "{hot:?}");

        wait_for("no hot keys", || round(false).is_empty().then_some(()));
        for _ in 0..20 {
            assert_eq!(round(false), []);
        }
    }
}
