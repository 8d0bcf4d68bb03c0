//! Three members of etcd with their default settings, which sync every write.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::cluster::NODES;
use crate::processes::{Owned, free_ports, ids, wait_until};

/// A running cluster; it stops when this is dropped.
#[derive(Debug)]
pub(super) struct Etcd {
    members: Vec<Owned>,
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
            command.spawn().map(Owned).context("cannot start etcd")
        };
        let members = (0..NODES).map(start).collect::<Result<_>>()?;
        Ok(Etcd { members, clients, _directory: directory })
    }

    /// The client address of the leader. The other members would forward every write to it.
    pub(super) fn leader(&self) -> Result<SocketAddr> {
        wait_until("etcd has a leader", || {
            self.clients.iter().copied().find(|member| is_leader(*member).unwrap_or(false))
        })
    }

    pub(super) fn processes(&self) -> Vec<u32> {
        ids(&self.members)
    }
}

fn is_leader(member: SocketAddr) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(member)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    Ok(std::io::read_to_string(stream)?.lines().any(|line| line == "etcd_server_is_leader 1"))
}
