//! Users in the cluster state: how they come about, what they survive, and `security require`.

use std::process::Output;

use crate::harness::{Cluster, Node, Secrets, wait_for};

/// Runs a command that prints a token, and returns the path of a file with that token.
fn token_file(cluster: &Cluster, node: &str, name: &str, arguments: &[&str]) -> String {
    let path = cluster.path(name);
    std::fs::write(&path, cluster.run(node, arguments)).unwrap();
    path.to_str().unwrap().to_owned()
}

fn with_token<'a>(file: &'a str, arguments: &[&'a str]) -> Vec<&'a str> {
    [&["--token-file", file], arguments].concat()
}

/// The message of a command that must have been refused.
#[track_caller]
fn refusal(output: Output) -> String {
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(4), "{message}");
    message
}

#[track_caller]
fn assert_contains(text: &str, words: &str) {
    assert!(text.contains(words), "`{words}` is not in: {text}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_open_cluster_gets_users_and_keeps_them() {
    let mut cluster = Cluster::start(1, &["--partitions", "16"]);
    cluster.join(&[]);
    cluster.wait_until_up(2);
    // A node that restarts without knowing another member is ready at once, and then rejects
    // requests during the startup check with the first one that it hears of.
    wait_for("n2 is in the layout", || {
        let status = cluster.run("n1", &["status", "-o", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        let partitions = status["members"][1]["partitions"].as_u64()?;
        (partitions > 0 && status["phase"] == "stable").then_some(())
    });
    let create = ["user", "create", "shop", "--read", "def*"];
    let shop = token_file(&cluster, "n2", "shop.token", &create);
    cluster.run("n1", &["put", "k", "v"]);

    // A token that is sent before it is required has its user's rights, not those of `anonymous`.
    let has_its_own_rights = |cluster: &Cluster| {
        wait_for("the token to read", || {
            let read = cluster.kvctl("n1", &with_token(&shop, &["get", "k"]));
            read.stdout.starts_with(b"v").then_some(())
        });
        let denied = refusal(cluster.kvctl("n1", &with_token(&shop, &["put", "k", "w"])));
        assert_contains(&denied, "write");
    };
    has_its_own_rights(&cluster);

    // Without a cluster key, a stranger could join, and a lost admin could not be replaced.
    let root = token_file(&cluster, "n1", "root.token", &["user", "create", "root", "--admin"]);
    let refused = refusal(cluster.kvctl("n1", &["security", "require", "--force"]));
    assert_contains(&refused, "a stranger could join");
    assert_contains(&refused, "no certificate is known for n1, n2");
    cluster.run("n1", &["user", "grant", "anonymous", "--monitor"]);
    cluster.run("n1", &["user", "revoke", "anonymous", "--admin"]);
    let drop_root = with_token(&root, &["user", "drop", "root", "--yes"]);
    assert_contains(&refusal(cluster.kvctl("n1", &drop_root)), "would leave no admin");

    for node in ["n1", "n2"] {
        cluster.node_mut(node).kill();
    }
    for node in ["n1", "n2"] {
        cluster.node_mut(node).launch();
    }
    cluster.wait_until_up(2);
    has_its_own_rights(&cluster);
    refusal(cluster.kvctl("n1", &["put", "k", "w"]));
    let token = std::fs::read_to_string(&shop).unwrap();
    let secret = token.trim().rsplit('_').next().unwrap();
    let data = cluster.node("n1").data();
    let state = std::fs::read(data.join("cluster.state")).unwrap();
    assert!(!String::from_utf8_lossy(&state).contains(secret));
    assert!(!cluster.node("n2").log().contains(secret));
    assert_contains(&std::fs::read_to_string(data.join("identity.toml")).unwrap(), "format = 9");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn required_security_locks_out_only_strangers() {
    let secrets = Secrets::new();
    let audit_log = secrets.path("audit.log");
    let mut cluster = Cluster::bootstrap(
        3,
        &["--audit-log", &audit_log, "--partitions", "16"],
        &secrets.node_flags(),
    );
    let require = secrets.as_admin(&["security", "require"]);
    let forced = secrets.as_admin(&["security", "require", "--force"]);
    let refused = wait_for("n1 to hear of a client of n2", || {
        cluster.run("n2", &["put", "k", "v", "-w", "all"]);
        let refused = refusal(cluster.kvctl("n1", &require));
        let has_heard = refused.contains("n2 (from 127.0.0.1)");
        (has_heard && !refused.contains("stranger") && !refused.contains("certificate"))
            .then_some(refused)
    });
    assert_contains(&refused, "there is no admin");
    assert_contains(&refusal(cluster.kvctl("n1", &forced)), "there is no admin");

    let create = secrets.as_admin(&["user", "create", "root", "--admin"]);
    let root = token_file(&cluster, "n1", "root.token", &create);
    cluster.run("n1", &["get", "k"]);
    let refused = refusal(cluster.kvctl("n1", &require));
    assert_contains(&refused, "clients are active on n1 (from 127.0.0.1)");
    assert!(!refused.contains("no admin"), "{refused}");
    cluster.run("n1", &forced);
    refusal(cluster.kvctl("n1", &secrets.with_tls(&["get", "k"])));
    refusal(cluster.kvctl("n1", &with_token(&root, &["get", "k"])));

    cluster.run("n1", &secrets.as_admin(&["security", "relax", "--yes"]));
    cluster.run("n1", &["get", "k"]);
    cluster.run("n1", &forced);

    // The last admin token is lost, and the cluster key makes a new one.
    let lost = std::fs::read_to_string(&root).unwrap();
    let revoke = secrets.as_admin(&["token", "revoke", lost.split('_').nth(1).unwrap(), "--yes"]);
    cluster.run("n1", &revoke);
    refusal(cluster.kvctl("n1", &secrets.with_tls(&with_token(&root, &["user", "list"]))));
    let create = secrets.as_admin(&["token", "create", "root"]);
    let root = token_file(&cluster, "n1", "new.token", &create);
    wait_for("the audit log to record who made the token", || {
        let log = std::fs::read_to_string(&audit_log).ok()?;
        log.lines()
            .any(|it| it.contains(r#""action":"token.create""#) && it.contains("cluster-key"))
            .then_some(())
    });
    let whoami = secrets.with_tls(&with_token(&root, &["whoami"]));
    wait_for("n3 to know the token", || {
        cluster.kvctl("n3", &whoami).status.success().then_some(())
    });

    // A node that joins later without a certificate says why it serves nobody.
    let seed = cluster.node("n1").peer.clone();
    let flags = ["--seeds", &seed, "--cluster-key-file", &secrets.cluster_key, "--weight", "0"];
    let directory = tempfile::tempdir().unwrap();
    let mut late = Node::configured(directory.path(), "n4", &flags);
    late.launch();
    wait_for("n4 to warn", || late.log().contains("this node has no certificate").then_some(()));
    drop(late);

    // Two of three nodes are down. The third needs neither of them, even after a restart.
    cluster.node_mut("n1").kill();
    cluster.node_mut("n2").kill();
    let get = secrets.with_tls(&with_token(&root, &["get", "k", "-r", "one"]));
    assert_eq!(cluster.run("n3", &get).trim(), "v");
    cluster.node_mut("n3").kill();
    cluster.node_mut("n3").restart();
    assert_contains(&cluster.run("n3", &whoami), "root");
    refusal(cluster.kvctl("n3", &secrets.with_tls(&["get", "k", "-r", "one"])));
}
