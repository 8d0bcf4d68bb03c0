//! What about this machine will hurt, told in one line each when a node starts: too little of
//! something, a clock that nobody keeps right, a place for the data that does not keep it.
//! [`Machine::complaints`] decides; the rest reads the machine.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::config::Config;
use crate::engine::EngineKind;
use crate::host::descriptors;
use crate::memory::{Shares, limit};
use crate::storage::disk_space::{Reading, Room};

/// Every line begins so.
const THIS_MACHINE: &str = "this machine";
/// The disk is little when there is less than so many times the room that is kept free.
const LITTLE: u64 = 4;
/// How long a system may take to say whether its clock is right.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often it is looked whether the memory that may be used has changed.
const MEMORY_EVERY: Duration = Duration::from_secs(5);

/// What a node finds on its machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    /// How many files may be open.
    pub(crate) files: u64,
    /// What `--memory` says, and what this process may use at all.
    pub(crate) memory: (u64, u64),
    /// Where the store is; none if it has no disk.
    pub(crate) place: Option<Place>,
}

/// The file system that a store lies on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) path: String,
    /// Bytes that are free, and that must be.
    pub(crate) room: (u64, u64),
    /// As the system calls it, such as `ext4`.
    pub(crate) kind: String,
    /// How it is mounted.
    pub(crate) options: String,
}

impl Machine {
    /// Looks at the machine that a node with this configuration runs on.
    pub(crate) fn read(config: &Config) -> Self {
        let place = (config.engine != EngineKind::Memory).then(|| Place::read(config)).flatten();
        Self { files: descriptors::limit(), memory: (config.memory, limit::available()), place }
    }

    /// What will hurt, and what to do about it.
    pub(crate) fn complaints(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        if self.files < descriptors::FEW {
            complaints.push(format!(
                "at most {} files may be open (nofile), and a busy node has thousands of \
                 connections and tables; raise the limit to 65536",
                self.files
            ));
        }
        complaints.extend(too_much_memory(self.memory));
        complaints.extend(self.place.iter().flat_map(Place::complaints));
        complaints.iter().map(|complaint| format!("{THIS_MACHINE}: {complaint}")).collect()
    }
}

/// Whether a node with this budget may be killed for what it uses: up to a quarter more, for a
/// moment.
fn too_much_memory((budget, available): (u64, u64)) -> Option<String> {
    (budget.saturating_add(budget / 4) > available).then(|| {
        format!(
            "{} MiB of memory may be used here, and --memory is {} MiB, of which a node may take a \
             quarter more: the system may kill it; give it less, or allow more",
            available >> 20,
            budget >> 20
        )
    })
}

impl Place {
    fn read(config: &Config) -> Option<Self> {
        let path = config.data_dir.canonicalize().ok()?;
        let room = Room::for_store(&Shares::of(config.memory));
        room.judge(Reading::of(&path).ok()?);
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let (kind, options) = mount_of(&path, &mounts).unwrap_or_default();
        Some(Self {
            path: path.display().to_string(),
            room: room.free_and_reserved()?,
            kind,
            options,
        })
    }

    fn complaints(&self) -> Vec<String> {
        let Self { path, room: (free, reserved), kind, options } = self;
        let mut complaints = Vec::new();
        if *free < reserved.saturating_mul(LITTLE) {
            complaints.push(format!(
                "the disk of {path} has only {} MiB free, and below {} this node takes no writes; \
                 make room there",
                free >> 20,
                reserved >> 20
            ));
        }
        let lost = match kind.as_str() {
            "tmpfs" | "ramfs" => Some("is memory, which is lost when the machine goes down"),
            "overlay" | "aufs" => Some("belongs to a container and goes with it; mount a volume"),
            "nfs" | "nfs4" | "cifs" | "smb3" | "9p" | "virtiofs" => Some(
                "is another machine's, which decides what is durable and when; use a disk of this \
                 one",
            ),
            _ if options.split(',').any(|option| matches!(option, "nobarrier" | "barrier=0")) => {
                Some(
                    "is mounted without barriers, so that a loss of power takes acknowledged \
                     writes; mount it with them",
                )
            }
            _ => None,
        };
        complaints.extend(lost.map(|lost| format!("the file system of {path} ({kind}) {lost}")));
        complaints
    }
}

