//! HAProxy with the example's configuration file. Only the addresses differ.

use std::net::TcpStream;
use std::process::Command;

use crate::harness::{Cluster, Process, free_port, wait_for};
use crate::redis::harness::require_tool;

/// Cargo runs tests in the directory of their package.
const CONFIGURATION: &str = "../examples/haproxy/haproxy.cfg";

/// A running HAProxy; it stops when this is dropped.
pub(super) struct Proxy {
    pub(super) address: String,
    process: Process,
}

impl Proxy {
    /// Starts a proxy for the three nodes of `cluster`.
    pub(super) fn start(cluster: &Cluster) -> Self {
        require_tool("haproxy");
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new("haproxy");
        // `-dW` makes warnings about the configuration fatal.
        command.args(["-dW", "-f", CONFIGURATION]).env("LISTEN", &address);
        for name in ["n1", "n2", "n3"] {
            let (node, prefix) = (cluster.node(name), name.to_uppercase());
            command.env(format!("{prefix}_REDIS"), &node.redis);
            command.env(format!("{prefix}_HTTP_PORT"), node.http.rsplit_once(':').unwrap().1);
        }
        let process = Process::start("haproxy", command);
        wait_for("HAProxy listens", || TcpStream::connect(&address).ok());
        Self { address, process }
    }

    /// Waits for the next line in the log that reports `node` as `UP` or `DOWN`.
    pub(super) fn wait_until(&self, node: &str, state: &str) {
        self.process.line(&format!("Server kvorum/{node} is {state}"));
    }
}
