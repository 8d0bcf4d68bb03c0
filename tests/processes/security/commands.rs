//! `kvctl user`, `token`, `security` and `whoami`.

use std::process::{Command, Output};

use serde_json::{Value, json};

use crate::harness::{Cluster, Secrets, assert_success, binary, finish, on_terminal, wait_for};

/// A program that connects to the first node. `line` has no quoting.
pub(super) fn program(name: &str, cluster: &Cluster, line: &str) -> Command {
    let mut command = binary(name);
    command.env("KVORUM_ENDPOINT", &cluster.nodes[0].client).args(line.split_whitespace());
    command
}

/// Asserts success, and returns the standard output.
pub(super) fn stdout(command: Command) -> String {
    let what = format!("{:?}", command.get_args());
    let output = finish(command);
    assert_success(&output, what);
    String::from_utf8(output.stdout).unwrap()
}

pub(super) fn assert_fails(output: &Output, code: i32, phrase: &str) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(code) && stderr.contains(phrase),
        "expected exit code {code} and `{phrase}`, got {}: {stderr}",
        output.status
    );
}

#[test]
fn users_and_tokens_are_created_changed_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("audit.log").display().to_string();
    let cluster =
        Cluster::start(1, &["--engine", "memory", "--replication", "1", "--audit-log", &log]);
    let kvctl = |line: &str| program("kvctl", &cluster, line);
    let run = |line: &str| stdout(kvctl(line));
    let json =
        |line: &str| serde_json::from_str::<Value>(&run(&format!("{line} -o json"))).unwrap();
    let with = |token: &str, line: &str| {
        let mut command = kvctl(line);
        command.env("KVORUM_TOKEN", token);
        command
    };

    let printed = run("user create shop --write default --read a-* --read b --manage c");
    let token = printed.strip_suffix('\n').unwrap();
    let [_, id, secret] = token.split('_').collect::<Vec<_>>()[..] else { panic!("{printed}") };
    assert_eq!((token.len(), id.len()), (85, 16), "only the token is printed");
    assert_fails(&finish(kvctl("user create shop")), 4, "shop");
    let rights = json!({
        "read": ["a-*", "b"], "write": ["default"], "manage": ["c"],
        "monitor": false, "admin": false,
    });
    let shown = json("user show shop");
    assert_eq!((&shown["rights"], &shown["tokens"][0]["id"]), (&rights, &json!(id)));
    assert_eq!(json("user list")["users"][1], shown);
    let identity = stdout(with(token, "whoami"));
    for text in [run("user list"), run("user show shop"), identity] {
        assert!(text.contains("read a-*, read b, write default, manage c"), "{text}");
        assert!(text.contains("shop") && !text.contains(secret), "{text}");
    }
    assert_eq!(json("whoami")["user"], "anonymous");
    assert_fails(&finish(with(token, "user list")), 4, "admin");

    assert!(run("user grant shop --monitor").ends_with("manage c, monitor\n"));
    assert_fails(&finish(kvctl("user grant shop")), 2, "at least one right");
    let revoked = run("user revoke shop --read a-*,b --manage c");
    assert_eq!(revoked, "rights of shop: write default, monitor\n");
    let limited = run("user limit shop --requests 500 --bytes 2MB");
    assert_eq!(limited, "limits of shop: 500 requests/s, 2MB/s\n");
    let limits = json!({ "requests_per_second": null, "bytes_per_second": 2_000_000 });
    assert_eq!(json("user limit shop --requests none")["user"]["limits"], limits);

    let second = json("token create shop --ttl 90d");
    assert!(second["expires_at"].is_u64(), "{}", second["expires_at"]);
    let second = second["token"].as_str().unwrap();
    assert_eq!(run(&format!("token revoke {token}")), format!("revoked {id} of shop\n"));
    assert_fails(&finish(with(token, "put k v")), 4, "token");
    stdout(with(second, "put k v"));

    assert_eq!(run("security audit app-* on"), "audited keyspaces: app-*\n");
    assert_eq!(json("security audit app-* off")["policy"]["audited_keyspaces"], json!([]));
    assert!(run("security status").contains("next: restart each node with --tls-dir"));

    assert_eq!(run("user drop shop --yes"), "dropped shop\n");
    assert_fails(&finish(with(second, "get k")), 4, "token");
    for line in ["user show shop", "user drop shop --yes", "token create shop"] {
        assert_fails(&finish(kvctl(line)), 1, "shop");
    }
}

#[test]
fn the_status_names_each_step_until_security_is_required() {
    let secrets = Secrets::new();
    let cluster = Cluster::start(2, &[&secrets.node_flags()[..], &["--engine", "memory"]].concat());
    let admin = |line: &str| cluster.run("n1", &secrets.as_admin(&Vec::from_iter(line.split(' '))));
    wait_for("the nodes require TLS of each other", || {
        admin("security status").contains("next: kvctl user create NAME --admin").then_some(())
    });
    admin("user create root --admin");
    cluster.run("n2", &["put", "k", "v"]);
    let text = admin("security status");
    assert!(text.contains("127.0.0.1  anonymous  anonymous, unencrypted  n2"), "{text}");
    assert!(text.contains("next: give these clients TLS and a token"), "{text}");
    let status: Value = serde_json::from_str(&admin("security status -o json")).unwrap();
    let second = &status["nodes"][1];
    assert_eq!((&second["name"], &second["client_tls"]), (&json!("n2"), &json!(true)));
    assert_eq!(second["clients"][0]["unencrypted"], true);

    assert_eq!(admin("security require --force"), "clients now need TLS and a token\n");
    wait_for("no step is left", || (!admin("security status").contains("next:")).then_some(()));
    // The response to a change waits only briefly for the other members.
    let wait_for_get = |code: i32, phrase: &str| {
        wait_for(&format!("a get through n2 exits with {code} and `{phrase}`"), || {
            let output = cluster.kvctl("n2", &["get", "k"]);
            let has_phrase = String::from_utf8_lossy(&output.stderr).contains(phrase);
            (output.status.code() == Some(code) && has_phrase).then_some(output.stdout)
        })
    };
    wait_for_get(4, "--tls-ca");
    admin("security relax --tls-only --yes");
    wait_for_get(4, "KVORUM_TOKEN");
    admin("security relax --yes");
    assert_eq!(wait_for_get(0, ""), b"v\n");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_last_admin_is_warned_before_it_is_locked_out() {
    let secrets = Secrets::new();
    let cluster = Cluster::start(1, &[&secrets.node_flags()[..], &["--engine", "memory"]].concat());
    let token = stdout(program("kvctl", &cluster, "user create root --admin"));
    let as_root = |line: &str| {
        let mut command = program("kvctl", &cluster, line);
        command.args(secrets.with_tls(&[])).env("KVORUM_TOKEN", token.trim());
        command
    };
    let harmless = finish(as_root("user revoke anonymous --admin"));
    assert!(harmless.status.success() && harmless.stderr.is_empty(), "{harmless:?}");
    for line in ["user drop root", "user revoke root --admin", &format!("token revoke {token}")] {
        let shown = on_terminal(as_root(line), "n\n").0;
        assert!(shown.contains("last admin") && shown.contains("nothing was"), "{shown}");
        assert_fails(&finish(as_root(line)), 2, "add --yes");
    }
    assert_fails(&finish(as_root("user drop root --yes")), 0, "last admin");
}
