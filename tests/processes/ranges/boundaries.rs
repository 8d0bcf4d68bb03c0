//! Boundaries are the names of keys, so only those who may read a keyspace see them.

use std::process::Output;

use kvorum_wire::v1::{self, admin_client::AdminClient};
use serde_json::{Value, json};
use tonic::transport::Endpoint;

use super::admin::column;
use crate::harness::{Cluster, assert_success, binary, block_on, finish, wait_for};
use crate::observability::bundle::unpack;
use crate::placement::run;

const SECRET: &str = "patient:ada";

/// A user of the cluster.
struct User<'a> {
    cluster: &'a Cluster,
    token: String,
}

impl<'a> User<'a> {
    fn create(cluster: &'a Cluster, name: &str, rights: &str) -> Self {
        let token = run(cluster, &format!("user create {name} {rights}")).trim().to_owned();
        Self { cluster, token }
    }

    fn kvctl(&self, line: &str) -> Output {
        let mut command = binary("kvctl");
        command.args(["-e", &self.cluster.node("n1").client, "--timeout", "60s"]);
        command.args(line.split(' ')).env("KVORUM_TOKEN", &self.token);
        finish(command)
    }

    /// All that a command prints, which must succeed.
    fn printed(&self, line: &str) -> String {
        let output = self.kvctl(line);
        assert_success(&output, line);
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn console(&self) -> String {
        console(self.cluster, &format!("Authorization: Bearer {}", self.token))
    }

    fn topology(&self) -> v1::TopologyResponse {
        let mut request = tonic::Request::new(v1::TopologyRequest::default());
        let bearer = format!("Bearer {}", self.token).parse().unwrap();
        request.metadata_mut().insert("authorization", bearer);
        block_on(async {
            let address = format!("http://{}", self.cluster.node("n1").client);
            let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
            AdminClient::new(channel).topology(request).await.unwrap().into_inner()
        })
    }
}

fn console(cluster: &Cluster, header: &str) -> String {
    wait_for("the console lists the ranges", || {
        let page = cluster.node("n1").http_with("/api/ranges?keyspace=clinic", header);
        Some(page).filter(|page| page.contains("calls_per_second"))
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_those_who_may_read_see_the_boundaries() {
    let cluster = Cluster::start(1, &["--partitions", "8", "--replication", "1"]);
    run(
        &cluster,
        &format!("keyspace create clinic --mode strong --placement range --split-at {SECRET}"),
    );

    let writer = User::create(&cluster, "writer", "--monitor --write clinic");
    let listings =
        ["keyspace ranges clinic", "keyspace show clinic -o json", "keyspace list -o json"];
    for line in listings {
        assert!(writer.printed(line).contains(SECRET), "{line}");
    }
    assert!(writer.console().contains(SECRET));
    assert_eq!(writer.topology().ranges["clinic"].split_at, [SECRET]);
    writer.printed("-k clinic ring key");

    // The range that a split moves ends at the secret.
    let operator = User::create(&cluster, "operator", "--monitor --manage clinic");
    let changes = [
        "keyspace split clinic b",
        "keyspace merge clinic b",
        "keyspace alter clinic --split-size 1GiB -o json",
    ];
    for line in changes.into_iter().chain(listings).chain(["status -o json", "health -o json"]) {
        let printed = operator.printed(line);
        assert!(!printed.contains(SECRET), "{line}: {printed}");
    }
    assert!(!operator.console().contains(SECRET));
    assert!(operator.topology().ranges.is_empty());
    assert_eq!(operator.kvctl("-k clinic ring key").status.code(), Some(4));

    let watcher = User::create(&cluster, "watcher", "--monitor");
    let listing: Value =
        serde_json::from_str(&watcher.printed("keyspace ranges clinic -o json")).unwrap();
    let ranges = listing["ranges"].as_array().unwrap();
    assert_eq!(column(ranges, "from"), json!([null, null]));
    assert_eq!(column(ranges, "to"), json!([null, null]));
    assert!(watcher.printed("keyspace ranges clinic").contains("(hidden)"));

    // `anonymous` is an admin here, but the console shows no keys without a token.
    assert!(!console(&cluster, "Accept: */*").contains(SECRET));
    assert!(!cluster.node("n1").http("/metrics").contains(SECRET));
    let bundle = cluster.path("bundle.tar.gz").display().to_string();
    run(&cluster, &format!("debug-bundle {bundle}"));
    for (name, content) in unpack(&bundle) {
        assert!(!content.contains(SECRET), "{name}: {content}");
    }
}
