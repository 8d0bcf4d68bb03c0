//! Contexts, from `kvctl context add` to the commands that use them. Each test has a configuration
//! directory of its own.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{
    Cluster, REDIS, REQUEST_TIMEOUT, Secrets, assert_success, binaries, binary, finish, free_port,
    on_terminal, wait_for,
};

struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// `line` starts with the program, and has no quoting.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = binary(words.next().unwrap());
        command.args(words).args(["--timeout", &format!("{REQUEST_TIMEOUT:?}")]);
        command.env("XDG_CONFIG_HOME", self.0.path());
        command
    }

    fn run(&self, line: &str) -> String {
        let output = finish(self.command(line));
        assert_success(&output, line);
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns standard error.
    fn fails(&self, line: &str, code: i32) -> String {
        let output = finish(self.command(line));
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        said
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json"))).unwrap()
    }

    fn file(&self) -> String {
        fs::read_to_string(self.0.path().join("kvorum/contexts.toml")).unwrap()
    }

    /// The words that bash offers at the end of `line`.
    fn complete(&self, line: &str) -> Vec<String> {
        let script = r#"kvctl() { "$PROGRAM" "$@"; }; eval "$(kvctl completions bash)"
            COMP_LINE=$0; COMP_WORDS=($0 ""); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
            _kvctl kvctl "" "${COMP_WORDS[COMP_CWORD - 1]}"; printf '%s\n' "${COMPREPLY[@]}""#;
        let mut shell = Command::new("bash");
        shell.args(["-c", script, line]).env_clear().env("XDG_CONFIG_HOME", self.0.path());
        shell.env("PROGRAM", binaries().join("kvctl"));
        String::from_utf8(finish(shell).stdout).unwrap().lines().map(str::to_owned).collect()
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn contexts_are_added_selected_and_removed() {
    let user = User::new();
    assert!(user.run("kvctl context list").starts_with("there are no contexts"));
    let [dev, prod] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    user.run(&format!("kvctl context add dev -e {dev}"));
    user.run(&format!("kvctl context add prod -e {prod} -k carts"));
    assert_eq!(user.json("kvctl context list")["current"], Value::Null);
    user.run("kvctl context use prod");
    let listed = user.json("kvctl context list");
    assert_eq!(listed["current"], "prod");
    assert_eq!(listed["contexts"][1]["endpoints"], json!([prod]));
    assert_eq!(listed["contexts"][1]["keyspace"], "carts");

    // Nothing listens on either port, so the error tells where a command went.
    assert!(user.fails("kvctl status", 3).contains(&prod));
    assert!(user.fails("kvctl put k v --context dev", 3).contains(&dev));
    assert!(user.fails(&format!("kvctl status -e {dev}"), 3).contains(&dev));
    for (variable, value) in [("KVORUM_CONTEXT", "dev"), ("KVORUM_ENDPOINT", &dev)] {
        let mut status = user.command("kvctl status");
        status.env(variable, value);
        assert!(String::from_utf8(finish(status).stderr).unwrap().contains(&dev), "{variable}");
    }

    user.fails("kvctl context use stage", 1);
    user.fails(&format!("kvctl context add dev -e {prod}"), 4);
    user.run("kvctl context remove dev");
    let error: Value =
        serde_json::from_str(&user.fails("kvctl --context dev status -o json", 2)).unwrap();
    assert!(error["error"].as_str().unwrap().starts_with("there is no context `dev`"), "{error}");
    let error: Value = serde_json::from_str(&user.fails("kvctl stats -o json", 2)).unwrap();
    assert_eq!(error["exit_code"], 2);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_context_is_all_that_a_secured_cluster_needs() {
    let secrets = Secrets::new();
    let flags = [&secrets.node_flags()[..], &REDIS, &["--partitions", "16", "--replication", "1"]];
    let cluster = Cluster::start(1, &flags.concat());
    let node = cluster.node("n1");
    let token = cluster.run("n1", &["user", "create", "ada", "--admin"]);
    fs::write(secrets.path("ada.token"), &token).unwrap();
    cluster.run("n1", &["keyspace", "create", "carts"]);

    let user = User::new();
    let files = "--tls-ca ca.crt --token-file ada.token";
    let mut add =
        user.command(&format!("kvctl context add prod -e {} {files} -k carts", node.client));
    add.current_dir(&secrets.dir);
    assert_success(&finish(add), "context add");
    assert!(!user.file().contains(token.trim()), "{}", user.file());
    user.run("kvctl context use prod");
    let identity = user.json("kvctl whoami");
    assert_eq!((&identity["user"], &identity["encrypted"]), (&json!("ada"), &json!(true)));
    user.run("kvctl put cart:1 milk");
    assert_eq!(cluster.run("n1", &["get", "-k", "carts", "cart:1"]), "milk\n");
    user.fails("kvctl get cart:1 -k default", 1);

    // Another address may be another cluster's, and gets no token unless the context is named.
    let other = node.client.replace("127.0.0.1", "localhost");
    assert_eq!(user.json(&format!("kvctl whoami -e {other}"))["user"], "anonymous");
    assert_eq!(user.json(&format!("kvctl whoami -e {other} --context prod"))["user"], "ada");

    // A context's keyspace is an application's, so kvbench looks before it writes there.
    user.run("kvctl put user000000000000 precious");
    assert!(user.fails("kvbench load --records 2 --value-size 8", 2).contains("holds another"));
    user.run("kvctl del user000000000000");
    user.run("kvbench --context prod load --records 2 --value-size 8");
    assert_eq!(user.run("kvctl count"), "3\n");

    let id = user.json("kvctl status")["cluster"].as_str().unwrap().to_owned();
    let other_id = if id.starts_with('0') { "ffff" } else { "0000" };
    for (name, prefix) in [("pinned", &id[..4]), ("stale", other_id)] {
        user.run(&format!("kvctl context add {name} -e {prefix}@{}", node.client));
    }
    user.run("kvbench load --records 1 --value-size 8 --context pinned");
    user.fails("kvbench load --records 1 --value-size 8 --context stale", 4);

    for line in
        ["keyspace drop carts", "keyspace truncate carts", "del --prefix cart", "user drop ada"]
    {
        let (shown, status) = on_terminal(user.command(&format!("kvctl {line}")), "n\n");
        let place = format!("in cluster {id} (context `prod`, at {}): ", node.client);
        assert!(shown.contains(&place) && status.code() == Some(4), "{line}: {shown}");
    }

    for (line, name) in [
        ("kvctl get -k", "carts"),
        ("kvctl --context prod node leave", "n1"),
        ("kvctl user show", "ada"),
        ("kvctl context use", "prod"),
    ] {
        // Completion gives the cluster one second, which a starved machine may exceed.
        let offers = || user.complete(line).iter().any(|word| word == name).then_some(());
        wait_for(&format!("`{line}` offers {name}"), offers);
    }

    assert_eq!(user.run("kvctl node list --names"), "n1\n");
    assert_eq!(user.json("kvctl token list ada")["tokens"][0]["id"], identity["token_id"]);
    wait_for("the new keyspace is an event", || {
        let events = user.json("kvctl events");
        events["events"].as_array()?.iter().any(|event| event["subject"] == "carts").then_some(())
    });
    assert_eq!(
        user.run("kvctl layout rate 20MiB"),
        "transfer rate: at most 20MiB/s to each node\n"
    );
    let said = user.fails(&format!("kvctl status -e {}", node.redis), 3);
    assert!(said.contains("this port speaks the Redis protocol"), "{said}");
}
