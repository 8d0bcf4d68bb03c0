//! Faults around a node: name servers that do not answer, signals to process 1, cancelled calls,
//! and a store that cannot be opened.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use kvorum_wire::v1::kv_client::KvClient;
use kvorum_wire::v1::{GetRequest, PutRequest};
use rustix::process::Signal;
use tonic::transport::Endpoint;
use xtask::process::procfs;

use crate::harness::{
    Cluster, Node, Process, SmallDisk, binary, block_on, send_signal, skip_without_privilege,
    wait_for,
};

const NAME: &str = "kvorum.test:1";

/// A machine on which no name lookup ends: its hosts file is a pipe that has no writer.
struct StuckLookups {
    hosts: PathBuf,
}

impl StuckLookups {
    fn new(directory: &Path) -> Option<Self> {
        let hosts = directory.join("hosts");
        assert!(Command::new("mkfifo").arg(&hosts).status().unwrap().success());
        let machine = Self { hosts };
        if !machine.run(&Command::new("true"), &["--pid", "--fork"]).status().unwrap().success() {
            skip_without_privilege("mount a hosts file");
            return None;
        }
        Some(machine)
    }

    /// `flags` are further ones for `unshare`.
    fn run(&self, command: &Command, flags: &[&str]) -> Command {
        let script = r#"mount --bind "$1" /etc/hosts && shift && exec "$@""#;
        let mut shell = Command::new("unshare");
        shell.args(flags).args(["--map-root-user", "--mount", "sh", "-ec", script, "sh"]);
        shell.arg(&self.hosts).arg(command.get_program()).args(command.get_args());
        xtask::process::hide_contexts(&mut shell);
        shell.stdin(Stdio::null());
        shell
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_lookup_that_never_ends_is_named_and_holds_up_no_stop() {
    let directory = tempfile::tempdir().unwrap();
    let Some(machine) = StuckLookups::new(directory.path()) else { return };
    for arguments in [&["get", "k"][..], &["status"]] {
        let mut kvctl = binary("kvctl");
        kvctl.args(["-e", NAME, "--timeout", "1s"]).args(arguments);
        let printed = String::from_utf8(machine.run(&kvctl, &[]).output().unwrap().stderr).unwrap();
        assert!(printed.contains("the lookup of its name has not finished"), "{printed}");
    }

    let mut node = Node::configured(directory.path(), "n1", &["--seeds", NAME]);
    node.launch_as(|command| machine.run(command, &[]));
    wait_for("the node listens", || node.returns_ok("/livez").then_some(()));
    node.process().signal(Signal::TERM);
    assert!(node.process().wait().success());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn process_1_ends_on_a_signal_that_it_does_not_listen_for_yet() {
    let directory = tempfile::tempdir().unwrap();
    let Some(machine) = StuckLookups::new(directory.path()) else { return };
    // Each program waits for a lookup. `kvnode` does so before it opens its store.
    let mut kvnode = binary("kvnode");
    kvnode.args(["run", "--listen", NAME, "--data-dir"]).arg(directory.path().join("data"));
    let mut kvctl = binary("kvctl");
    kvctl.args(["-e", NAME, "--timeout", "1h", "status"]);
    for (command, signal, code) in [(kvnode, Signal::TERM, 143), (kvctl, Signal::INT, 130)] {
        let mut container =
            Process::start("unshare", machine.run(&command, &["--pid", "--fork", "--kill-child"]));
        let program = wait_for("the program has a handler", || {
            let program = *procfs::children(&[container.id()]).unwrap().first()?;
            let stat = procfs::stat(program).ok()?;
            let is_caught = stat.sigcatch & 1 << (signal.as_raw() - 1) != 0;
            (stat.comm.starts_with("kv") && is_caught).then_some(program)
        });
        send_signal(program, signal);
        assert_eq!(container.wait().code(), Some(code));
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn calls_that_are_cancelled_during_a_pause_affect_no_others() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--replication", "1"]);
    let node = cluster.node("n1");
    let process = node.process.as_ref().unwrap();
    let put = || PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
        let mut kv = KvClient::new(endpoint.connect().await.unwrap());
        kv.put(put()).await.unwrap();
        process.signal(Signal::STOP);
        let mut writer = kv.clone();
        let write = tokio::spawn(async move { writer.put(put()).await });
        // More than one round of the connection's 256 streams.
        for _ in 0..3 {
            let mut reads = tokio::task::JoinSet::new();
            for _ in 0..200 {
                let mut reader = kv.clone();
                reads.spawn(async move {
                    let read = reader.get(GetRequest { key: "k".into(), ..Default::default() });
                    tokio::time::timeout(Duration::from_millis(100), read).await.unwrap_err();
                });
            }
            reads.join_all().await;
        }
        process.signal(Signal::CONT);
        // The write may have waited too long, but only its own node may say so.
        if let Err(status) = write.await.unwrap() {
            assert!(status.metadata().contains_key("kvorum-outcome"), "{status:?}");
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_cannot_open_its_store_says_so_until_it_can() {
    let directory = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(directory.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let mut cluster = Cluster::single_in(directory.path(), &["--memory", "64MiB"]);
    cluster.run("n1", &["put", "k", "v"]);
    let node = cluster.node_mut("n1");
    node.stop();
    disk.fill(0);
    node.launch();
    wait_for("the node is alive", || node.returns_ok("/livez").then_some(()));
    wait_for("the metric is set", || (node.metric("kvorum_store_failed") > 0.0).then_some(()));
    let ready = node.http("/readyz");
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("No space left"), "{ready}");

    disk.free_space();
    node.wait_until_ready();
    assert!(node.metric("kvorum_store_failed") < 1.0);
    assert_eq!(cluster.run("n1", &["get", "k"]), "v\n");
    drop(cluster);
    drop(disk);
}
