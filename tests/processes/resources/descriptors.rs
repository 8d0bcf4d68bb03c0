//! File descriptor exhaustion: some are reserved for the store, excess clients are rejected, and
//! the node recovers when they disconnect.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

use crate::harness::{Node, WAIT_TIMEOUT, assert_success, kvctl, wait_for};

/// The HTTP/2 client preface, with an empty SETTINGS frame.
pub(crate) const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Wraps a command in a shell that passes `limit` to `ulimit` first.
pub(crate) fn limited(command: &Command, limit: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit {limit} && exec \"$0\" \"$@\"")]);
    shell.arg(command.get_program()).args(command.get_args()).stdin(std::process::Stdio::null());
    shell
}

/// Sends only the preface, and returns whether the node accepted the connection. A rejection
/// arrives immediately.
fn is_accepted(mut client: &TcpStream) -> bool {
    client.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    // The node may reject the connection before the write.
    let _ = client.write_all(GREETING);
    let mut answer = [0; 4096];
    let length = client.read(&mut answer).unwrap_or(0);
    length > 0 && !String::from_utf8_lossy(&answer[..length]).contains("too many connections")
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn excess_clients_are_rejected_before_the_store_runs_out_of_descriptors() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = Node::configured(temp.path(), "n1", &["--memory", "64MiB", "--shards", "1"]);
    node.launch_as(|command| limited(command, "-n 64"));
    node.wait_until_ready();
    wait_for("the node is ready", || {
        node.http("/readyz").starts_with("HTTP/1.1 200").then_some(())
    });
    assert_eq!(node.metric("kvorum_files_limit"), 64.0);

    let began = Instant::now();
    let come = |count| (0..count).map(|_| TcpStream::connect(&node.client).unwrap());
    let mut idle: Vec<TcpStream> = come(60).collect();
    let accepted = idle.iter().filter(|client| is_accepted(client)).count();
    assert!((5..50).contains(&accepted), "{accepted} of 60 were accepted");
    // The node closes connections that stay idle, so keep opening new ones.
    wait_for("a client is rejected", || {
        idle.extend(come(20));
        idle.iter().rev().take(20).for_each(|client| _ = is_accepted(client));
        let refused = kvctl(&node.client, &["put", "k", "v", "--timeout", "1s"], b"");
        let is_counted = node.metric("kvorum_connections_refused_total") >= 1.0;
        (refused.status.code() == Some(3) && is_counted).then_some(())
    });
    assert!(node.http("/readyz").starts_with("HTTP/1.1 200"), "the HTTP port must stay available");
    assert!(node.metric("kvorum_files_open") <= 48.0, "16 descriptors are reserved for the store");
    // The node logs rejections at most once in 30 s.
    let lines = node.log().matches("are rejected").count() as u64;
    assert!((1..=1 + began.elapsed().as_secs() / 30).contains(&lines), "{}", node.log());

    drop(idle);
    wait_for("clients are accepted again", || {
        kvctl(&node.client, &["put", "k", "v", "--timeout", "1s"], b"")
            .status
            .success()
            .then_some(())
    });
    // Enough for the store to open files of all kinds.
    let lines: String = (0..3000).map(|n| format!("k{n}\t{}\n", "v".repeat(5000))).collect();
    assert_success(
        &kvctl(&node.client, &["import", "-", "--timeout", "1m"], lines.as_bytes()),
        "import",
    );
    wait_for("a memtable is flushed", || {
        (node.metric("kvorum_lsm_flushes_total") >= 1.0).then_some(())
    });
    assert_eq!(node.metric("kvorum_store_failed"), 0.0);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_raises_its_descriptor_limit_to_the_hard_limit() {
    let temp = tempfile::tempdir().unwrap();
    let mut node = Node::configured(temp.path(), "n1", &["--engine", "memory"]);
    node.launch_as(|command| limited(command, "-S -n 64"));
    node.wait_until_ready();
    let hard = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    assert_eq!(node.metric("kvorum_files_limit"), hard.unwrap_or(i32::MAX as u64) as f64);
}
