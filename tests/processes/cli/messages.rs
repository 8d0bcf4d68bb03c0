//! Messages and prompts of `kvctl`, on a terminal and in scripts.

use std::net::TcpListener;

use rustix::process::Signal;

use crate::harness::{Cluster, binary, finish, kvctl, on_terminal, wait_for};

/// Runs `kvctl` on a terminal with `typed` as input. Returns its output and exit code.
fn at_terminal(cluster: &Cluster, arguments: &[&str], typed: &str) -> (String, Option<i32>) {
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.node("n1").client]).args(arguments);
    let (shown, status) = on_terminal(command, typed);
    (shown, status.code())
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn control_characters_are_escaped_only_on_a_terminal() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    let value = "red \u{1b}[31m\u{7} and\r\u{9b}2J";
    let key = "k\u{1b}]0;";
    cluster.run("n1", &["put", key, value]);
    assert_eq!(cluster.run("n1", &["get", key]), format!("{value}\n"));
    assert_eq!(cluster.run("n1", &["get", key, "--raw"]), value);
    for arguments in [
        &["get", key][..],
        &["get", key, "--raw"],
        &["get", key, key],
        &["scan"],
        &["scan", "-o", "json"],
    ] {
        let (shown, code) = at_terminal(&cluster, arguments, "");
        assert_eq!(code, Some(0), "{shown}");
        assert!(shown.contains("[31m"), "{arguments:?}: {shown:?}");
        let is_control = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
        assert!(!shown.contains(is_control), "{arguments:?}: {shown:?}");
    }
}

#[test]
fn deleting_by_prefix_prompts_on_a_terminal() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    for key in ["a:1", "a:2", "b:1"] {
        cluster.run("n1", &["put", key, "v"]);
    }
    let delete = ["del", "--prefix", "a:"];
    let (asked, code) = at_terminal(&cluster, &delete, "n\n");
    assert!(
        asked.contains("delete 2 keys with prefix `a:` in keyspace `default`? [y/N]"),
        "{asked}"
    );
    assert_eq!((code, cluster.run("n1", &["count"])), (Some(4), "3\n".into()), "{asked}");
    let (done, code) = at_terminal(&cluster, &delete, "yes\n");
    assert!(code == Some(0) && done.contains("deleted 2 keys"), "{done}");
    assert_eq!(cluster.run("n1", &["scan", "--keys-only"]), "b:1\n");
    assert_eq!(cluster.run("n1", &["del", "--prefix", "b", "--yes"]), "deleted 1 key\n");
}

#[test]
fn without_a_terminal_a_command_that_would_ask_needs_yes() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    cluster.run("n1", &["keyspace", "create", "orders"]);
    cluster.run("n1", &["user", "create", "shop", "--read", "orders"]);
    cluster.run("n1", &["-k", "orders", "put", "order:1", "paid"]);
    for line in [
        "keyspace drop orders",
        "keyspace truncate orders",
        "keyspace convert orders --placement single",
        "-k orders del --prefix order:",
        "-k orders del --prefix absent:",
        "user drop shop",
        "security relax",
    ] {
        let arguments: Vec<_> = line.split(' ').collect();
        // Piped input is not an answer.
        let output = kvctl(&cluster.node("n1").client, &arguments, b"y\n");
        assert_eq!(output.status.code(), Some(2), "{line}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("add --yes"), "{output:?}");
    }
    assert_eq!(cluster.run("n1", &["-k", "orders", "get", "order:1"]), "paid\n");
    cluster.run("n1", &["user", "show", "shop"]);
}

#[test]
fn multi_key_get_and_delete_report_missing_keys() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    cluster.run("n1", &["put", "a", "1"]);
    cluster.run("n1", &["put", "b", "2"]);
    let read = cluster.kvctl("n1", &["get", "a", "none", "b"]);
    assert_eq!((read.status.code(), &read.stdout[..]), (Some(1), &b"a\t1\nb\t2\n"[..]));
    assert_eq!(read.stderr, b"kvctl: there is no key `none` in keyspace `default`\n");
    let deleted = cluster.run("n1", &["del", "a", "none"]);
    assert_eq!(
        deleted,
        "deleted `a` (1 replica, 1 required)\n`none` did not exist (1 replica, 1 required)\n"
    );
    assert_eq!(cluster.run("n1", &["del", "b"]), "deleted (1 replica, 1 required)\n");
    assert_eq!(cluster.run("n1", &["count"]), "0\n");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_put_fails_over_from_an_unresponsive_endpoint() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    // The kernel accepts connections on this socket, but no response ever comes.
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("{},{}", unresponsive.local_addr().unwrap(), cluster.node("n1").client);
    let mut put = binary("kvctl");
    put.args(["-e", &endpoints, "put", "k", "v", "--timeout", "1h"]);
    let put = finish(put);
    assert_eq!(put.status.code(), Some(0), "{}", String::from_utf8_lossy(&put.stderr));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn health_requires_all_nodes_up_and_full_replication() {
    let mut cluster = Cluster::start(3, &["--engine", "memory"]);
    let health = |cluster: &Cluster| cluster.kvctl("n1", &["health"]);
    wait_for("health passes", || health(&cluster).status.success().then_some(()));
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let printed = wait_for("health reports n3", || {
        let output = health(&cluster);
        let printed = String::from_utf8(output.stderr).unwrap();
        (output.status.code() == Some(1) && printed.contains("n3 is ")).then_some(printed)
    });
    assert_eq!(printed.lines().count(), 1, "{printed}");
    cluster.node_mut("n3").process().signal(Signal::CONT);
    cluster.wait_until_up(3);
    wait_for("health passes again", || health(&cluster).status.success().then_some(()));
    // A single node cannot meet the default replication factor of three.
    let thin = Cluster::bootstrap(1, &["--replication", "3"], &["--engine", "memory"]);
    let printed = health(&thin);
    assert_eq!(printed.status.code(), Some(1), "{}", String::from_utf8_lossy(&printed.stderr));
    assert!(String::from_utf8_lossy(&printed.stderr).contains("1 of 3 replicas"));
}

#[test]
fn a_raw_get_picks_one_sibling_only_on_request() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    let run = |line: &str| cluster.run("n1", &line.split(' ').collect::<Vec<_>>());
    run("keyspace create carts --mode causal");
    run("-k carts put ada milk");
    run("-k carts put ada milk");
    assert_eq!(run("-k carts get ada --raw"), "milk");
    run("-k carts put ada bread");
    let raw = cluster.kvctl("n1", &["-k", "carts", "get", "ada", "--raw"]);
    assert_eq!((raw.status.code(), &raw.stdout[..]), (Some(4), &b""[..]), "{raw:?}");
    assert!(String::from_utf8_lossy(&raw.stderr).contains("--newest"), "{raw:?}");
    assert_eq!(run("-k carts get ada --raw --newest"), "bread");
}
