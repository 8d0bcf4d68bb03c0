//! TLS, logins, rights, rate limits and the audit log on the Redis port.

use std::process::Command;

use super::harness::{Raw, Value, require_tool, start};
use super::server::fields;
use crate::harness::{Cluster, Secrets, finish, wait_for};

/// One node with a certificate and an audit log, whose anonymous clients have no rights. It still
/// accepts plaintext.
struct Secured {
    cluster: Cluster,
    secrets: Secrets,
}

impl Secured {
    fn start() -> Self {
        let secrets = Secrets::new();
        let flags = ["--audit-log", &secrets.path("audit.log"), "--tls-client-ca", &secrets.ca];
        let this =
            Self { cluster: start(1, &[&secrets.node_flags()[..], &flags].concat()), secrets };
        this.kvctl("user create root --admin");
        this.kvctl("user revoke anonymous --admin");
        this
    }

    fn kvctl(&self, arguments: &str) -> String {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        self.cluster.run("n1", &self.secrets.as_admin(&arguments)).trim().to_owned()
    }

    fn connect(&self) -> Raw {
        Raw::connect(&self.cluster.node("n1").redis)
    }

    fn log_in(&self, token: &str) -> Raw {
        let mut raw = self.connect();
        assert_eq!(raw.call(&["AUTH", token]), Value::ok());
        raw
    }

    /// Waits for an audit line with this user, action, keyspace or target, and outcome. Returns
    /// the whole log.
    fn audited(&self, expected: &str) -> String {
        wait_for(&format!("`{expected}` is audited"), || {
            let log = std::fs::read_to_string(self.secrets.path("audit.log")).unwrap();
            let summary = |line: &str| {
                let line: serde_json::Value = serde_json::from_str(line).ok()?;
                let parts = ["user", "action", "keyspace", "target", "outcome"];
                Some(parts.iter().filter_map(|it| line[it].as_str()).collect::<Vec<_>>().join(" "))
            };
            let is_found = log.lines().filter_map(summary).any(|line| line == expected);
            is_found.then_some(log)
        })
    }
}

#[test]
fn a_user_can_do_only_what_its_rights_allow() {
    let node = Secured::start();
    let shop_token = node.kvctl("user create shop --write db1");
    let reader_token = node.kvctl("user create reader --read db1");
    let mut root = node.log_in(&node.kvctl("token create root"));
    node.kvctl("security audit db1 on");

    let mut stranger = node.connect();
    for command in ["GET k", "INFO", "CLIENT LIST", "CONFIG GET *", "SCRIPT FLUSH"] {
        stranger.run(command).assert_error("NOAUTH");
    }
    for arguments in ["private-password".to_owned(), format!("reader {shop_token}")] {
        stranger.run(&format!("AUTH {arguments}")).assert_error("WRONGPASS");
        stranger.run("GET k").assert_error("NOAUTH");
    }
    for login in ["AUTH", "AUTH shop", "AUTH default", "HELLO 3 AUTH shop"] {
        let replies = node.connect().pipeline(&[&format!("{login} {shop_token}"), "ACL WHOAMI"]);
        assert_eq!(replies[1], Value::bulk("shop"), "{login}: {:?}", replies[0]);
    }

    // `write` covers the creation on first use, scripts and FLUSHDB.
    let (mut shop, mut reader) = (node.log_in(&shop_token), node.log_in(&reader_token));
    let script = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "private-count"];
    assert_eq!(root.run("SET kept 1"), Value::ok());
    for command in ["GET kept", "SET k v", "FLUSHDB", "SCAN 0", "DBSIZE"] {
        shop.run(command).assert_error("NOPERM");
    }
    shop.call(&script).assert_error("NOPERM");
    assert_eq!(shop.pipeline(&["SELECT 1", "SET private-key private-value"])[1], Value::ok());
    assert_eq!(shop.call(&script), Value::Integer(1));
    shop.run("FLUSHALL").assert_error("NOPERM");

    let read = reader.pipeline(&["SELECT 1", "GET private-key"]);
    assert_eq!(read[1], Value::bulk("private-value"));
    for command in ["SET k v", "DEL private-key", "GETEX private-key EX 1", "FLUSHDB", "FLUSHALL"] {
        reader.run(command).assert_error("NOPERM");
    }
    reader.call(&script).assert_error("NOPERM");
    assert_eq!(shop.pipeline(&["FLUSHDB", "DBSIZE"]), [Value::ok(), Value::Integer(0)]);
    assert_eq!(root.run("GET kept"), Value::bulk("1"));
    assert!(!node.kvctl("keyspace list").contains("db2"));

    // Figures need `monitor`, and the connections of others `admin`.
    let info = fields(&shop.run("INFO all"), ':');
    assert!(info.contains_key("loading") && !info.contains_key("connected_clients"), "{info:?}");
    assert!(fields(&root.run("INFO"), ':').contains_key("connected_clients"));
    assert!(reader.run("CLIENT LIST").text().lines().all(|line| line.contains(" user=reader ")));
    assert_eq!(reader.run("CLIENT KILL TYPE normal"), Value::Integer(0));
    let mut second = node.log_in(&reader_token);
    assert_eq!(second.run("CLIENT KILL TYPE normal"), Value::Integer(1));
    assert!(reader.is_closed());
    assert_eq!(root.run("CLIENT KILL USER reader"), Value::Integer(1));
    assert!(second.is_closed());

    node.kvctl("user limit shop --requests 1");
    let replies = shop.pipeline(&(0..200).map(|key| format!("GET {key}")).collect::<Vec<_>>());
    let limited = replies.iter().rfind(|reply| !reply.is_null()).expect("one is over the limit");
    assert!(limited.is_retryable(), "{limited:?}");
    limited.assert_error("rate limit");

    node.kvctl("user drop shop --yes");
    wait_for("the connection ends", || shop.is_closed().then_some(()));
    node.connect().call(&["AUTH", &shop_token]).assert_error("WRONGPASS");

    for line in
        ["shop keyspace.create db1 ok", "shop keyspace.truncate db1 ok", "reader get db1 ok"]
    {
        node.audited(line);
    }
    node.audited("shop get db0 permission_denied");
    let log = node.audited("root client.kill reader ok") + &node.cluster.node("n1").log();
    for secret in ["private", &shop_token, &reader_token] {
        assert!(!log.contains(secret), "{secret}: {log}");
    }
}

