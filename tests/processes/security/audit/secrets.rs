//! Tokens and keys stay out of everything that a node or `kvctl` writes.

use std::process::Output;

use kvorum_auth::Token;

use super::connection::{Connection, get};
use crate::harness::{Cluster, Secrets, binary, block_on, finish, wait_for};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn tokens_and_keys_appear_in_no_log_error_audit_line_or_configuration() {
    let secrets = Secrets::new();
    let logs = [secrets.path("n1.audit"), secrets.path("n2.audit")];
    let flags = logs.each_ref().map(|log| {
        [&secrets.node_flags()[..], &["--log", "trace", "--audit-log", log, "--shards", "1"]]
            .concat()
    });
    let mut cluster = Cluster::of(&[&flags[0], &flags[1]], &["--partitions", "4"], None);
    let token = block_on(async {
        let admin = Connection::open(cluster.node("n1"), None).await;
        let token = admin.create_user("shop", "default", [0, 0]).await;
        admin.audit("*").await;
        token
    });
    let wrong = Token::from_random([0xa7; 32]).expose().to_owned();
    let damaged = &token[..token.len() - 1];
    let key = std::fs::read_to_string(&secrets.cluster_key).unwrap();
    let key = key.lines().find(|line| !line.starts_with('#')).unwrap().trim();
    let key_bytes = std::array::from_fn(|at| u8::from_str_radix(&key[2 * at..][..2], 16).unwrap());
    let key_token = Token::from_cluster_key(&key_bytes).expose().to_owned();

    let mut written = Vec::new();
    let mut keep = |output: Output| {
        written
            .push(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned());
        output.status.success()
    };
    let kvctl = |token: &str, arguments: &[&str]| {
        let mut command = binary("kvctl");
        command.args(["-e", &cluster.node("n2").client]).args(arguments);
        command.env("KVORUM_TOKEN", token);
        finish(command)
    };
    wait_for("n2 knows the user", || {
        keep(kvctl(&token, &secrets.with_tls(&["put", "k", "v"]))).then_some(())
    });
    for token in [&token, &wrong, damaged] {
        assert!(!keep(kvctl(token, &secrets.with_tls(&["user", "list"]))));
    }
    assert!(keep(cluster.kvctl("n2", &secrets.as_admin(&["user", "show", "shop"]))));
    assert!(keep(cluster.kvctl("n2", &secrets.as_admin(&["security", "status"]))));
    assert!(!keep(cluster.kvctl("n2", &secrets.as_admin(&["token", "revoke", &wrong]))));
    let mut config = binary("kvnode");
    config.arg("config").args(&flags[0]).env("KVORUM_TOKEN", &token);
    assert!(keep(finish(config)));

    let node = cluster.node("n1");
    for sent in [&token, &wrong, damaged, &key_token, key] {
        written.push(node.http_with("/metrics", &format!("Authorization: Bearer {sent}")));
        block_on(async {
            let connection = Connection::open(node, Some(sent)).await;
            let status = connection.kv().get(get("missing", "k")).await.unwrap_err();
            written.push(format!("{status:?}"));
        });
    }
    // The error repeats the name to its sender, but the records must not.
    block_on(async {
        let connection = Connection::open(node, Some(&token)).await;
        connection.kv().get(get(&token, "k")).await.unwrap_err();
    });

    for (node, log) in cluster.nodes.iter_mut().zip(&logs) {
        assert_eq!(node.process.take().unwrap().interrupt(), Some(0));
        let audit = std::fs::read_to_string(log).unwrap();
        assert!(node.log().contains("TRACE") && audit.contains("\"unauthenticated\""), "{audit}");
        written.extend([node.log(), audit]);
    }
    let private_key = std::fs::read_to_string(secrets.path("tls.key")).unwrap();
    let hidden = [
        ("token", &token[30..70]),
        ("wrong token", &wrong[30..70]),
        ("cluster key's token", &key_token[30..70]),
        ("cluster key", &key[..40]),
        ("cluster key's bytes", &format!("{:?}", &key_bytes[..8]).replace(['[', ']'], "")),
        ("private key", private_key.lines().nth(2).unwrap()),
    ];
    for line in written.iter().flat_map(|text| text.lines()) {
        for (what, secret) in hidden {
            assert!(!line.contains(secret), "the {what} is in: {line}");
        }
    }
}
