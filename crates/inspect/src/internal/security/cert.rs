//! The output of `kvctl cert create`.

use std::time::{Duration, UNIX_EPOCH};

use kvorum_cli::one_line;
use serde::Serialize;

/// The files in the directory. It serialises as `-o json` prints it.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The directory of the files.
    pub dir: String,
    /// The CA's certificate.
    pub ca: Kept,
    /// The cluster key.
    pub cluster_key: Kept,
    /// False if the key is kept elsewhere.
    pub has_cluster_key: bool,
    /// Null without hosts.
    pub server: Option<Certificate>,
    /// One certificate for each user.
    pub clients: Vec<Certificate>,
}

/// A file that is created once.
#[derive(Debug, Serialize)]
pub struct Kept {
    /// Where the file is.
    pub path: String,
    /// False if the file was there before.
    pub created: bool,
}

/// A certificate that has been issued.
#[derive(Debug, Serialize)]
pub struct Certificate {
    /// The path of the certificate.
    pub cert: String,
    /// The path of its private key.
    pub key: String,
    /// The hosts, or the user.
    pub names: Vec<String>,
    /// Milliseconds since the Unix epoch.
    pub expires_at: u64,
}

/// What was created or kept, and what to do with the files.
pub fn text(report: &Report) -> String {
    let kept = |what: &str, file: &Kept| {
        format!("{} the {what} {}", if file.created { "created" } else { "kept" }, file.path)
    };
    let mut lines = vec![kept("CA", &report.ca)];
    if report.has_cluster_key {
        lines.push(kept("cluster key", &report.cluster_key));
    }
    for Certificate { cert, key, names, expires_at } in report.server.iter().chain(&report.clients)
    {
        let expiry = UNIX_EPOCH + Duration::from_millis(*expires_at);
        let (names, expiry) = (names.join(", "), humantime::format_rfc3339_seconds(expiry));
        lines.push(format!("wrote {cert} and {key} for {names}, valid until {expiry}"));
    }
    let (dir, ca, key) = (&report.dir, &report.ca.path, &report.cluster_key.path);
    if report.server.is_some() && !report.cluster_key.created {
        lines.push(String::new());
        lines.push("To renew, copy only tls.crt and tls.key to each node.".into());
        if report.has_cluster_key {
            lines.push("A new node also needs cluster.key, and a new client ca.crt.".into());
        } else {
            lines.push("If the nodes have no cluster key yet, add --new-cluster-key.".into());
        }
    } else if report.server.is_some() {
        lines.extend([
            String::new(),
            "Copy tls.crt, tls.key and cluster.key to each node, and ca.crt to each client:".into(),
            format!("  kvnode run --tls-dir {dir} --cluster-key-file {key} ..."),
            String::new(),
            "A new cluster then needs TLS and a token. The key creates the first user:".into(),
            format!("  kvctl --tls-ca {ca} --cluster-key-file {key} user create root --admin"),
        ]);
    }
    if let Some(Certificate { cert, key, .. }) = report.clients.first() {
        lines.extend([
            String::new(),
            format!("Nodes that run with --tls-client-ca {ca} accept a client certificate:"),
            format!("  kvctl --tls-ca {ca} --tls-client-cert {cert} --tls-client-key {key} whoami"),
        ]);
    }
    lines.iter().map(|line| one_line(line) + "\n").collect()
}