/// Only in a database without an audit do commands share a procedure, which runs for no user.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn rights_and_rate_limits_hold_for_commands_that_could_be_combined() {
    let node = Secured::start();
    let mut root = node.log_in(&node.kvctl("token create root"));
    let mut reader = node.log_in(&node.kvctl("user create reader --read db0"));
    for command in ["SET kept 0", "SET kept 1"] {
        assert_eq!(root.run(command), Value::ok());
    }
    reader.run("SET kept 2").assert_error("NOPERM");
    reader.pipeline(&["GET kept", "DEL kept"])[1].assert_error("NOPERM");
    assert_eq!(reader.run("GET kept"), Value::bulk("1"));

    node.kvctl("user limit reader --requests 1");
    let limited = (0..200).map(|_| reader.run("GET absent")).find(|reply| !reply.is_null());
    limited.expect("one is over the limit").assert_error("rate limit");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_message_needs_write_and_reaches_only_readers_of_its_database() {
    let node = Secured::start();
    let mut root = node.log_in(&node.kvctl("token create root"));
    let mut reader = node.log_in(&node.kvctl("user create reader --read db1"));
    node.connect().run("SUBSCRIBE news").assert_error("NOAUTH");
    reader.pipeline(&["SELECT 1", "PUBLISH news forged", "SUBSCRIBE news"])[1]
        .assert_error("NOPERM");
    let replies = root.pipeline(&["PUBLISH news private", "SELECT 1", "PUBLISH news public"]);
    assert_eq!(replies, [Value::Integer(0), Value::ok(), Value::Integer(1)]);
    assert_eq!(reader.read(), Value::bulks(&["message", "news", "public"]));
    node.kvctl("user drop reader --yes");
    wait_for("the subscription ends", || reader.is_closed().then_some(()));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn redis_cli_connects_with_tls_and_a_token_or_a_certificate() {
    require_tool("redis-cli");
    let node = Secured::start();
    let token = node.kvctl("user create shop --write db0");
    wait_for("security is required", || {
        let arguments = node.secrets.as_admin(&["security", "require", "--force"]);
        node.cluster.kvctl("n1", &arguments).status.success().then_some(())
    });
    let redis_cli = |flags: &[&str], command: &str| {
        let port = node.cluster.node("n1").redis.rsplit(':').next().unwrap();
        let mut cli = Command::new("redis-cli");
        cli.args(["-h", "127.0.0.1", "-p", port, "--tls", "--cacert", &node.secrets.ca]);
        cli.args(flags).args(command.split(' '));
        let output = finish(cli);
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert!(redis_cli(&[], "SET k v").starts_with("NOAUTH"));
    assert_eq!(redis_cli(&["--no-auth-warning", "-a", &token], "SET k v"), "OK\n");
    let (certificate, key) = node.secrets.client_certificate("shop");
    let with_certificate = ["--cert", &certificate, "--key", &key];
    assert_eq!(redis_cli(&with_certificate, "GET k"), "v\n");
    assert_eq!(redis_cli(&with_certificate, "ACL WHOAMI"), "shop\n");

    let mut plaintext = node.connect();
    plaintext.call(&["AUTH", &token]).assert_error("TLS");
    plaintext.run("GET k").assert_error("NOAUTH");
}
