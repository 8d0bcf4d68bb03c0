//! Network namespaces on one bridge, so that nodes and clients have addresses beyond loopback. They
//! have no link to the machine's own network. Making them needs root, `unshare` and `ip`.

use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::process::{OwnedChild, output};

/// A namespace with one address. It ends with the last of its processes.
pub(crate) struct Host {
    pub(crate) address: Ipv4Addr,
    /// A process that keeps the namespace, and ends when its input is closed.
    holder: OwnedChild,
}

pub(crate) struct Network {
    /// The host of the clients, which also has the bridge.
    pub(crate) clients: Host,
    pub(crate) nodes: Vec<Arc<Host>>,
}

impl Network {
    pub(crate) fn new(node_count: u8) -> Result<Self> {
        let clients = Host::new(254)?;
        clients.ip("link add name bridge0 type bridge")?;
        clients.bring_up("bridge0")?;
        let mut nodes = Vec::new();
        for number in 1..=node_count {
            let host = Host::new(number)?;
            let pid = host.holder.id();
            clients
                .ip(&format!("link add name port{number} type veth peer name eth0 netns {pid}"))?;
            clients.ip(&format!("link set dev port{number} master bridge0 up"))?;
            host.bring_up("eth0")?;
            nodes.push(Arc::new(host));
        }
        Ok(Self { clients, nodes })
    }
}

impl Host {
    fn new(number: u8) -> Result<Self> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "echo && exec cat"]);
        let mut holder = OwnedChild::spawn(unshare.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        // Until it has printed, the holder may still be in the machine's own namespace.
        let mut stdout = holder.stdout.take().context("stdout is piped")?;
        stdout.read_exact(&mut [0]).context("cannot make a network namespace; run this as root")?;
        // RFC 5737 reserves these addresses for examples.
        Ok(Self { address: Ipv4Addr::new(192, 0, 2, number), holder })
    }

    /// Runs `work` on a thread in this namespace. The threads and processes that it starts inherit
    /// the namespace.
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let namespace = File::open(format!("/proc/{}/ns/net", self.holder.id()))?;
        thread::scope(|scope| {
            let thread = scope.spawn(|| {
                move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
                    .context("cannot enter a network namespace")?;
                work()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn bring_up(&self, device: &str) -> Result<()> {
        self.ip("link set dev lo up")?;
        self.ip(&format!("address add {}/24 dev {device}", self.address))?;
        self.ip(&format!("link set dev {device} up"))
    }

    fn ip(&self, arguments: &str) -> Result<()> {
        self.run(|| output(Command::new("ip").args(arguments.split(' '))).map(drop))
    }
}
