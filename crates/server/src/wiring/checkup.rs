//! Startup checks of the machine. Logs one warning per problem: low resource limits, an
//! unsynchronised clock, or a file system that is not durable. [`Machine::warnings`] decides; the
//! rest gathers the facts.

use std::path::Path;
use std::time::Duration;

use kvorum_config::{Config, memory_limit, mounts};
use kvorum_engine::Shares;

use crate::host::descriptors;
use crate::storage::disk_space::{DiskSpace, Reading};
use kvorum_engine::EngineKind;

/// The prefix of every warning.
const THIS_MACHINE: &str = "this machine";
/// Warn if the free space is less than this multiple of the reserve.
const LOW_SPACE_FACTOR: u64 = 4;
/// The timeout for querying the clock's synchronisation status.
const CLOCK_QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to check for a change in the memory limit.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The machine's resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    /// The open-file limit.
    pub(crate) files: u64,
    /// The `--memory` budget, and the memory available to this process.
    pub(crate) memory: (u64, u64),
    /// The store's file system, or `None` if it uses no disk.
    pub(crate) file_system: Option<FileSystem>,
}

/// The file system that holds the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileSystem {
    pub(crate) path: String,
    /// Free and reserved bytes.
    pub(crate) disk_space: (u64, u64),
    /// The file system type, such as `ext4`.
    pub(crate) kind: String,
    /// Whether it is mounted without write barriers.
    pub(crate) lacks_barriers: bool,
}

impl Machine {
    /// Inspects the machine for a node with this configuration.
    pub(crate) fn read(config: &Config) -> Self {
        let file_system =
            (config.engine != EngineKind::Memory).then(|| FileSystem::read(config)).flatten();
        Self {
            files: descriptors::limit(),
            memory: (config.memory, memory_limit::available()),
            file_system,
        }
    }

    /// One warning per problem, each with a remedy.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.files < descriptors::FEW {
            warnings.push(format!(
                "at most {} files may be open (nofile), and a busy node has thousands of \
                 connections and tables; raise the limit to 65536",
                self.files
            ));
        }
        warnings.extend(too_much_memory(self.memory));
        warnings.extend(self.file_system.iter().flat_map(FileSystem::warnings));
        warnings.iter().map(|warning| format!("{THIS_MACHINE}: {warning}")).collect()
    }
}

/// Warns if the node risks an OOM kill: it can briefly exceed its budget by a quarter.
fn too_much_memory((budget, available): (u64, u64)) -> Option<String> {
    (budget.saturating_add(budget / 4) > available).then(|| {
        format!(
            "{} MiB of memory are available and --memory is {} MiB, which a node can exceed by a \
             quarter: it may be OOM-killed; lower --memory, or raise the limit",
            available >> 20,
            budget >> 20
        )
    })
}

impl FileSystem {
    fn read(config: &Config) -> Option<Self> {
        let path = config.data_dir.canonicalize().ok()?;
        let disk_space = DiskSpace::for_store(&Shares::of(config.memory));
        disk_space.update(Reading::of(&path).ok()?);
        let mount = mounts::holding(&path, mounts::read(Path::new("/")));
        let (kind, options) = mount.map_or_default(|mount| (mount.fs_type, mount.super_options));
        let lacks_barriers = options.contains_key("nobarrier")
            || options.get("barrier").is_some_and(|value| value.as_deref() == Some("0"));
        Some(Self {
            path: path.display().to_string(),
            disk_space: disk_space.free_and_reserved()?,
            kind,
            lacks_barriers,
        })
    }

