//! Kills, pauses and restarts the nodes of a local cluster from another process. A node is
//! identified by its settings file, so no other process is ever signalled.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kvorum_client::Member;
use rustix::process::{Pid, Signal, kill_process};

use crate::Error;
use crate::node::start_request;
use crate::processes::running;

/// Injects faults into nodes that `kvnode dev` or a [`Cluster`](crate::Cluster) runs.
#[derive(Debug, Clone)]
pub struct FaultInjector {
    /// The settings file of each node, by name.
    settings: BTreeMap<String, PathBuf>,
}

/// A paused node. It resumes when this is dropped.
#[derive(Debug)]
#[must_use = "the node resumes when this is dropped"]
pub struct Paused(Pid);

impl Drop for Paused {
    fn drop(&mut self) {
        // The node may have been killed in the meantime.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

impl FaultInjector {
    /// Finds the nodes with these `names` among the `members` of a cluster's status.
    ///
    /// # Errors
    /// A name is unknown, or the node does not belong to a local cluster on this machine.
    pub fn find<'a>(
        members: &[Member],
        names: impl Iterator<Item = &'a str>,
    ) -> Result<FaultInjector, Error> {
        let running = running();
        let mut nodes = BTreeMap::new();
        for name in names {
            let Some(member) = members.iter().find(|member| member.name == name) else {
                let known: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
                let known = known.join(", ");
                return Err(Error::Invalid(format!("unknown node {name}; the nodes are {known}")));
            };
            // A stopped node has no process, but its settings file is next to those of the others.
            let beside =
                running.iter().map(|(_, settings)| settings.with_file_name(format!("{name}.toml")));
            let settings = beside.into_iter().find(|file| listens(file, &member.client));
            let settings = settings.ok_or_else(|| {
                Error::Invalid(format!(
                    "{name} is not a node of `kvnode dev` on this machine; inject its faults \
                     manually"
                ))
            })?;
            nodes.insert(name.to_owned(), settings);
        }
        Ok(FaultInjector { settings: nodes })
    }

    /// Sends SIGKILL to a node.
    ///
    /// # Errors
    /// The node is down, or cannot be signalled.
    pub fn kill(&self, name: &str) -> Result<(), Error> {
        self.signal(name, Signal::KILL).map(drop)
    }

    /// Sends SIGSTOP to a node.
    ///
    /// # Errors
    /// The node is down, or cannot be signalled.
    pub fn pause(&self, name: &str) -> Result<Paused, Error> {
        self.signal(name, Signal::STOP).map(Paused)
    }

    /// Asks the cluster's supervisor to start a node again. Does not wait for it.
    ///
    /// # Errors
    /// The node is running, was not passed to `find`, or the request cannot be written.
    pub fn start(&self, name: &str) -> Result<(), Error> {
        let settings = self
            .settings
            .get(name)
            .ok_or_else(|| Error::Invalid(format!("cannot start {name}: unknown node")))?;
        if self.process(name).is_some() {
            return Err(Error::State(format!("cannot start {name}: it is already running")));
        }
        let request = start_request(settings);
        fs::write(&request, "")
            .map_err(Error::io(format!("cannot start {name}: cannot write {}", request.display())))
    }

    /// Checks the outcome of [`FaultInjector::start`].
    ///
    /// # Errors
    /// The node is not running.
    pub fn check_started(&self, name: &str) -> Result<(), Error> {
        let missing =
            || Error::State(format!("{name} did not start; see the output of `kvnode dev`"));
        self.process(name).map(drop).ok_or_else(missing)
    }

    fn signal(&self, name: &str, signal: Signal) -> Result<Pid, Error> {
        let down = || Error::State(format!("cannot signal {name}: it is down"));
        let pid = self.process(name).ok_or_else(down)?;
        kill_process(pid, signal).map_err(Error::io(format!("cannot signal {name}")))?;
        Ok(pid)
    }

    fn process(&self, name: &str) -> Option<Pid> {
        let settings = self.settings.get(name)?;
        running().into_iter().find_map(|(pid, file)| (file == *settings).then_some(pid))
    }
}

/// Whether the settings file has `client` as its client address.
fn listens(settings: &Path, client: &str) -> bool {
    let text = fs::read_to_string(settings).unwrap_or_default();
    let table: toml::Table = text.parse().unwrap_or_default();
    table.get("listen").and_then(toml::Value::as_str) == Some(client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_settings_file_matches_only_its_own_address() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "name = \"n1\"\nlisten = \"127.0.0.1:7400\"\n").unwrap();
        assert!(listens(file.path(), "127.0.0.1:7400"));
        assert!(!listens(file.path(), "10.0.0.1:7400") && !listens(Path::new("/no/file"), "x"));
    }
}
