//! `kvctl cert create`, and what the programs make of certificate files. `kvorum-tls` tests the
//! file formats in detail.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

use crate::harness::{Cluster, Node, assert_success, binary, finish, missing, wait_for};

#[track_caller]
fn assert_fails(output: &Output, phrases: &[&str]) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{message}");
    for phrase in phrases {
        assert!(message.contains(phrase), "no `{phrase}` in: {message}");
    }
}

fn create(dir: &Path, arguments: &[&str]) -> Output {
    let mut command = binary("kvctl");
    command.args(["cert", "create", "--dir", "certs"]).args(arguments).current_dir(dir);
    finish(command)
}

#[test]
fn created_certificates_secure_a_node_and_are_renewed_from_the_same_ca() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("{}/certs/{name}", dir.path().display());
    let refused = create(dir.path(), &["127.0.0.1:7400"]);
    assert_fails(&refused, &["without scheme and port"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(!Path::new(&path("")).exists());

    let first = create(dir.path(), &["db1.example"]);
    assert_success(&first, "cert create");
    let text = String::from_utf8(first.stdout).unwrap();
    assert!(text.starts_with("created the CA certs/ca.crt\n"), "{text}");
    assert!(text.contains("--tls-dir certs --cluster-key-file certs/cluster.key"), "{text}");
    let kept = || ["ca.crt", "ca.key", "cluster.key"].map(|name| fs::read(path(name)).unwrap());
    let (before, ca) = (kept(), path("ca.crt"));
    let flags = ["--open", "--tls-dir", &path(""), "--cluster-key-file", &path("cluster.key")];
    let cluster = Cluster::start(1, &flags);
    let put = || cluster.kvctl("n1", &["--tls-ca", &ca, "put", "k", "v"]);
    assert_fails(&put(), &["valid for db1.example, not for 127.0.0.1"]);

    let second = create(dir.path(), &["db1.example", "127.0.0.1", "--user", "shop", "-o", "json"]);
    let report: Value = serde_json::from_slice(&second.stdout).unwrap();
    assert_eq!(report["ca"], json!({"path": "certs/ca.crt", "created": false}));
    assert_eq!(report["cluster_key"]["created"], false);
    assert_eq!(report["server"]["names"], json!(["db1.example", "127.0.0.1"]));
    assert_eq!(report["clients"][0]["cert"], "certs/client-shop.crt");
    assert_eq!(kept(), before);
    wait_for("the node uses the new certificate", || put().status.success().then_some(()));

    assert_eq!(second.stderr, b"");
    let warning = String::from_utf8(create(dir.path(), &["127.0.0.1"]).stderr).unwrap();
    assert!(warning.contains("no longer names db1.example"), "{warning}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn files_from_openssl_work_or_are_explained() {
    if Command::new("openssl").arg("version").output().is_err() {
        missing("openssl");
    }
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("{}/{name}", dir.path().display());
    let openssl = |arguments: &str| {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(dir.path());
        assert_success(&finish(command), arguments);
    };
    let request = |name: &str, flags: &str| {
        openssl(&format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -subj /CN={name} \
             -keyout {name}.key -out {name}.crt {flags}"
        ));
    };
    request("own", "");
    request("other", "-addext extendedKeyUsage=serverAuth");
    openssl("pkey -in own.key -aes128 -passout pass:secret -out locked.key");
    let [cert, key, other, other_key, locked] =
        ["own.crt", "own.key", "other.crt", "other.key", "locked.key"].map(path);

    let start = |flags: &[&str]| finish(Node::configured(dir.path(), "n1", flags).command());
    let phrases = ["locked.key holds an encrypted key", "`openssl pkey -in "];
    assert_fails(&start(&["--tls-cert", &cert, "--tls-key", &locked]), &phrases);
    let phrases = ["other.key is not the key of any certificate in", "own.crt"];
    assert_fails(&start(&["--tls-cert", &cert, "--tls-key", &other_key]), &phrases);
    let flags = ["--peer-tls-cert", &other, "--peer-tls-key", &other_key, "--peer-tls-ca", &other];
    assert_fails(
        &start(&flags),
        &["other.crt is for server use only", "use the cluster key instead"],
    );

    let cluster = Cluster::start(1, &["--tls-cert", &cert, "--tls-key", &key]);
    cluster.run("n1", &["--tls-ca", &cert, "put", "k", "v"]);
    assert_fails(&cluster.kvctl("n1", &["--tls-ca", &other, "get", "k"]), &["fullchain.pem"]);
    let log = cluster.node("n1").log();
    assert!(log.contains("own.crt has no subject alternative name"), "{log}");
    assert!(log.contains("advertised address 127.0.0.1"), "{log}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_renewal_makes_no_cluster_key_unasked() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("certs/cluster.key");
    create(dir.path(), &["db1"]);
    fs::remove_file(&key).unwrap();
    let renewed = String::from_utf8(create(dir.path(), &["db1"]).stdout).unwrap();
    assert!(renewed.contains("copy only tls.crt") && !key.exists(), "{renewed}");
    create(dir.path(), &["db1", "--new-cluster-key"]);
    assert!(key.exists());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_certificate_that_clients_would_reject_is_not_issued_silently() {
    let dir = tempfile::tempdir().unwrap();
    let said = String::from_utf8(create(dir.path(), &["*.peers", "*.db.example"]).stderr).unwrap();
    assert!(said.contains("*.peers") && !said.contains("*.db"), "{said}");
    let issued = || fs::read(dir.path().join("certs/tls.key")).unwrap();
    let before = issued();
    for ca in ["/OU=a/OU=b/CN=Root", "/CN=Root -addext nameConstraints=permitted;DNS:other"] {
        let mut openssl = Command::new("openssl");
        openssl.args(format!("req -x509 -key ca.key -out ca.crt -subj {ca}").split(' '));
        openssl.current_dir(dir.path().join("certs"));
        assert_success(&finish(openssl), ca);
        assert_fails(&create(dir.path(), &["db1"]), &["would not verify"]);
        assert_eq!(issued(), before);
    }
}
