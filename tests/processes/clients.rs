//! Other programs as clients of a node: stock gRPC, HTTP and Python.

mod bulk;
#[cfg(feature = "slow")]
mod faults;
mod http;
#[cfg(feature = "slow")]
mod pages;
mod protocols;
pub(crate) mod python;

use std::ffi::OsStr;
use std::process::Command;

use crate::harness::{Cluster, Secrets, binaries, finish};

const SMALL: [&str; 4] = ["--partitions", "16", "--shards", "2"];

/// A program in the cluster's directory, with `kvctl` on its path and the nodes in its environment.
fn user_command(program: impl AsRef<OsStr>, cluster: &Cluster) -> Command {
    let endpoints: Vec<_> = cluster.nodes.iter().map(|node| node.client.as_str()).collect();
    let mut command = Command::new(program);
    command.current_dir(cluster.path("")).env("KVORUM_ENDPOINT", endpoints.join(","));
    command.env("PATH", format!("{}:{}", binaries().display(), std::env::var("PATH").unwrap()));
    xtask::process::hide_contexts(&mut command);
    command.env("no_proxy", "127.0.0.1");
    command
}

/// Returns the standard output.
fn succeed(command: Command) -> String {
    let output = finish(command);
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    printed
}

/// One node that requires TLS and a login.
struct Secured {
    cluster: Cluster,
    secrets: Secrets,
}

impl Secured {
    fn start() -> Self {
        let secured = Self::start_open();
        secured.admin("user create root --admin");
        secured.admin("security require --force");
        secured
    }

    /// The node accepts credentials, but does not require them.
    fn start_open() -> Self {
        let secrets = Secrets::new();
        let audit_log = secrets.path("audit.log");
        let more = ["--tls-client-ca", &secrets.ca, "--audit-log", &audit_log];
        let cluster = Cluster::start(1, &[SMALL, secrets.node_flags(), more].concat());
        Self { cluster, secrets }
    }

    fn admin(&self, line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').collect();
        self.cluster.run("n1", &self.secrets.as_admin(&arguments)).trim().to_owned()
    }
}
