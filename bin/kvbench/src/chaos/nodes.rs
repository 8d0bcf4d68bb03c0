//! Owns the processes of a `kvnode dev` cluster on this machine. Each runs with a settings file
//! that has its name, in one directory; by that it is found, and nothing else is ever signalled.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kvorum_cli::{Exit, Failure};
use kvorum_client::Member;
use rustix::process::{Pid, Signal, kill_process};

use super::processes::running;

/// The settings files of the nodes, by name.
#[derive(Debug, Clone)]
pub(crate) struct Nodes(BTreeMap<String, PathBuf>);

/// A process that stands still, until this is dropped.
#[derive(Debug)]
pub(crate) struct Paused(Pid);

impl Drop for Paused {
    fn drop(&mut self) {
        // It may have been killed meanwhile.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

impl Nodes {
    /// Finds those that are named.
    pub(crate) fn find<'a>(
        members: &[Member],
        names: impl Iterator<Item = &'a str>,
    ) -> Result<Nodes, Failure> {
        let refused = |message| Failure::new(Exit::Usage, message);
        let running = running();
        let mut nodes = BTreeMap::new();
        for name in names {
            let Some(member) = members.iter().find(|member| member.name == name) else {
                let known: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
                let known = known.join(", ");
                return Err(refused(format!("--chaos: there is no node {name}, only {known}")));
            };
            // One that does not run yet has its file beside those of the others.
            let beside =
                running.iter().map(|(_, settings)| settings.with_file_name(format!("{name}.toml")));
            let settings = beside.into_iter().find(|file| listens(file, &member.client));
            let settings = settings.ok_or_else(|| {
                refused(format!(
                    "--chaos: {name} is no node of `kvnode dev` on this machine; break it by hand"
                ))
            })?;
            nodes.insert(name.to_owned(), settings);
        }
        Ok(Nodes(nodes))
    }

    /// kill -9.
    pub(crate) fn kill(&self, name: &str) -> Result<(), String> {
        self.signal(name, Signal::KILL).map(drop)
    }

    pub(crate) fn pause(&self, name: &str) -> Result<Paused, String> {
        self.signal(name, Signal::STOP).map(Paused)
    }

    /// Asks `kvnode dev` to start it again.
    pub(crate) fn start(&self, name: &str) -> Result<(), String> {
        if self.process(name).is_some() {
            return Err(format!("cannot start {name}: it runs"));
        }
        let request = self.0[name].with_extension("start");
        fs::write(&request, "")
            .map_err(|error| format!("cannot start {name} by {}: {error}", request.display()))
    }

    /// Whether it runs.
    pub(crate) fn check(&self, name: &str) -> Result<(), String> {
        let missing = || format!("{name} did not start; see what `kvnode dev` says");
        self.process(name).map(drop).ok_or_else(missing)
    }

    fn signal(&self, name: &str, signal: Signal) -> Result<Pid, String> {
        let pid = self.process(name).ok_or_else(|| format!("cannot break {name}: it is down"))?;
        kill_process(pid, signal).map_err(|error| format!("cannot break {name}: {error}"))?;
        Ok(pid)
    }

    fn process(&self, name: &str) -> Option<Pid> {
        let settings = self.0.get(name)?;
        running().into_iter().find_map(|(pid, file)| (file == *settings).then_some(pid))
    }
}

/// Whether the node with these settings serves its clients there.
fn listens(settings: &Path, client: &str) -> bool {
    let text = fs::read_to_string(settings).unwrap_or_default();
    let table: toml::Table = text.parse().unwrap_or_default();
    table.get("listen").and_then(toml::Value::as_str) == Some(client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_with_that_address_is_meant() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "name = \"n1\"\nlisten = \"127.0.0.1:7400\"\n").unwrap();
        assert!(listens(file.path(), "127.0.0.1:7400"));
        assert!(!listens(file.path(), "10.0.0.1:7400") && !listens(Path::new("/no/file"), "x"));
    }
}
