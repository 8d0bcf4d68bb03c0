//! The directory of a local cluster, and the names, ports and files that it assigns to nodes.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::node::DISCOVERY;
use crate::{Error, Node, shell_command};

const MAX_NODES: u16 = 100;
/// The distance between the client ports of consecutive nodes.
pub(crate) const PORT_STEP: u16 = 10;

/// The client, peer and HTTP port of a node, and those of its Redis and memcached ports that exist.
type Ports = ([u16; 3], Vec<u16>);

/// The directory with the settings, data and logs of all nodes. Nodes are numbered from 1.
#[derive(Debug, Clone)]
pub struct Directory {
    pub(crate) path: PathBuf,
}

impl Directory {
    /// The directory need not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> Directory {
        Directory { path: path.into() }
    }

    /// The number of nodes that have a settings file, at most 100.
    pub fn node_count(&self) -> u16 {
        (1..=MAX_NODES)
            .take_while(|number| self.settings_file(*number).exists())
            .last()
            .unwrap_or(0)
    }

    /// The settings file of a node.
    pub fn settings_file(&self, number: u16) -> PathBuf {
        self.path.join(format!("n{number}.toml"))
    }

    /// Checks that no node runs, before its settings are replaced. `is_locked` is called with each
    /// existing data directory.
    ///
    /// # Errors
    /// A data directory is locked.
    pub fn ensure_stopped(&self, is_locked: impl Fn(&Path) -> bool) -> Result<(), Error> {
        for name in (1..=self.node_count()).map(|number| format!("n{number}")) {
            let data_dir = self.path.join(&name);
            if data_dir.exists() && is_locked(&data_dir) {
                return Err(Error::State(format!(
                    "{name} is already running in {}: stop that cluster, add a node to it with {} \
                     dev --add, or use another --dir",
                    self.path.display(),
                    shell_command("kvnode")
                )));
            }
        }
        Ok(())
    }

    /// Creates the directory and assigns addresses to `count` nodes. The first node's client, peer,
    /// HTTP and Redis ports start at `base_port`, and each further node's are 10 higher. With
    /// `base_port` 0, free ports are chosen. The caller then writes each node's settings.
    ///
    /// # Errors
    /// `count` is not from 1 to 100, the directory is unusable, or there are not enough ports.
    pub fn plan(&self, count: u16, base_port: u16) -> Result<Vec<Node>, Error> {
        if !(1..=MAX_NODES).contains(&count) {
            return Err(Error::Invalid(format!(
                "a local cluster must have 1 to {MAX_NODES} nodes"
            )));
        }
        std::fs::create_dir_all(&self.path)
            .map_err(Error::io(format!("cannot create {}", self.path.display())))?;
        let ports = match base_port {
            0 => free_ports(count)?,
            _ => (1..=count).map(|number| ports(base_port, number)).collect::<Result<_, _>>()?,
        };
        (1..).zip(ports).map(|(number, ports)| self.node(number, ports)).collect()
    }

    pub(crate) fn node(&self, number: u16, (ports, optional): Ports) -> Result<Node, Error> {
        let name = format!("n{number}");
        let absolute = self
            .path
            .canonicalize()
            .map_err(Error::io(format!("cannot use {}", self.path.display())))?;
        let data_dir = absolute.join(&name).into_os_string().into_string();
        let data_dir = data_dir
            .map_err(|path| Error::Invalid(format!("{} is not valid UTF-8", path.display())))?;
        let address = |port| format!("127.0.0.1:{port}");
        let [client, peer, http] = ports.map(address);
        let settings_file = self.settings_file(number);
        let mut addresses = optional.into_iter().map(address);
        let redis = addresses.next();
        let discovery = DISCOVERY.into_iter().zip(&mut addresses).collect();
        let memcached = addresses.next();
        Ok(Node { name, data_dir, client, peer, http, redis, discovery, memcached, settings_file })
    }
}

pub(crate) fn ports(base_port: u16, number: u16) -> Result<Ports, Error> {
    if base_port == 0 {
        return Ok(free_ports(1)?.remove(0));
    }
    let last = u32::from(base_port) + u32::from(PORT_STEP) * u32::from(number - 1) + 2;
    let last = u16::try_from(last).map_err(|_| {
        Error::Invalid(format!(
            "--base-port {base_port}: {number} nodes need ports up to {last}, beyond 65535"
        ))
    })?;
    Ok(([last - 2, last - 1, last], (1..=4).filter_map(|step| last.checked_add(step)).collect()))
}

/// Keeps all listeners open until the end, so that no port is returned twice.
fn free_ports(nodes: u16) -> Result<Vec<Ports>, Error> {
    let bind = |_| {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        Ok((listener.local_addr()?.port(), listener))
    };
    let bound: std::io::Result<Vec<_>> = (0..7 * nodes).map(bind).collect();
    let bound = bound.map_err(Error::io("no free ports"))?;
    let ports: Vec<u16> = bound.iter().map(|(port, _)| *port).collect();
    Ok(ports
        .as_chunks::<7>()
        .0
        .iter()
        .map(|node| ([node[0], node[1], node[2]], node[3..].to_vec()))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(nodes: &[Node]) {
        for node in nodes {
            let line = |(key, value)| format!("{key} = {value:?}\r\n");
            node.write_settings(&node.settings().map(line).collect::<String>()).unwrap();
        }
    }

    #[test]
    fn planned_nodes_are_read_back_and_the_next_continues_their_ports() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = Directory::new(temporary.path().join("new"));
        assert!(matches!(directory.next_node(), Err(Error::State(_))));
        let nodes = directory.plan(2, 8400).unwrap();
        write(&nodes);
        assert_eq!(directory.node_count(), 2);
        assert_eq!(Node::read(&directory.settings_file(2)).unwrap(), nodes[1]);
        let next = directory.next_node().unwrap();
        assert_eq!((next.name(), next.peer_address()), ("n3", "127.0.0.1:8421"));
        assert_eq!(next.redis_address(), Some("127.0.0.1:8423"));
    }

    #[test]
    fn node_counts_and_ports_out_of_range_are_rejected() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = Directory::new(temporary.path());
        assert!(directory.plan(0, 8400).is_err() && directory.plan(101, 8400).is_err());
        assert_eq!(directory.plan(2, 65523).unwrap()[1].http, "127.0.0.1:65535");
        let error = directory.plan(2, 65524).unwrap_err().to_string();
        assert!(error.contains("2 nodes need ports up to 65536"), "{error}");
    }
}
