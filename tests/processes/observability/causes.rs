//! Which queue, client or key is the cause. This file has the loads, and the test of rights.

mod big_keys;
mod clients;
#[cfg(feature = "slow")]
mod disk;

use std::fmt::Write;

use serde_json::Value as Json;

use super::bundle::unpack;
use crate::harness::{Cluster, assert_success, binary, finish, wait_for};
use crate::redis::harness::{Raw, Value, random, start};

/// It computes for far longer than the threshold on any machine.
const SLOW_SCRIPT: &str = "local n = 0 for i = 1, 5e6 do n = n + i end return 1";
const ARGUMENT: &str = "confidential";
const JOB_BYTES: usize = 512;

pub(crate) fn connect(cluster: &Cluster, node: &str, name: &str) -> Raw {
    let mut connection = Raw::connect(&cluster.node(node).redis);
    assert_eq!(connection.call(&["CLIENT", "SETNAME", name]), Value::ok());
    connection
}

/// Repeats a command that has had no effect, as the first of a database may on a busy machine.
fn call(connection: &mut Raw, args: &[impl AsRef<[u8]>]) -> Value {
    wait_for("the command runs", || {
        Some(connection.call(args)).filter(|reply| !reply.is_retryable())
    })
}

/// Pushes jobs that do not compress, and returns the new length.
pub(crate) fn push_jobs(connection: &mut Raw, queue: &str, count: usize) -> i64 {
    let mut length = call(connection, &["LLEN", queue]).integer();
    for chunk in Vec::from_iter(0..count).chunks(200) {
        let mut command = vec!["LPUSH".to_owned(), queue.to_owned()];
        for number in chunk {
            let mut job = String::new();
            while job.len() < JOB_BYTES {
                write!(job, "{:016x}", random((length, number, job.len()))).unwrap();
            }
            command.push(job);
        }
        length = call(connection, &command).integer();
    }
    length
}

/// Adds 50 entries, of which the group has read 7 and acknowledged none.
pub(crate) fn fill_stream(connection: &mut Raw, stream: &str, group: &str) {
    connection.pipeline(&vec![format!("XADD {stream} * text {}", "x".repeat(100)); 50]);
    assert_eq!(connection.call(&["XGROUP", "CREATE", stream, group, "0"]), Value::ok());
    connection.call(&["XREADGROUP", "GROUP", group, "w1", "COUNT", "7", "STREAMS", stream, ">"]);
}

pub(crate) fn run_slow_script(connection: &mut Raw) {
    assert_eq!(connection.call(&["EVAL", SLOW_SCRIPT, "1", "ledger", ARGUMENT]).integer(), 1);
}

/// The first element of a list whose field has this text.
fn find(list: &Json, field: &str, text: &str) -> Option<Json> {
    list.as_array()?.iter().find(|element| element[field] == text).cloned()
}

#[test]
fn names_need_the_right_read_and_arguments_reach_no_log_or_bundle() {
    let cluster = start(1, &["--engine", "memory", "--replication", "1"]);
    let node = cluster.node("n1");
    let mut owner = connect(&cluster, "n1", "payroll");
    fill_stream(&mut owner, "salaries", "auditors");
    run_slow_script(&mut owner);
    owner.send(&["BLPOP", "bonuses", "0"]);
    let names = ["payroll", "salaries", "auditors", "ledger", "bonuses"];

    let create = |flags: &[&str]| {
        cluster.run("n1", &[&["user", "create"], flags].concat()).trim().to_owned()
    };
    let reader = create(&["reader", "--monitor", "--read", "db0"]);
    let watcher = create(&["watcher", "--monitor"]);
    let tenant = create(&["tenant", "--read", "db0", "--write", "db0"]);
    let shown_to = |token: &str| {
        let mut text = String::new();
        for page in ["bigkeys", "clients"] {
            let mut command = binary("kvctl");
            command.args(["-e", &node.client, "-o", "json", page]).env("KVORUM_TOKEN", token);
            let output = finish(command);
            assert_success(&output, page);
            text += &String::from_utf8_lossy(&output.stdout);
            text += &node.http_with(&format!("/api/{page}"), &bearer(token));
        }
        text
    };
    wait_for("a reader sees all names in both places", || {
        let text = shown_to(&reader);
        assert!(!text.contains(ARGUMENT), "{text}");
        if names.iter().all(|name| text.matches(name).count() >= 2) { Some(()) } else { None }
    });

    let bundle = cluster.path("debug.tar.gz").display().to_string();
    cluster.run("n1", &["debug-bundle", &bundle]);
    let to_visitor = node.http("/api/bigkeys") + &node.http("/api/clients");
    for text in [shown_to(&watcher), to_visitor, unpack(&bundle).into_values().collect()] {
        assert!(text.contains("db0"), "{text}");
        assert_eq!(names.iter().chain(&[ARGUMENT]).find(|name| text.contains(**name)), None);
    }
    assert!(!node.log().contains(ARGUMENT) && !node.log().contains("ledger"));
    let refused = node.http_with("/metrics?queue=db0/salaries", &bearer(&watcher));
    assert!(refused.contains("permission denied"), "{refused}");

    // None of them may reset the log, and only the last may see it.
    for (token, entries) in [(watcher, 0), (tenant, 0), (reader, 1)] {
        let commands = [&format!("AUTH {token}"), "SLOWLOG RESET", "SLOWLOG LEN"];
        assert_eq!(Raw::connect(&node.redis).pipeline(&commands)[2].integer(), entries);
    }
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}")
}
