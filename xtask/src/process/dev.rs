//! A cluster that `kvnode dev` runs on free ports.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::Process;

const READY: &str = "cluster ready";

/// A running `kvnode dev`. Its nodes stop when it ends.
#[derive(Debug)]
pub struct DevCluster {
    /// The parent of the nodes.
    pub process: Process,
    /// Holds the nodes' settings, data and logs. The parent's own output is beside it.
    pub directory: PathBuf,
    /// The parent's output by the time that the cluster was ready.
    greeting: String,
}

impl DevCluster {
    /// Starts a cluster with these flags of `kvnode dev`, and waits until it is serving.
    pub fn start(mut kvnode: Command, directory: &Path, flags: &[&str]) -> Result<Self> {
        kvnode.args(["dev", "--base-port=0"]).args(flags).arg("--dir").arg(directory);
        let mut process = Process::start(&mut kvnode, directory)?;
        if let Err(error) = process.wait_for_line(READY) {
            // The log may be in a temporary directory, which is about to be removed.
            let log = fs::read_to_string(directory.with_extension("log")).unwrap_or_default();
            return Err(error.context(format!("the cluster did not form: {log}")));
        }
        let greeting = process.output()?;
        Ok(Self { process, directory: directory.to_owned(), greeting })
    }

    /// The address of each node's `port`, such as `client` or `redis`.
    pub fn addresses(&self, port: &str) -> Vec<SocketAddr> {
        let lines = self.greeting.lines().take_while(|line| *line != READY);
        lines.filter_map(|line| address_in(line, port)).collect()
    }

    /// The [addresses](Self::addresses), as `--endpoint` takes them.
    pub fn endpoints(&self, port: &str) -> String {
        let addresses: Vec<String> = self.addresses(port).iter().map(ToString::to_string).collect();
        addresses.join(",")
    }
}

/// The address of `port` in a line such as `n1  client 127.0.0.1:7400  peer ...`.
pub fn address_in(line: &str, port: &str) -> Option<SocketAddr> {
    line.split_whitespace().skip_while(|word| *word != port).nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_addresses_of_nodes_are_read() {
        let line = "  n2  client 127.0.0.1:7410  peer 127.0.0.1:7411  log ./kvorum-dev/n2.log";
        assert_eq!(address_in(line, "client"), "127.0.0.1:7410".parse().ok());
        assert_eq!(address_in(line, "redis"), None);
        assert_eq!(address_in("starting 2 nodes in ./my client data", "client"), None);
    }
}
