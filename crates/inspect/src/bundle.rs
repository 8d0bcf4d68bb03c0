//! A debug bundle: its files, its manifest and its archive format. `bundle/collect.rs` fetches the
//! contents, and `bundle/destination.rs` owns the file.

mod collect;
pub(crate) mod destination;

use std::collections::BTreeSet;
use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use kvorum_client::{Error, NodeDiagnostics};
use serde::Serialize;
use serde_json::json;

use self::destination::{Destination, WriteError};

/// The directory that holds all files of the archive.
const ROOT: &str = "kvorum-debug";
/// The version of the archive's layout, which changes if a file is renamed or removed.
const FORMAT: u32 = 1;
const MAX_DIRECTORY_NAME: usize = 48;

/// The state of a cluster and of its nodes, for a bug report. It contains no keys, values or
/// secrets, but does have host names, paths, and the names of keyspaces.
#[derive(Debug, Default)]
pub struct Bundle {
    /// When collection started, in milliseconds since the Unix epoch.
    at_ms: u64,
    cluster: String,
    seen_by: String,
    files: Vec<(String, Vec<u8>)>,
    nodes: Vec<NodeEntry>,
    missing: Vec<Missing>,
}

/// A part of a bundle that could not be collected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Missing {
    /// The part, such as `layout`, `hints` or `diagnostics`.
    pub what: &'static str,
    /// The node whose share of that part is missing; `None` if all of it is.
    pub node: Option<String>,
    /// A human-readable reason.
    pub reason: String,
}

/// Maps a node's name to its directory.
#[derive(Debug, Serialize)]
struct NodeEntry {
    name: String,
    directory: String,
}

impl Bundle {
    /// The parts that could not be collected, as the manifest lists them.
    #[must_use]
    pub fn missing(&self) -> &[Missing] {
        &self.missing
    }

    /// The names of the nodes whose diagnostics the bundle contains.
    #[must_use]
    pub fn nodes(&self) -> Vec<&str> {
        self.nodes.iter().map(|node| node.name.as_str()).collect()
    }

    /// Writes the bundle as a `.tar.gz` that only its owner can read, and returns its size. The
    /// file appears complete or not at all.
    ///
    /// # Errors
    /// If the file cannot be written, or has appeared meanwhile and may not be replaced.
    pub fn write(&self, destination: &Destination) -> Result<u64, WriteError> {
        destination.write(|file| self.archive(file))
    }

    fn archive(&self, output: impl Write) -> io::Result<()> {
        let manifest = ("manifest.json".to_owned(), pretty(&self.manifest()));
        let mut archive = tar::Builder::new(GzEncoder::new(output, Compression::default()));
        for (path, content) in [&manifest].into_iter().chain(&self.files) {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Regular);
            header.set_size(content.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(self.at_ms / 1000);
            archive.append_data(&mut header, format!("{ROOT}/{path}"), content.as_slice())?;
        }
        archive.into_inner()?.finish()?.flush()
    }

    fn manifest(&self) -> impl Serialize {
        json!({
            "format": FORMAT,
            "at": self.at_ms,
            "cluster": self.cluster,
            "seen_by": self.seen_by,
            "complete": self.missing.is_empty(),
            "missing": self.missing,
            "nodes": self.nodes,
            "files": self.files.iter().map(|(path, _)| path).collect::<Vec<_>>(),
        })
    }

    /// Adds `WHAT.json`, or records why it is missing.
    fn add(&mut self, what: &'static str, result: &Result<impl Serialize, Error>) {
        match result {
            Ok(value) => self.files.push((format!("{what}.json"), pretty(value))),
            Err(error) => self.add_missing(what, None, error.to_string()),
        }
    }

    fn add_missing(&mut self, what: &'static str, node: Option<&str>, reason: String) {
        self.missing.push(Missing { what, node: node.map(str::to_owned), reason });
    }

    fn add_node(&mut self, name: &str, node: NodeDiagnostics) {
        let directory = self.unused_directory(name);
        let view = json!({"epoch": node.epoch, "members": node.members, "warnings": node.warnings});
        for (file, content) in [
            ("settings.toml", node.settings.into_bytes()),
            ("metrics.txt", node.metrics.into_bytes()),
            ("events.json", pretty(&node.events)),
            ("view.json", pretty(&view)),
        ] {
            self.files.push((format!("{directory}/{file}"), content));
        }
        self.nodes.push(NodeEntry { name: name.to_owned(), directory });
    }

    /// A node's name comes from the network, so it must not choose the path. Directories differ in
    /// more than case, which some file systems ignore.
    fn unused_directory(&self, name: &str) -> String {
        let safe = |(index, c): (usize, char)| {
            let is_safe = c.is_ascii_alphanumeric() || (index > 0 && matches!(c, '-' | '.'));
            if is_safe { c } else { '_' }
        };
        let name: String = name.chars().take(MAX_DIRECTORY_NAME).enumerate().map(safe).collect();
        let base = format!("nodes/{}", if name.is_empty() { "_" } else { &name });
        let used: BTreeSet<String> =
            self.nodes.iter().map(|node| node.directory.to_ascii_lowercase()).collect();
        let mut directory = base.clone();
        let mut number = 1;
        while used.contains(&directory.to_ascii_lowercase()) {
            number += 1;
            directory = format!("{base}-{number}");
        }
        directory
    }
}

fn pretty(value: &impl Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec_pretty(value).expect("results have only string keys");
    text.push(b'\n');
    text
}

#[cfg(test)]
mod tests;