/// The kind and the options of the file system that a path lies on, as `/proc/self/mountinfo`
/// tells.
fn mount_of(path: &Path, mounts: &str) -> Option<(String, String)> {
    let parse = |line: &str| {
        let (place, system) = line.split_once(" - ")?;
        let point = place.split(' ').nth(4)?.replace("\\040", " ");
        let mut system = system.split(' ');
        let (kind, options) = (system.next()?, system.nth(1)?);
        path.starts_with(&point).then(|| (point.len(), (kind.to_owned(), options.to_owned())))
    };
    // The deepest, and of several at one place the last, which hides the others.
    mounts.lines().filter_map(parse).max_by_key(|(depth, _)| *depth).map(|(_, found)| found)
}

/// Tells the operator what will hurt, and goes on to look at what may change.
pub(crate) async fn check(config: Config) {
    let machine = Machine::read(&config);
    for complaint in machine.complaints() {
        tracing::warn!("{complaint}");
    }
    if is_clock_kept().await == Some(false) {
        tracing::warn!(
            "{THIS_MACHINE}: the clock is not synchronised, and a node whose clock is off \
             coordinates no writes; start a time service (NTP)"
        );
    }
    let (_, mut last) = machine.memory;
    loop {
        tokio::time::sleep(MEMORY_EVERY).await;
        let available = limit::available();
        if std::mem::replace(&mut last, available) != available
            && let Some(complaint) = too_much_memory((config.memory, available))
        {
            tracing::warn!("{THIS_MACHINE} has changed: {complaint}");
        }
    }
}

/// Whether the system says that its clock is synchronised; none where there is nobody to ask.
async fn is_clock_kept() -> Option<bool> {
    let mut ask = tokio::process::Command::new("timedatectl");
    ask.args(["show", "--property=NTPSynchronized", "--value"])
        .stdin(std::process::Stdio::null())
        .kill_on_drop(true);
    let told = tokio::time::timeout(PATIENCE, ask.output()).await.ok()?.ok()?;
    match told.stdout.trim_ascii() {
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
        let place = Place {
            path: "/data".to_owned(),
            room: (1000 * MIB, 100 * MIB),
            kind: "ext4".to_owned(),
            options: "rw,errors=remount-ro".to_owned(),
        };
        Machine { files: 65_536, memory: (64 * MIB, 80 * MIB), place: Some(place) }
    }

    fn with(change: impl Fn(&mut Place)) -> Machine {
        let mut machine = machine();
        machine.place.iter_mut().for_each(change);
        machine
    }

    #[test]
    fn a_good_machine_gives_no_cause_for_complaint() {
        assert_eq!(machine().complaints(), [""; 0]);
        assert_eq!(Machine { place: None, ..machine() }.complaints(), [""; 0]);
    }

    #[test]
    fn whatever_will_hurt_is_told_in_a_line_of_its_own_with_what_to_do() {
        let kind = |kind: &str| with(|place| place.kind = kind.to_owned());
        for (machine, word, advice) in [
            (Machine { files: 1024, ..machine() }, "1024 files", "raise the limit"),
            (
                Machine { memory: (64 * MIB, 80 * MIB - 1), ..machine() },
                "--memory is 64 MiB",
                "give it less",
            ),
            (with(|place| place.room = (399 * MIB, 100 * MIB)), "only 399 MiB free", "make room"),
            (kind("tmpfs"), "/data (tmpfs) is memory", "is lost"),
            (kind("overlay"), "belongs to a container", "mount a volume"),
            (kind("nfs4"), "another machine's", "use a disk of this one"),
            (
                with(|place| place.options = "rw,nobarrier".to_owned()),
                "without barriers",
                "mount it with them",
            ),
        ] {
            let complaints = machine.complaints();
            let [complaint] = &complaints[..] else { panic!("{complaints:?}") };
            assert!(
                complaint.starts_with("this machine: ") && complaint.contains(word),
                "{complaint}"
            );
            assert!(complaint.contains(advice) && !complaint.contains('\n'), "{complaint}");
        }
    }

    #[test]
    fn the_mount_of_a_path_is_the_deepest_and_newest() {
        let mounts = "\
            21 1 8:1 / / rw - ext4 /dev/sda1 rw,a\n\
            22 21 8:2 / /var/lib\\040x rw shared:1 - xfs /dev/sdb rw,b\n\
            23 21 0:5 / /var/lib\\040x rw - tmpfs tmpfs rw,c\n\
            24 21 0:6 / /variety rw - btrfs x rw,d\n";
        let kind = |path: &str| mount_of(Path::new(path), mounts).unwrap().0;
        assert_eq!(
            [kind("/var"), kind("/var/lib x/data"), kind("/variety")],
            ["ext4", "tmpfs", "btrfs"]
        );
        assert_eq!(mount_of(Path::new("/x"), ""), None);
    }
}
