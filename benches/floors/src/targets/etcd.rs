//! Three members of etcd with their default settings, which sync every write.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;
use xtask::process::{OwnedChild, http, retry};

use crate::cluster::NODES;
use crate::processes::{free_ports, ids};

/// A running cluster; it stops when this is dropped.
#[derive(Debug)]
pub(super) struct Etcd {
    members: Vec<OwnedChild>,
    clients: Vec<SocketAddr>,
    _directory: TempDir,
}

impl Etcd {
    pub(super) fn start(program: &Path) -> Result<Etcd> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let mut clients = free_ports(2 * NODES)?;
        let peers = clients.split_off(NODES);
        let member = |number: usize| format!("e{number}=http://{}", peers[number]);
        let cluster = (0..NODES).map(member).collect::<Vec<_>>().join(",");
        let start = |number: usize| {
            let (client, peer) = (clients[number], peers[number]);
            let flags = format!(
                "--name e{number} --initial-cluster {cluster} \
                 --listen-client-urls http://{client} --advertise-client-urls http://{client} \
                 --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer}"
            );
            let mut command = Command::new(program);
            command.args(flags.split(' '));
            command.arg("--data-dir").arg(directory.path().join(number.to_string()));
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            OwnedChild::spawn(&mut command)
        };
        let members = (0..NODES).map(start).collect::<Result<_>>()?;
        Ok(Etcd { members, clients, _directory: directory })
    }

    /// The client address of the leader. The other members would forward every write to it.
    pub(super) fn leader(&self) -> Result<SocketAddr> {
        retry("etcd to elect a leader", || {
            self.clients.iter().copied().find(|member| is_leader(*member)).context("it has none")
        })
    }

    pub(super) fn processes(&self) -> Vec<u32> {
        ids(&self.members)
    }
}

fn is_leader(member: SocketAddr) -> bool {
    let metrics = http::get_body(&member.to_string(), "/metrics").unwrap_or_default();
    metrics.lines().any(|line| line == "etcd_server_is_leader 1")
}
