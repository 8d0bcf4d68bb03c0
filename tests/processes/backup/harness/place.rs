//! A place for backups, and direct access to its objects.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fmt, fs};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::harness::{Bucket, Cluster, binary};

/// A directory, or a prefix in a bucket. It starts empty. Do not use it inside `block_on`.
pub(crate) struct Place {
    backend: Backend,
    location: String,
    /// A reserved port that refuses connections: the endpoint of commands without a cluster.
    closed_port: TcpSocket,
}

enum Backend {
    Directory { path: PathBuf, _temporary: Option<TempDir> },
    S3(Bucket),
}

/// Runs `test` for a directory, and then for S3.
pub(crate) fn on_both(mut test: impl FnMut(&Place)) {
    for place in Place::both() {
        println!("with {place}");
        test(&place);
    }
}

impl Place {
    /// A temporary directory.
    pub(crate) fn directory() -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().to_owned();
        let location = path.display().to_string();
        Self::new(Backend::Directory { path, _temporary: Some(temporary) }, location)
    }

    /// A directory that the caller owns.
    pub(crate) fn at(path: &Path) -> Self {
        let backend = Backend::Directory { path: path.to_owned(), _temporary: None };
        Self::new(backend, path.display().to_string())
    }

    /// A prefix in a bucket. Needs SeaweedFS.
    pub(crate) fn s3() -> Self {
        let bucket = Bucket::create();
        let location = bucket.location();
        Self::new(Backend::S3(bucket), location)
    }

    /// A directory and an S3 prefix.
    pub(crate) fn both() -> Vec<Self> {
        vec![Self::directory(), Self::s3()]
    }

    fn new(backend: Backend, location: String) -> Self {
        let closed_port = TcpSocket::new_v4().unwrap();
        closed_port.bind(([127, 0, 0, 1], 0).into()).unwrap();
        Self { backend, location, closed_port }
    }

    /// `dir` or `s3`.
    pub(crate) fn kind(&self) -> &'static str {
        match self.backend {
            Backend::Directory { .. } => "dir",
            Backend::S3(_) => "s3",
        }
    }

    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    /// A `kvctl` that can reach this place and the running nodes, and inherits no AWS settings.
    pub(crate) fn kvctl(&self, cluster: Option<&Cluster>) -> Command {
        let nodes = cluster.iter().flat_map(|cluster| &cluster.nodes);
        let running = nodes.filter(|node| node.process.is_some());
        let mut endpoints: Vec<String> = running.map(|node| node.client.clone()).collect();
        if endpoints.is_empty() {
            endpoints.push(self.closed_port.local_addr().unwrap().to_string());
        }
        self.kvctl_at(&endpoints.join(","))
    }

    /// Like [`Self::kvctl`], with these endpoints.
    pub(crate) fn kvctl_at(&self, endpoints: &str) -> Command {
        let mut command = binary("kvctl");
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("AWS_") {
                command.env_remove(variable);
            }
        }
        if let Backend::S3(bucket) = &self.backend {
            bucket.configure(&mut command);
        }
        command.args(["-e", endpoints]);
        command
    }

    /// The sizes of the objects in a folder, or in all folders for `""`, by names like `packs/x`.
    pub(crate) fn objects(&self, folder: &str) -> BTreeMap<String, u64> {
        let in_folder = |name| {
            if folder.is_empty() { name } else { format!("{folder}/{name}") }
        };
        let objects = match &self.backend {
            Backend::Directory { path, .. } => files(&path.join(folder)),
            Backend::S3(bucket) => bucket.list(folder),
        };
        objects.into_iter().map(|(name, size)| (in_folder(name), size)).collect()
    }

    /// The size of all objects.
    pub(crate) fn bytes(&self) -> u64 {
        self.objects("").values().sum()
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        match &self.backend {
            Backend::Directory { path, .. } => fs::read(path.join(name)).unwrap(),
            Backend::S3(bucket) => bucket.read(name),
        }
    }

    /// Creates or overwrites an object.
    pub(crate) fn write(&self, name: &str, content: &[u8]) {
        match &self.backend {
            Backend::Directory { path, .. } => {
                let file = path.join(name);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, content).unwrap();
            }
            Backend::S3(bucket) => bucket.write(name, content),
        }
    }

    pub(crate) fn delete(&self, name: &str) {
        match &self.backend {
            Backend::Directory { path, .. } => fs::remove_file(path.join(name)).unwrap(),
            Backend::S3(bucket) => bucket.delete(name),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

/// The relative paths and sizes of all files below a directory, which a backup may be changing.
/// Temporary files are left out.
fn files(directory: &Path) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().into_string().unwrap();
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => {
                let below = files(&entry.path()).into_iter();
                found.extend(below.map(|(file, size)| (format!("{name}/{file}"), size)));
            }
            Ok(metadata) if !name.starts_with('.') => found.push((name, metadata.len())),
            _ => {}
        }
    }
    found
}
