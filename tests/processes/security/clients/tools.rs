//! Third-party tools with their usual flags: grpcurl, Python's grpcio, and certificates by OpenSSL.

use std::path::Path;
use std::process::Command;

use super::{ALONE, Secured, assert_fails, program, stdout};
use crate::harness::{Cluster, binaries, finish, missing, wait_for};

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Fails the test unless this command succeeds.
fn require(tool: &str, program: &str, arguments: &[&str]) {
    if !Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success()) {
        missing(tool);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn grpcurl_connects_with_a_ca_file_and_a_header() {
    require("grpcurl", "grpcurl", &["-version"]);
    let node = Secured::start();
    let header = format!("authorization: Bearer {}", node.user("shop --write default"));
    let grpcurl = |flags: &[&str], call: &str| {
        let mut command = Command::new("grpcurl");
        command.args(flags).args([&node.cluster.nodes[0].client, call]);
        command
    };
    let (tls, token) = (["-cacert", &node.secrets.ca], ["-H", &header]);
    let (put, get) = (["-d", r#"{"key":"aw==","value":"QWRh"}"#], ["-d", r#"{"key":"aw=="}"#]);
    assert!(stdout(grpcurl(&[tls, token].concat(), "list")).contains("kvorum.v1.Security"));
    stdout(grpcurl(&[tls, token, put].concat(), "kvorum.v1.Kv/Put"));
    assert!(stdout(grpcurl(&[tls, token, get].concat(), "kvorum.v1.Kv/Get")).contains("QWRh"));
    for (flags, call, code) in [
        ([tls, get].concat(), "kvorum.v1.Kv/Get", "Unauthenticated"),
        ([tls, token].concat(), "kvorum.v1.Admin/Status", "PermissionDenied"),
        ([&["-plaintext"][..], &token, &get].concat(), "kvorum.v1.Kv/Get", "--tls-ca"),
    ] {
        let output = finish(grpcurl(&flags, call));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(code), "{stderr}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_secure_python_example_works_as_documented() {
    require("grpcio-tools for python3", "python3", &["-c", "import grpc, grpc_tools"]);
    let node = Secured::start();
    // Generated files stay out of the project.
    let directory = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let path = format!("{}:{}", binaries().display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(directory.path()).env("PATH", path);
        command.env("KVORUM_ENDPOINT", &node.cluster.nodes[0].client).env("PROJECT", PROJECT);
        xtask::process::hide_contexts(&mut command);
        command
    };
    let layout = "mkdir -p examples/python; cp \"$PROJECT\"/examples/python/*.py examples/python; \
                  ln -s \"$PROJECT/crates\" crates";
    stdout(shell(&format!("{layout}; ln -s {} certs", node.secrets.dir)));
    let readme = Path::new(PROJECT).join("examples/python/README.md");
    let readme = std::fs::read_to_string(readme).unwrap();
    stdout(shell(readme.lines().find(|line| line.contains("grpc_tools.protoc")).unwrap()));
    let commands = readme.split("```").find(|block| block.contains("KVORUM_TOKEN=")).unwrap();
    assert_eq!(stdout(shell(commands.strip_prefix("sh\n").unwrap())), "get: Ada\n");
    let wrong = "KVORUM_TLS_CA=certs/ca.crt KVORUM_TOKEN=wrong python3 examples/python/secure.py";
    assert_fails(&finish(shell(wrong)), 1, "UNAUTHENTICATED");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_missing_intermediate_certificate_suggests_the_full_chain() {
    require("openssl", "openssl", &["version"]);
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    // Without the system's configuration, a certificate has only the extensions named here.
    std::fs::write(path("empty.cnf"), "").unwrap();
    let issue = |name: &str, flags: &str| {
        let line = format!(
            "req -config empty.cnf -x509 -newkey ed25519 -nodes -subj /CN={name} \
             -keyout {name}.key -out {name}.crt {flags}"
        );
        let mut command = Command::new("openssl");
        command.args(line.split_whitespace()).current_dir(directory.path());
        stdout(command);
        std::fs::read_to_string(path(&format!("{name}.crt"))).unwrap()
    };
    let ca = "-addext basicConstraints=critical,CA:TRUE";
    issue("root", ca);
    let middle = issue("middle", &format!("-CA root.crt -CAkey root.key {ca}"));
    let leaf = issue("tls", "-CA middle.crt -CAkey middle.key -addext subjectAltName=IP:127.0.0.1");

    let cluster = Cluster::start(1, &[&ALONE[..], &["--tls-dir", &path("")]].concat());
    let put =
        || finish(program("kvctl", &cluster, &format!("put k v --tls-ca {}", path("root.crt"))));
    assert_fails(&put(), 3, "fullchain.pem");
    std::fs::write(path("tls.crt"), leaf + &middle).unwrap();
    wait_for("the node serves the full chain", || put().status.success().then_some(()));
}