    fn warnings(&self) -> Vec<String> {
        let Self { path, disk_space: (free, reserved), kind, lacks_barriers } = self;
        let mut warnings = Vec::new();
        if *free < reserved.saturating_mul(LOW_SPACE_FACTOR) {
            warnings.push(format!(
                "the disk of {path} has only {} MiB free, and below {} MiB this node rejects \
                 writes; free up space",
                free >> 20,
                reserved >> 20
            ));
        }
        let lost = match kind.as_str() {
            "tmpfs" | "ramfs" => {
                Some("is memory-backed, so its data is lost when the machine goes down")
            }
            "overlay" | "aufs" => {
                Some("belongs to a container and is deleted with it; mount a volume")
            }
            "nfs" | "nfs4" | "cifs" | "smb3" | "9p" | "virtiofs" => {
                Some("is remote, so durability depends on another machine; use a local disk")
            }
            _ if *lacks_barriers => Some(
                "is mounted without barriers, so a power failure can lose acknowledged writes; \
                     mount it with barriers",
            ),
            _ => None,
        };
        warnings.extend(lost.map(|lost| format!("the file system of {path} ({kind}) {lost}")));
        warnings
    }
}

/// Logs the startup warnings, then keeps watching the memory limit.
pub(crate) async fn check(config: Config) {
    let machine = Machine::read(&config);
    for warning in machine.warnings() {
        tracing::warn!("{warning}");
    }
    if is_clock_synchronised().await == Some(false) {
        tracing::warn!(
            "{THIS_MACHINE}: the clock is not synchronised, and a node whose clock is off \
             coordinates no writes; start a time service (NTP)"
        );
    }
    let (_, mut last) = machine.memory;
    loop {
        tokio::time::sleep(MEMORY_POLL_INTERVAL).await;
        let available = memory_limit::available();
        if std::mem::replace(&mut last, available) != available
            && let Some(warning) = too_much_memory((config.memory, available))
        {
            tracing::warn!("{THIS_MACHINE} has changed: {warning}");
        }
    }
}

/// Whether the system clock is synchronised, or `None` if `timedatectl` cannot tell.
async fn is_clock_synchronised() -> Option<bool> {
    let mut ask = tokio::process::Command::new("timedatectl");
    ask.args(["show", "--property=NTPSynchronized", "--value"])
        // Only the node may notify systemd.
        .env_remove("NOTIFY_SOCKET")
        .stdin(std::process::Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(CLOCK_QUERY_TIMEOUT, ask.output()).await.ok()?.ok()?;
    match output.stdout.trim_ascii() {
        b"yes" => Some(true),
        b"no" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn machine() -> Machine {
        let file_system = FileSystem {
            path: "/data".to_owned(),
            disk_space: (1000 * MIB, 100 * MIB),
            kind: "ext4".to_owned(),
            lacks_barriers: false,
        };
        Machine { files: 65_536, memory: (64 * MIB, 80 * MIB), file_system: Some(file_system) }
    }

    fn with(change: impl Fn(&mut FileSystem)) -> Machine {
        let mut machine = machine();
        machine.file_system.iter_mut().for_each(change);
        machine
    }

    #[test]
    fn a_good_machine_causes_no_warnings() {
        assert_eq!(machine().warnings(), [""; 0]);
        assert_eq!(Machine { file_system: None, ..machine() }.warnings(), [""; 0]);
    }

    #[test]
    fn each_problem_gets_one_line_with_a_remedy() {
        let kind = |kind: &str| with(|file_system| file_system.kind = kind.to_owned());
        for (machine, word, advice) in [
            (Machine { files: 1024, ..machine() }, "1024 files", "raise the limit"),
            (
                Machine { memory: (64 * MIB, 80 * MIB - 1), ..machine() },
                "--memory is 64 MiB",
                "lower --memory",
            ),
            (
                with(|file_system| file_system.disk_space = (399 * MIB, 100 * MIB)),
                "only 399 MiB free",
                "free up space",
            ),
            (kind("tmpfs"), "/data (tmpfs) is memory", "is lost"),
            (kind("overlay"), "belongs to a container", "mount a volume"),
            (kind("nfs4"), "is remote", "use a local disk"),
            (
                with(|file_system| file_system.lacks_barriers = true),
                "without barriers",
                "mount it with barriers",
            ),
        ] {
            let warnings = machine.warnings();
            let [warning] = &warnings[..] else { panic!("{warnings:?}") };
            assert!(warning.starts_with("this machine: ") && warning.contains(word), "{warning}");
            assert!(warning.contains(advice) && !warning.contains('\n'), "{warning}");
        }
    }
}
