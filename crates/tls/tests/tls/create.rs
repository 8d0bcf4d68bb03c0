//! Creating a CA, certificates and a cluster key.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use kvorum_tls::CertificateDir;

use crate::support::{DAY, Dir, HOST, assert_says, connect};

const KEPT: [&str; 3] = ["ca.key", "ca.crt", "cluster.key"];

#[test]
fn the_ca_and_the_cluster_key_are_created_once_and_keys_are_private() {
    let dir = Dir::new();
    let first = CertificateDir::open(dir.path("")).unwrap();
    assert_eq!(first.created(), KEPT.map(|name| dir.path(name)));
    first.issue_server(&["old.example"], DAY).unwrap();
    let (kept, client) = (KEPT.map(|name| dir.read(name)), dir.client("ca.crt"));
    let digits = kept[2].trim_end();
    assert!(digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()));

    let second = CertificateDir::open(dir.path("")).unwrap();
    let hosts = ["DB.example.", HOST, "*.db.example", "10.0.0.5", "[::1]"];
    let issued = second.issue_server(&hosts, DAY).unwrap();
    assert!(second.created().is_empty());
    assert_eq!(KEPT.map(|name| dir.read(name)), kept);
    assert_eq!(issued.certificate().names(), [HOST, "*.db.example", "10.0.0.5", "::1"]);
    connect(&client, HOST, &dir.server("tls")).unwrap();

    let entries = fs::read_dir(dir.path("")).unwrap().map(Result::unwrap);
    let mut modes: Vec<_> = entries
        .map(|entry| (entry.file_name(), entry.metadata().unwrap().permissions().mode() & 0o777))
        .map(|(name, mode)| format!("{} {mode:o}", name.display()))
        .collect();
    modes.sort();
    assert_eq!(
        modes,
        ["ca.crt 644", "ca.key 600", "cluster.key 600", "tls.crt 644", "tls.key 600"]
    );

    let other = CertificateDir::open(dir.path("other/certs")).unwrap();
    assert_ne!(fs::read_to_string(other.cluster_key_file()).unwrap(), kept[2]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn openssl_accepts_the_certificates_in_strict_mode() {
    let dir = Dir::with_openssl();
    let certificates = CertificateDir::open(dir.path("new")).unwrap();
    certificates.issue_server(&[HOST], DAY).unwrap();
    certificates.issue_client("shop", DAY).unwrap();
    let verify = "verify -x509_strict -CAfile new/ca.crt";
    dir.openssl(&format!("{verify} -purpose sslserver -verify_hostname {HOST} new/tls.crt"));
    dir.openssl(&format!("{verify} -purpose sslclient new/client-shop.crt"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_operators_ca_issues_certificates_that_do_not_outlive_it() {
    let dir = Dir::with_openssl();
    dir.openssl("genrsa -traditional -out ca.key");
    dir.openssl("req -x509 -key ca.key -subj /C=DE/O=Shop/CN=Root -days 9 -out ca.crt");
    let certificates = CertificateDir::open(dir.path("")).unwrap();
    let issued = certificates.issue_server(&[HOST], Duration::MAX).unwrap();
    assert!(issued.certificate().not_after() <= dir.server("ca").certificate().not_after());
    connect(&dir.client("ca.crt"), HOST, &dir.server("tls")).unwrap();

    dir.openssl("x509 -in ca.crt -signkey ca.key -days -1 -out old.crt");
    dir.concat("ca.crt", &["old.crt"]);
    assert_says(CertificateDir::open(dir.path("")).unwrap_err(), &["ca.crt expired at"]);
}

#[test]
fn files_from_elsewhere_are_left_alone() {
    for name in ["ca.crt", "tls.crt", "tls.key"] {
        let dir = Dir::new();
        dir.write(name, "from elsewhere");
        let error = CertificateDir::open(dir.path("")).unwrap_err();
        assert_says(error, &[&format!("holds {name} but not ca.key")]);
        assert_eq!(fs::read_dir(dir.path("")).unwrap().count(), 1);
    }
}

#[test]
fn an_interrupted_run_is_finished_with_the_same_ca_key() {
    let dir = Dir::new();
    CertificateDir::open(dir.path("")).unwrap().issue_server(&[HOST], DAY).unwrap();
    fs::remove_file(dir.path("ca.crt")).unwrap();
    assert_eq!(CertificateDir::open(dir.path("")).unwrap().created(), [dir.path("ca.crt")]);
    connect(&dir.client("ca.crt"), HOST, &dir.server("tls")).unwrap();
}

#[test]
fn invalid_names_are_refused() {
    let dir = Dir::new();
    let certificates = CertificateDir::open(dir.path("")).unwrap();
    for host in ["", "db:7400", "https://db", "a b", "a,b", "*", "*.10.0.0.5", "[db]", "münchen"] {
        assert_says(certificates.issue_server(&[host], DAY).unwrap_err(), &["neither a host name"]);
    }
    for user in ["", "../shop", "Kvorum node"] {
        assert_says(certificates.issue_client(user, DAY).unwrap_err(), &["not a user name"]);
    }
    assert!(certificates.issue_server(&[""; 0], DAY).is_err());
    assert!(!dir.path("tls.key").exists());
}
