//! `kvnode dev` with TLS and tokens.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::harness::{
    Process, Secrets, assert_success, base_port, binaries, binary, finish, kvctl, wait_for,
};

fn dev(dir: &Path, flags: &[&str]) -> Command {
    let mut command = binary("kvnode");
    command.args(["dev", "--dir", "my data"]).args(flags).current_dir(dir);
    command
}

/// Returns the running cluster, and the client address of its first node.
fn start(dir: &Path, flags: &[&str]) -> (Process, String) {
    let port = base_port(2).to_string();
    let process = Process::start(
        "dev",
        dev(dir, &[&["--base-port", &port, "--partitions", "16"], flags].concat()),
    );
    process.line("cluster ready");
    (process, format!("127.0.0.1:{port}"))
}

/// Runs the printed `export` command and then `kvctl`, in another working directory.
fn as_admin(export: &str, endpoint: &str, arguments: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{export}; \"$0\" -e {endpoint} {arguments}")]);
    shell.arg(binaries().join("kvctl"));
    xtask::process::hide_contexts(&mut shell);
    let output = finish(shell);
    assert_success(&output, arguments);
    String::from_utf8(output.stdout).unwrap()
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_secure_cluster_grows_restarts_and_replaces_a_lost_token() {
    let dir = tempfile::tempdir().unwrap();
    let [ca, token] =
        ["ca.crt", "admin.token"].map(|it| dir.path().join("my data/secure").join(it));
    let (process, endpoint) = start(dir.path(), &["--secure", "--nodes", "1"]);
    let export = process.line("  export ");
    let first_token = fs::read_to_string(&token).unwrap();
    assert!(!export.contains(first_token.trim()), "{export}");
    assert_eq!(token.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    as_admin(&export, &endpoint, "put k v");
    for flags in [&[][..], &["--tls-ca", ca.to_str().unwrap()]] {
        let refused = kvctl(&endpoint, &[flags, &["get", "k"]].concat(), b"");
        assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    }
    assert_success(&finish(dev(dir.path(), &["--add"])), "dev --add");
    assert!(as_admin(&export, &endpoint, "layout show").contains("n2"));
    assert_eq!(process.interrupt(), Some(0));

    let (process, endpoint) = start(dir.path(), &[]);
    assert_eq!(process.line("  export "), export);
    assert_eq!(fs::read_to_string(&token).unwrap(), first_token);
    assert_eq!(as_admin(&export, &endpoint, "get k"), "v\n");
    assert_eq!(process.interrupt(), Some(0));

    fs::remove_file(&token).unwrap();
    let (_process, endpoint) = start(dir.path(), &["--secure"]);
    assert!(as_admin(&export, &endpoint, "whoami").contains("admin"));
}

#[test]
fn an_open_cluster_keeps_its_data_when_it_becomes_secure() {
    let dir = tempfile::tempdir().unwrap();
    let (process, endpoint) = start(dir.path(), &["--nodes", "2"]);
    assert_success(&kvctl(&endpoint, &["put", "k", "v"], b""), "put");
    let refused = finish(dev(dir.path(), &["--add", "--secure"]));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("is not secure"), "{refused:?}");
    assert_eq!(process.interrupt(), Some(0));

    let (process, endpoint) = start(dir.path(), &["--secure"]);
    assert_eq!(as_admin(&process.line("  export "), &endpoint, "get k"), "v\n");
    assert_eq!(kvctl(&endpoint, &["get", "k"], b"").status.code(), Some(4));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_cluster_that_was_secured_by_hand_restarts_and_grows() {
    let (dir, secrets) = (tempfile::tempdir().unwrap(), Secrets::new());
    let flags = [&["--nodes", "1"][..], &secrets.node_flags()].concat();
    let (process, endpoint) = start(dir.path(), &flags);
    for command in [&["user", "create", "root", "--admin"][..], &["security", "require", "--force"]]
    {
        let succeeds = || kvctl(&endpoint, &secrets.as_admin(command), b"").status.success();
        wait_for("the cluster accepts the change", || succeeds().then_some(()));
    }
    assert_eq!(process.interrupt(), Some(0));

    let (_process, endpoint) = start(dir.path(), &flags);
    assert_success(&kvctl(&endpoint, &secrets.as_admin(&["put", "k", "v"]), b""), "put");
    assert_success(&finish(dev(dir.path(), &["--add"])), "dev --add");
}
