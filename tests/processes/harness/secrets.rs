//! The files of a secure cluster: a CA, a certificate for the loopback address, and a cluster key.

use std::path::Path;
use std::time::Duration;

use kvorum_tls::CertificateDir;
use tempfile::TempDir;

const VALIDITY: Duration = Duration::from_hours(365 * 24);

/// A temporary directory as `kvctl cert create` writes it. Paths are strings, for use as flags.
pub(crate) struct Secrets {
    pub(crate) dir: String,
    pub(crate) ca: String,
    pub(crate) cluster_key: String,
    tls_dir_flag: String,
    certificates: CertificateDir,
    _directory: TempDir,
}

impl Secrets {
    /// A new CA and cluster key, and a certificate for `127.0.0.1` and `localhost`.
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let certificates = CertificateDir::open(directory.path()).unwrap();
        let secrets = Self {
            dir: text(directory.path()),
            ca: text(&certificates.ca_file()),
            cluster_key: text(&certificates.cluster_key_file()),
            tls_dir_flag: format!("--tls-dir={}", text(directory.path())),
            certificates,
            _directory: directory,
        };
        secrets.renew(&["127.0.0.1", "localhost"], VALIDITY);
        secrets
    }

    /// The flags of a node with TLS for clients and peers, whose cluster starts open: it serves
    /// anonymous clients without TLS, until `kvctl security require`.
    pub(crate) fn node_flags(&self) -> [&str; 4] {
        ["--open", &self.tls_dir_flag, "--cluster-key-file", &self.cluster_key]
    }

    /// The flags of a node whose cluster starts closed.
    pub(crate) fn closed_node_flags(&self) -> [&str; 3] {
        [&self.tls_dir_flag, "--cluster-key-file", &self.cluster_key]
    }

    /// `arguments` for `kvctl` or `kvbench`, with TLS and without a credential.
    pub(crate) fn with_tls<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["--tls-ca", &self.ca], arguments].concat()
    }

    /// `arguments` for `kvctl` or `kvbench`, with TLS and the cluster key as the credential.
    pub(crate) fn as_admin<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        self.with_tls(&[&["--cluster-key-file", &self.cluster_key], arguments].concat())
    }

    /// Replaces `tls.crt` and `tls.key`.
    pub(crate) fn renew(&self, hosts: &[&str], valid_for: Duration) {
        self.certificates.issue_server(hosts, valid_for).unwrap();
    }

    /// Issues a client certificate for `user`, and returns its path and that of its key.
    pub(crate) fn client_certificate(&self, user: &str) -> (String, String) {
        let issued = self.certificates.issue_client(user, VALIDITY).unwrap();
        (text(issued.files().cert()), text(issued.files().key()))
    }

    /// The path of a file in the directory, such as `tls.crt`.
    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir)
    }
}

fn text(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}
